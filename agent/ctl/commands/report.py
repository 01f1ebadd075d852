"""cw-headctl report: an archive for support."""

from __future__ import annotations

import copy
import io
import os
import tarfile
import time
from argparse import ArgumentParser, Namespace
from collections.abc import Iterator
from pathlib import Path

from agent.base.advice import Message, ctl
from agent.base.formatting import format_bytes
from agent.ctl.client.agent_info import DOCTOR_TIMEOUT
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.doctor import render_examination, run_doctor
from agent.ctl.commands.shared.command_result import CommandResult
from agent.ctl.commands.shared.declaration import set_command
from agent.ctl.commands.shared.options import add_config_option
from agent.ctl.display.blocks import in_pipe
from agent.ctl.display.errors import CliError, degraded_if
from agent.doctor import support_data
from agent.doctor.wire import COLLECT_SUPPORT_FILES
from agent.heads.wire import LIST_HEADS

_REPORT_TIMEOUT = 60.0
"""Seconds for the files of another head."""


def add_arguments(parser: ArgumentParser) -> None:
    """Add the options."""
    set_command(parser, write_report, scope="this head", root=True)
    parser.add_argument("file", metavar="FILE", nargs="?", help="default: a new file in this directory")
    add_config_option(parser)


def write_report(arguments: Namespace) -> CommandResult:
    """Write the archive, readable only for its owner. Degraded if files of a head are missing."""
    path = os.path.abspath(arguments.file or time.strftime("clusterware-report-%Y%m%dT%H%M%SZ.tar.gz", time.gmtime()))
    directory, rows = os.path.basename(path).partition(".")[0] or "report", []
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        try:
            with open(descriptor, "wb") as file, tarfile.open(fileobj=file, mode="w:gz") as archive:
                for head, files, missing in _collect_files(arguments):
                    for name, text in files.items():
                        _add_file(archive, f"{directory}/{head}/{name}", text)
                    rows.append((head, ", ".join(files) or None, missing))
        except BaseException:
            os.unlink(path)
            raise
        size = os.stat(path).st_size
    except OSError as err:
        todo = Message("Name another file, such as: {}", ctl("report", "/run/report.tar.gz", root=True))
        raise CliError(Message("cannot write {}: {}. {}", path, err.strerror, todo)) from None
    data = {"file": path, "bytes": size, "heads": {head: {"files": files, "missing": why} for head, files, why in rows}}
    rows = arguments.display.sort_heads(rows, lambda row: row[0])
    lines = [
        f"Wrote {path}, {format_bytes(size)}.",
        "Tokens, keys and passwords are masked. Review the files before you send them.",
    ]
    return CommandResult(
        data, ("head", "files", "missing"), rows, lines, degraded_if(any(row[2] for row in rows)), changed=True
    )


def _collect_files(arguments: Namespace) -> Iterator[tuple[str, dict[str, str], str | None]]:
    """Yield each head, its files, and why some are missing. This head comes first, also if no agent answers."""
    agent = arguments.agent
    own_files = {"doctor.txt": _run_doctor(arguments, agent), **support_data.collect_files(Path(arguments.config))}
    try:
        reply = request(agent, LIST_HEADS, doing="list the heads", timeout=DOCTOR_TIMEOUT)
    except CliError as err:
        yield "this-head", own_files, f"the other heads: {err}"
        return
    own_uid = reply.raw_meta["self"]
    yield own_uid, own_files, None
    for uid in sorted(reply.raw_data.keys() - {own_uid}):
        other = agent.on(uid)
        try:
            files = request(other, COLLECT_SUPPORT_FILES, doing="get its report", timeout=_REPORT_TIMEOUT).data
            yield uid, {"doctor.txt": _run_doctor(arguments, other), **files}, None
        except CliError as err:
            yield uid, {}, str(err)


def _run_doctor(arguments: Namespace, agent: AgentEndpoint) -> str:
    arguments = copy.copy(arguments)
    arguments.agent = agent
    try:
        lines = list(map(str, in_pipe(render_examination(run_doctor(arguments).value))))
    except CliError as err:
        lines = [str(err)]
    return support_data.redact_secrets("\n".join([*lines, ""]))


def _add_file(archive: tarfile.TarFile, name: str, text: str) -> None:
    content = text.encode("utf-8", "replace")
    entry = tarfile.TarInfo(name)
    entry.size, entry.mtime, entry.mode = len(content), int(time.time()), 0o600
    archive.addfile(entry, io.BytesIO(content))
