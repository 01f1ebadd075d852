"""cw-headctl database save and load: the records as one JSON document."""

import json
import os
import sys
from collections import Counter
from typing import Any

from msgspec import Struct
from msgspec.structs import asdict

from agent.base.text.advice import Message, ctl, operands
from agent.base.text.forms import MUST_BE_UTF8
from agent.ctl.client.api import decode, request
from agent.ctl.commands.database import backup_views as views
from agent.ctl.commands.database.backup_views import SavedFile
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.commands.shared.signals import create_file
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.result import Result
from agent.database.packed_backups import describe_packed
from agent.database.wire import LOAD_RECORDS, PLAN_LOAD, SAVE_RECORDS, LoadPlan, LoadResult

_TIMEOUT = 900.0


class _Record(Struct, frozen=True):
    kind: str


class _Document(Struct, frozen=True):
    """The fields that `save` reads. `SavedRecords` would refuse the further fields of a newer agent."""

    records: list[_Record]


def save_records(arguments: Arguments) -> Result[SavedFile] | None:
    """Write the records to a file that only its owner can read, or to standard output."""
    path = arguments.file
    if path != "-" and os.path.lexists(path) and not arguments.force:
        raise CliError(f"cannot save to {path}: it exists. Name another file, or add --force", ExitStatus.USAGE)
    document = request(arguments.agent, SAVE_RECORDS, doing="save the records", timeout=_TIMEOUT).raw_data
    text = json.dumps(document, indent=1) + "\n"
    if path == "-":
        sys.stdout.write(text)
        return None
    _write_document(path, text)
    saved = SavedFile(path, len(text), Counter(record.kind for record in decode(document, _Document).records))
    return Result(saved, views.records_saved, json=asdict(saved), changed=True)


def load_records(arguments: Arguments) -> Result[LoadPlan] | Result[LoadResult]:
    """Add and change objects as a file has them."""
    doing = f"load {arguments.file}"
    # The document is sent as it is: the agent names its faults.
    try:
        document = _read_document(arguments.file)
        body = json.dumps({"saved": document}).encode()
    except RecursionError:
        raise CliError(f"cannot {doing}: it is nested too deeply", ExitStatus.USAGE) from None
    planned = request(arguments.agent, PLAN_LOAD.query(force=arguments.force), body, doing=doing, timeout=_TIMEOUT)
    plan = planned.data
    if not plan.steps:
        as_json = {"plan": planned.raw_data, "written": 0, "backup": None}
        return Result(plan, views.load_plan, json=as_json, changed=False)
    shown = Result(plan, views.load_plan, json=planned.raw_data)
    if arguments.dry_run:
        return shown
    arguments.display.confirm(doing, shown, word="load")
    body = json.dumps({"saved": document, "plan": plan.plan}).encode()
    reply = request(arguments.agent, LOAD_RECORDS.query(force=arguments.force), body, doing=doing, timeout=_TIMEOUT)
    done = reply.data
    return Result(done, views.records_loaded, json=reply.raw_data, changed=bool(done.written))


def _read_document(path: str) -> dict[str, Any]:
    """Return the document in a file. It may be in the envelope of GET /database/records."""
    advice = "Give a file that `database save` wrote"
    content = b""
    try:
        with open(sys.stdin.fileno() if path == "-" else path, "rb", closefd=path != "-") as file:
            content = file.read()
        if content.startswith(b"SQLite format"):
            restore = ctl("database", "restore", *operands(path), root=True)
            reason = Message(t"it is a backup. Use: {restore}")
            raise CliError(Message(t"cannot load {path}: {reason}"), ExitStatus.USAGE)
        saved = json.loads(content.decode("utf-8-sig"))
    except OSError as err:
        raise CliError(f"cannot load {path}: {err.strerror}", ExitStatus.USAGE) from None
    except ValueError as err:
        if path != "-" and (packed := describe_packed(path, content, "load")):
            raise CliError(Message(t"cannot load {path}: {packed}"), ExitStatus.USAGE) from None
        why = MUST_BE_UTF8 if isinstance(err, UnicodeError) or b"\0" in content else err
        raise CliError(f"cannot load {path}: it is not JSON ({why}). {advice}", ExitStatus.USAGE) from None
    if isinstance(saved, dict) and saved.get("success"):
        saved = saved.get("data")
    if not isinstance(saved, dict) or "records" not in saved:
        raise CliError(f"cannot load {path}: it has no records. {advice}", ExitStatus.USAGE)
    return saved


def _write_document(path: str, text: str) -> None:
    """Replace a file, completely or not at all."""
    if os.path.exists(path) and not os.path.isfile(path):
        raise CliError(f"cannot save to {path}: it is not a regular file. For standard output, use -", ExitStatus.USAGE)
    target = os.path.realpath(path)
    draft = os.path.join(os.path.dirname(target), f".{os.urandom(8).hex()}")
    try:
        with create_file(draft) as file:
            file.write(text.encode())
            file.flush()
            os.fsync(file.fileno())
            os.rename(draft, target)
    except OSError as err:
        raise CliError(f"cannot save to {path}: {err.strerror}") from None
