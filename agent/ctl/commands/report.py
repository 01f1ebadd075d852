"""cw-headctl report: an archive for support."""

import copy
import io
import os
import tarfile
import time
from argparse import ArgumentParser
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from agent.base.text.advice import Message, ctl
from agent.base.text.formatting import format_bytes
from agent.ctl.client.agent_info import DOCTOR_TIMEOUT
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.head_lookup import request_roster
from agent.ctl.commands.doctor import render_examination, run_doctor
from agent.ctl.commands.shared.declaration import set_command
from agent.ctl.commands.shared.options import Arguments, add_config_option
from agent.ctl.commands.shared.signals import create_file
from agent.ctl.display.blocks import Block, Table, in_pipe
from agent.ctl.display.errors import CliError, degraded_if
from agent.ctl.display.result import Result
from agent.doctor import support_data
from agent.doctor.wire import COLLECT_SUPPORT_FILES

_REPORT_TIMEOUT = 60.0
"""Seconds for the files of another head."""


class HeadFiles(NamedTuple):
    """The texts of one head by filename, and why some are missing."""

    uid: str
    texts: Mapping[str, str]
    missing: str | None = None


class ArchivedHead(NamedTuple):
    """What the archive has of one head. `files` are the names, separated by commas."""

    uid: str
    files: str | None
    missing: str | None


class Archive(NamedTuple):
    """The archive that was written. `size` is bytes."""

    path: str
    size: int
    heads: Sequence[ArchivedHead]


def add_arguments(parser: ArgumentParser) -> None:
    """Add the options."""
    set_command(parser, write_report, scope="this head", root=True)
    parser.add_argument("file", metavar="FILE", nargs="?", help="default: a new file in this directory")
    add_config_option(parser)


def write_report(arguments: Arguments) -> Result[Archive]:
    """Write the archive, readable only for its owner. Degraded if files of a head are missing."""
    path = os.path.abspath(arguments.file or time.strftime("clusterware-report-%Y%m%dT%H%M%SZ.tar.gz", time.gmtime()))
    try:
        heads = _write_archive(path, _collect_files(arguments))
        size = os.stat(path).st_size
    except OSError as err:
        todo = Message(t"Name another file, such as: {ctl('report', '/run/report.tar.gz', root=True)}")
        raise CliError(Message(t"cannot write {path}: {err.strerror}. {todo}")) from None
    archive = Archive(path, size, arguments.display.sort_heads(heads, lambda head: head.uid))
    as_json = {
        "file": path,
        "bytes": size,
        "heads": {head.uid: {"files": head.files, "missing": head.missing} for head in heads},
    }
    status = degraded_if(any(head.missing for head in heads))
    return Result(archive, _render_archive, json=as_json, exit_status=status, changed=True)


def _collect_files(arguments: Arguments) -> Iterator[HeadFiles]:
    """Yield the files of each head. This head comes first, also if no agent answers."""
    agent = arguments.agent
    own_files = {"doctor.txt": _run_doctor(arguments, agent), **support_data.collect_files(Path(arguments.config))}
    try:
        roster = request_roster(agent, timeout=DOCTOR_TIMEOUT)
    except CliError as err:
        yield HeadFiles("this-head", own_files, f"the other heads: {err}")
        return
    yield HeadFiles(roster.own_uid, own_files)
    for uid in sorted(roster.heads.keys() - {roster.own_uid}):
        yield _request_files(arguments, uid)


def _request_files(arguments: Arguments, uid: str) -> HeadFiles:
    agent = arguments.agent.on(uid)
    try:
        texts = request(agent, COLLECT_SUPPORT_FILES, doing="get its report", timeout=_REPORT_TIMEOUT).data
    except CliError as err:
        return HeadFiles(uid, {}, str(err))
    return HeadFiles(uid, {"doctor.txt": _run_doctor(arguments, agent), **texts})


def _run_doctor(arguments: Arguments, agent: AgentEndpoint) -> str:
    arguments = copy.copy(arguments)
    arguments.agent = agent
    try:
        examination = run_doctor(arguments).value
        lines = [str(line) for line in in_pipe(render_examination(examination))]
    except CliError as err:
        return support_data.redact_secrets(f"{err}\n")
    return support_data.redact_findings("\n".join([*lines, ""]), [finding.subject for finding in examination.findings])


def _write_archive(path: str, heads: Iterator[HeadFiles]) -> list[ArchivedHead]:
    """Write a new archive, completely or not at all. Raises OSError, for a bad path before any head is asked."""
    directory = os.path.basename(path).partition(".")[0] or "report"
    archived = []
    with create_file(path) as file, tarfile.open(fileobj=file, mode="w:gz") as archive:
        for head in heads:
            for name, text in head.texts.items():
                _add_file(archive, f"{directory}/{head.uid}/{name}", text)
            archived.append(ArchivedHead(head.uid, ", ".join(head.texts) or None, head.missing))
    return archived


def _add_file(archive: tarfile.TarFile, name: str, text: str) -> None:
    content = text.encode("utf-8", "replace")
    entry = tarfile.TarInfo(name)
    entry.size = len(content)
    entry.mtime = int(time.time())
    entry.mode = 0o600
    archive.addfile(entry, io.BytesIO(content))


def _render_archive(archive: Archive) -> Iterator[Block]:
    yield Table(("head", "files", "missing"), archive.heads)
    yield f"Wrote {archive.path}, {format_bytes(archive.size)}."
    yield "Tokens, keys and passwords are masked. Review the files before you send them."
