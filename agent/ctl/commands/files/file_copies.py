"""cw-headctl files sync and files verify."""

from __future__ import annotations

import argparse
import contextlib
import sys
from argparse import Namespace
from collections.abc import Sequence
from typing import Any

from agent.base.advice import Message, Text, ctl, head
from agent.base.argparse_internals import Subparsers
from agent.base.endpoint import Body, Endpoint
from agent.base.formatting import format_bytes
from agent.base.forms import FormError, doubt_rate, parse_rate
from agent.copies.wire import (
    CANCEL_JOB,
    SHOW_JOB,
    SYNC,
    VERIFY,
    CopyAction,
    CopyState,
    JobStatus,
    Outcome,
    SyncRequest,
    VerifyRequest,
)
from agent.ctl.client.api import decode, request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.shared.command_result import CommandResult, confirm
from agent.ctl.commands.shared.declaration import add_command
from agent.ctl.display.blocks import Prose
from agent.ctl.display.errors import CliError, after_changes, degraded_if
from agent.ctl.display.formats import format_count
from agent.ctl.display.output import can_redraw, eprint
from agent.ctl.display.progress import show_transfer

_COLUMNS = ("file", "size", "state", Prose("detail"))
_GOOD_STATES = (CopyState.INTACT, CopyState.UNCHECKED)
_FILE_HELP = "only this file, as `cw-headctl files references` lists it"


def add_commands(commands: Subparsers) -> None:
    """Add the two subcommands of `files`."""
    summary = "Verify the checksums of the files; status 3 if some differ or are missing"
    add_command(commands, "verify", verify, summary).add_argument(
        "filename", metavar="FILE", nargs="*", help=_FILE_HELP
    )
    summary = "Fetch missing files from other heads, and repair corrupt ones; status 3 if some remain"
    parser = add_command(commands, "sync", sync, summary, changes=True)
    parser.add_argument("filename", metavar="FILE", nargs="*", help=_FILE_HELP)
    parser.add_argument("--dry-run", action="store_true", help="only show what would be fetched and repaired")
    parser.add_argument("--no-repair", action="store_true", help="only fetch missing files, and do not ask")
    text = "bandwidth limit in bytes per second, such as 50M; 0 is unlimited (default: [files] fetch_rate)"
    parser.add_argument("--rate", metavar="SIZE", type=_parse_rate, help=text)


def verify(arguments: Namespace) -> CommandResult:
    """Read the files, and list those that are not right."""
    body = VerifyRequest(tuple(arguments.filename))
    data = _run_job(arguments, VERIFY, body, "verify the files", draws=not arguments.all_heads)
    files = decode(data, list[Outcome])
    bad = [file for file in files if file.state not in _GOOD_STATES]
    lines: list[Text] = [_summarize(files)]
    if any(map(_is_transferable, bad)):
        lines.append(Message("To fetch and repair them: {}", ctl("files", "sync")))
    return CommandResult({"files": data}, _COLUMNS, _rows(bad), lines, degraded_if(bad), changed=False)


def sync(arguments: Namespace) -> CommandResult:
    """Fetch the missing files. Ask before a file that differs is replaced."""
    doing, body = "sync the files", SyncRequest(tuple(arguments.filename), rate=arguments.rate)
    data = _run_job(arguments, SYNC.query(dry_run=True), body, doing)
    files = decode(data, list[Outcome])
    due = [file for file in files if _is_transferable(file) and not (arguments.no_repair and _is_damaged(file))]
    repairs = [file.filename for file in due if _is_damaged(file)]
    if due:
        plan = _plan(arguments.agent, data, due, repairs)
        if arguments.dry_run:
            return plan
        if repairs:
            confirm(arguments, "repair the files", plan)
        names = tuple(file.filename for file in due)
        # A missing file can come back from the trash meanwhile, and differ. Only an agreement in advance covers that.
        covers_all = arguments.yes and not arguments.no_repair and arguments.display.shown_items is None
        body = SyncRequest(names, names if covers_all else tuple(repairs), arguments.rate)
        planned = set(body.filenames)
        data = [row for row, file in zip(data, files, strict=True) if file.filename not in planned]
        data += _run_job(arguments, SYNC, body, doing)
        files = decode(data, list[Outcome])
    changed = [file for file in files if file.action]
    bad = [file for file in files if file.state not in _GOOD_STATES]
    lines: list[Text] = [_summarize(files)]
    if any(file.action is CopyAction.REPAIRED for file in changed):
        lines.append(Message("The copies that differed are in the trash. To list it: {}", ctl("files", "trash")))
    rows = _rows([file for file in changed if file not in bad] + bad)
    return CommandResult({"files": data}, _COLUMNS, rows, lines, degraded_if(bad), changed=bool(changed))


