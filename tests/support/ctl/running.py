"""cw-headctl run in the test's process, and today's answers for a scripted agent."""

import io
import sys
from collections.abc import Callable, Sequence
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple, override

from msgspec import convert, to_builtins

from agent import __version__
from agent.config.sections import ApiConfig
from agent.ctl.__main__ import main
from agent.doctor.finding import Finding, worst_level
from agent.doctor.wire import Report
from agent.files.wire import KeptFile, StoredFile, TrashEntry
from agent.heads.sole_files import SoleFiles
from agent.heads.wire import DownHead, KeptHead
from agent.peers.head_status import HeadState
from agent.services.state.facts import ServiceFacts
from agent.services.state.row import to_service
from agent.services.wire import ActionResult, ActionStatus, Service, ServiceAction, ServiceDetails, ServiceResult
from agent.systemd.units import Unit
from tests.support.ctl.scripted_agent import Envelope, ok

ROOT = Path(__file__).parents[3]
ONE, TWO, THREE = ("1" * 32, "2" * 32, "3" * 32)
CLUSTER_VIEW = {"standing": "majority", "verdict": "agreed", "unknown": []}
_PLAN_META = {"max_plan_bytes": ApiConfig().max_body}
FAILED_UNIT: dict[str, Any] = {"active_state": "failed", "sub_state": "failed", "result": "exit-code", "main_pid": 0}
STOPPED_UNIT: dict[str, Any] = {"active_state": "inactive", "sub_state": "dead", "main_pid": 0}


class Done(NamedTuple):
    """The output and the exit status of a command."""

    returncode: int
    stdout: str
    stderr: str


class _Keyboard(io.StringIO):
    """Standard input at a terminal."""

    def __init__(self, operator: Callable[[], str]) -> None:
        super().__init__()
        self._operator = operator

    @override
    def isatty(self) -> bool:
        return True

    @override
    def readline(self, size: int = -1, /) -> str:  # type: ignore[override]
        return f"{self._operator()}\n"


def ctl(socket: Path, *words: str, stdin: str | bytes = "", operator: Callable[[], str] | None = None) -> Done:
    """Run a command, off a terminal unless an `operator` answers its questions. The command waits meanwhile."""
    out, err, before = io.StringIO(), io.StringIO(), sys.stdin
    piped = stdin.encode() if isinstance(stdin, str) else stdin
    sys.stdin = _Keyboard(operator) if operator else io.TextIOWrapper(io.BytesIO(piped))
    try:
        with redirect_stdout(out), redirect_stderr(err):
            status = main(["--socket", str(socket), *words])
    except SystemExit as end:  # argparse ends the process for wrong arguments.
        status = int(end.code or 0)
    finally:
        sys.stdin = before
    return Done(status, out.getvalue(), err.getvalue())


def head(uid: str, name: str, **more: Any) -> dict[str, Any]:
    """A head as GET /heads shows it."""
    times = {"last_seen": "2026-11-24T00:00:00.000Z", "since": "2026-11-24T00:00:00.000Z"}
    fields = {"uid": uid, "description": name, "state": "up", "heard_by": {}, "url": f"https://{name}.site:52390"}
    return {**fields, **times, "version": __version__, **more}


THREE_HEADS = {uid: head(uid, name) for uid, name in ((ONE, "rack-a"), (TWO, "rack-b"), (THREE, "rack-c"))}


def doctor_report(*findings: Finding, **fields: Any) -> Report:
    """The data of GET /head/doctor."""
    about = {"uid": ONE, "description": "rack-a", "version": __version__}
    return Report(level=worst_level(findings), took=0.0, findings=findings, **about | fields)


def heads_answer(heads: dict[str, Any], **meta: Any) -> Envelope:
    """The answer of GET /heads on head ONE."""
    return ok(heads, meta={"self": ONE, "timeout": 10.0, **CLUSTER_VIEW, **meta})


def down_head(uid: str, name: str) -> DownHead:
    """A head as GET /heads/down shows it."""
    return DownHead(uid, name, HeadState.DOWN, "2026-11-24T00:00:00.000Z", "2026-11-24T00:00:10.000Z")


def evicted(heads: Sequence[DownHead], kept: Sequence[KeptHead] = (), **meta: Any) -> Envelope:
    """The answer of DELETE /heads/down and POST /heads/evict."""
    return ok(heads, kept=kept, meta={"dry_run": False, "alone": False, **CLUSTER_VIEW, **_PLAN_META, **meta})


def no_sole_files(uid: str) -> Envelope:
    """The answer of GET /head/UID/sole-files if other heads have all its files."""
    return ok({uid: SoleFiles()})


def unit(name: str, /, **fields: Any) -> Unit:
    """The unit of a service. It is enabled and runs, unless the fields say otherwise."""
    running = Unit(f"{name}.service", f"The {name}", active_state="active", sub_state="running", file_state="enabled")
    return replace(running, **{"type": "simple", "main_pid": 7, **fields})


def service(name: str, /, **fields: Any) -> dict[str, Any]:
    """A service as GET /head/services shows it. The fields are those of its unit."""
    return to_builtins(to_service(ServiceFacts(unit(name, **fields))))


def service_details(row: dict[str, Any], **fields: Any) -> dict[str, Any]:
    """The data of GET /head/service/NAME."""
    texts = dict.fromkeys(("exit", "decision", "next_restart", "paused"))
    lists = dict.fromkeys(("triggers", "conflicts", "missing", "conditions", "journal"), ())
    details = {"service": row, "attempted": True, "stale": False, **texts, **lists, **fields}
    return to_builtins(convert(details, ServiceDetails))


def acted(row: dict[str, Any], action: str, result: str = "done", **fields: Any) -> dict[str, Any]:
    """An item of the answer of POST /head/services. `row` is the service afterwards, the fields are the action's."""
    after = convert(row, Service)
    step = ActionResult(ServiceAction(action), ActionStatus(result), None, 1.25, changed=result == "done", **fields)
    return to_builtins(
        ServiceResult(after.name, after.status, [step], step.changed, state=after.state, reason=after.reason)
    )


def files(
    data: Sequence[StoredFile | dict[str, Any]], kept: Sequence[KeptFile | dict[str, Any]] = (), **more: Any
) -> Envelope:
    """An answer of /head/files about files that are unused, or were removed."""
    size = sum(file["size"] for file in to_builtins(data))
    totals = {"files": len(data), "bytes": size, "scanned": len(data) + len(kept), "took": 0.0}
    others = {"kept": convert(to_builtins(kept), list[KeptFile]), "kept_total": len(kept), "skipped": []}
    return ok(data, meta={**totals, **others, "unmatched_keep": [], **_PLAN_META, **more})


def trash(entries: Sequence[TrashEntry | dict[str, Any]]) -> Envelope:
    """The answer of GET /head/files/trash."""
    size = sum(entry["size"] for entry in to_builtins(entries))
    return ok(entries, meta={"files": len(entries), "bytes": size, **_PLAN_META})
