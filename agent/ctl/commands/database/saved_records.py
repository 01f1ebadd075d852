"""cw-headctl database save and load: the records as one JSON document."""

from __future__ import annotations

import json
import os
import sys
from argparse import Namespace
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from agent.base.advice import Message, ctl, operands
from agent.base.formatting import format_bytes
from agent.ctl.client.api import request
from agent.ctl.commands.shared.command_result import CommandResult, confirm
from agent.ctl.display.blocks import Prose
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.formats import format_count
from agent.database.packed_backups import describe_packed
from agent.database.wire import LOAD_RECORDS, PLAN_LOAD, SAVE_RECORDS, ObjectChange

_TIMEOUT = 900.0


def save(arguments: Namespace) -> CommandResult | None:
    """Write the records to a file that only its owner can read, or to standard output."""
    path = arguments.file
    if path != "-" and os.path.lexists(path) and not arguments.force:
        raise CliError(f"cannot save to {path}: it exists. Name another file, or add --force", ExitStatus.USAGE)
    data = request(arguments.agent, SAVE_RECORDS, doing="save the records", timeout=_TIMEOUT).raw_data
    text = json.dumps(data, indent=1) + "\n"
    if path == "-":
        sys.stdout.write(text)
        return None
    _write(path, text)
    amounts = Counter(record["kind"] for record in data["records"])
    line = f"Saved to {path}, {format_bytes(len(text))}: {_format_amounts(amounts)}."
    return CommandResult({"file": path, "bytes": len(text), "records": amounts}, lines=[line], changed=True)


def load(arguments: Namespace) -> CommandResult:
    """Add and change objects as a file has them."""
    agent, doing, body = arguments.agent, f"load {arguments.file}", {"saved": _read(arguments.file)}
    # The document is sent as it is: the agent names its faults.
    reply = request(agent, PLAN_LOAD, json.dumps(body).encode(), doing=doing, timeout=_TIMEOUT)
    data = reply.raw_data
    planned = reply.data
    lines = [f"Warning: {warning}" for warning in planned.warnings]
    if planned.ignored:
        lines.append(f"Skipped, because only objects are loaded: {_format_amounts(planned.ignored)}.")
    actions = Counter(step.action for step in planned.steps)
    lines.append(
        f"{actions['add']} to add, {actions['change']} to change, {planned.same} the same, "
        f"{planned.kept} only here and kept."
    )
    if not planned.steps:
        return CommandResult(
            {"plan": data, "written": 0, "backup": None}, lines=[*lines, "Nothing to do."], changed=False
        )
    plan = show_changes(data, planned.steps, lines)
    if arguments.dry_run:
        return plan
    confirm(arguments, doing, plan, word="load")
    content = json.dumps({**body, "plan": planned.plan}).encode()
    loaded = request(agent, LOAD_RECORDS, content, doing=doing, timeout=_TIMEOUT)
    data = loaded.raw_data
    done = loaded.data
    backup = f"; the backup is {done.backup.name}" if done.backup else ""
    line = f"Loaded {format_count(done.written, 'record')}{backup}."
    return CommandResult(data, lines=[line], changed=bool(done.written))


def show_changes(plan: Any, steps: Sequence[ObjectChange], lines: Sequence[str]) -> CommandResult:
    """Return the plan of a load or a restore as a table."""
    rows = [(step.action, step.kind, step.name or step.uid, ", ".join(step.fields) or None) for step in steps]
    return CommandResult(plan, ("action", "kind", "name", Prose("fields")), rows, lines)


def _format_amounts(amounts: Mapping[str, int]) -> str:
    return ", ".join(format_count(amount, kind) for kind, amount in amounts.items())


def _read(path: str) -> dict[str, Any]:
    """Return the document in a file. It may be in the envelope of GET /database/records."""
    advice = "Give a file that `database save` wrote"
    content = b""
    try:
        with open(sys.stdin.fileno() if path == "-" else path, "rb", closefd=path != "-") as file:
            content = file.read()
        if content.startswith(b"SQLite format"):
            reason = Message("it is a backup. Use: {}", ctl("database", "restore", *operands(path), root=True))
            raise CliError(Message("cannot load {}: {}", path, reason), ExitStatus.USAGE)
        saved = json.loads(content)
    except OSError as err:
        raise CliError(f"cannot load {path}: {err.strerror}", ExitStatus.USAGE) from None
    except (ValueError, RecursionError) as err:
        if path != "-" and (packed := describe_packed(path, content, "load")):
            raise CliError(Message("cannot load {}: {}", path, packed), ExitStatus.USAGE) from None
        raise CliError(f"cannot load {path}: it is not JSON ({err}). {advice}", ExitStatus.USAGE) from None
    if isinstance(saved, dict) and saved.get("success"):
        saved = saved.get("data")
    if not isinstance(saved, dict) or "records" not in saved:
        raise CliError(f"cannot load {path}: it has no records. {advice}", ExitStatus.USAGE)
    return saved


def _write(path: str, text: str) -> None:
    """Replace a file, completely or not at all."""
    import tempfile  # The other commands of `database` start without it.

    if os.path.exists(path) and not os.path.isfile(path):
        raise CliError(f"cannot save to {path}: it is not a regular file. For standard output, use -", ExitStatus.USAGE)
    target = os.path.realpath(path)
    try:
        with tempfile.NamedTemporaryFile("w", dir=os.path.dirname(target), prefix=".", delete=False) as file:
            try:
                file.write(text)
                file.flush()
                os.fsync(file.fileno())
                os.rename(file.name, target)
            except BaseException:
                os.unlink(file.name)
                raise
    except OSError as err:
        raise CliError(f"cannot save to {path}: {err.strerror}") from None