def _plan(agent: AgentEndpoint, data: list[Any], due: list[Outcome], repairs: list[str]) -> CommandResult:
    lines: list[Text] = []
    if missing := len(due) - len(repairs):
        lines.append(f"{format_count(missing, 'file')} would be fetched from other heads.")
    if repairs:
        lines.append(
            Message(
                "{} would be replaced from other heads. Each copy that differs goes to the trash of {}. "
                "To keep a file that was changed on purpose, add --no-repair.",
                format_count(len(repairs), "file"),
                agent.head_name,
            )
        )
    bad = [file for file in decode(data, list[Outcome]) if file.state not in _GOOD_STATES]
    plan = {"files": data, "planned": [file.filename for file in due]}
    return CommandResult(plan, _COLUMNS, _rows(bad), lines, changed=False, to_confirm=frozenset(repairs))


def _run_job(
    arguments: Namespace, endpoint: Endpoint[JobStatus, Body], body: Body, doing: str, *, draws: bool = True
) -> list[Any]:
    """Start a job of the agent, wait for its end, and return its files undecoded. Ctrl-C ends the job, too."""
    agent = arguments.agent
    reply = request(agent, endpoint, body, doing=doing)
    job = reply.data
    draws = draws and can_redraw(sys.stderr)
    wait = None if draws or agent.timeout else 20  # Each request to another head is a line in the journal.
    try:
        while job.running:
            step, total = _step_of(job), job.progress.total if job.progress else None
            with show_transfer(step, total) if step and draws else contextlib.nullcontext() as transfer:
                while job.running and _step_of(job) == step:
                    if transfer and job.progress:
                        transfer.update(job.progress.done, job.progress.total)
                    reply = request(agent, SHOW_JOB.at(job.id).query(wait=wait), doing=doing)
                    job = reply.data
    except KeyboardInterrupt:
        with contextlib.suppress(CliError):
            request(agent, CANCEL_JOB.at(job.id), doing="end the job", timeout=5.0)
        raise
    if job.reason:
        with after_changes(job.changed):
            raise CliError(Message("cannot {}: {}", doing, Message.from_steps(job.reason_steps, job.reason)))
    return list(reply.raw_data.get("files", ()))


def _step_of(job: JobStatus) -> str:
    progress = job.progress
    return f"{progress.step} {progress.filename}" if progress else ""


def _is_damaged(file: Outcome) -> bool:
    return file.state is CopyState.DAMAGED


def _is_transferable(file: Outcome) -> bool:
    return file.state in (CopyState.MISSING, CopyState.DAMAGED) and not file.cause


def _rows(files: Sequence[Outcome]) -> list[tuple[Any, ...]]:
    def row(file: Outcome) -> tuple[Any, ...]:
        size = None if file.size is None else format_bytes(file.size)
        if file.state not in _GOOD_STATES:
            return file.filename, size, file.state, file.explanation or None
        origin = Message("from {}", head(file.source, "head ")) if file.source else None
        return file.filename, size, file.action, "from the trash" if file.action is CopyAction.RESTORED else origin

    return [row(file) for file in files]


def _summarize(files: Sequence[Outcome]) -> str:
    if not files:
        return "No object refers to a file."
    words = {"unchecked": "without a recorded checksum", "unknown": "not checked"}
    states = [
        "outside the store" if file.state is CopyState.UNCHECKED and file.reason else file.state for file in files
    ]
    counts = [
        f"{states.count(state)} {words.get(state, state)}"
        for state in dict.fromkeys([*CopyState, *states])
        if state in states
    ]
    return f"{format_count(len(files), 'file')}: {', '.join(counts)}."


def _parse_rate(text: str) -> int:
    try:
        rate = parse_rate(text)
    except FormError as err:
        raise argparse.ArgumentTypeError(str(err)) from None
    except (ValueError, OverflowError):
        raise argparse.ArgumentTypeError("must be bytes a second, such as 50M, or 0 for no limit") from None
    if doubt := doubt_rate(text):
        eprint(f"Warning: {doubt}")
    return rate
