"""cw-headctl run in the test's process, off a terminal, and answers for a scripted agent."""

from __future__ import annotations

import io
import sys
from collections.abc import Sequence
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from typing import Any, NamedTuple

from msgspec import convert, to_builtins

from agent import __version__
from agent.ctl.__main__ import main
from agent.doctor.finding import Finding, worst_level
from agent.doctor.wire import Report
from agent.files.wire import KeptFile, StoredFile
from agent.heads.wire import DownHead, KeptHead
from agent.peers.head_status import HeadState
from agent.services.wire import Service
from tests.support.ctl.scripted_agent import Envelope, ok

ROOT = Path(__file__).parents[3]
ONE, TWO, THREE = ("1" * 32, "2" * 32, "3" * 32)
CLUSTER_VIEW = {"standing": "majority", "verdict": "agreed", "unknown": []}


class Done(NamedTuple):
    """The output and the exit status of a command."""

    returncode: int
    stdout: str
    stderr: str


def ctl(socket: Path, *words: str, stdin: str = "") -> Done:
    """Run a command."""
    out, err, before = io.StringIO(), io.StringIO(), sys.stdin
    sys.stdin = io.TextIOWrapper(io.BytesIO(stdin.encode()))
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
    return {**fields, **times, **more}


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
    """The answer of DELETE /heads/down."""
    return ok(heads, kept=kept, meta={"dry_run": False, "alone": False, **CLUSTER_VIEW, **meta})


def service(name: str, status: str = "up", **more: Any) -> dict[str, Any]:
    """A service as GET /head/services shows it. Without a `state`, it is that of an agent of 0.2."""
    row = {"name": name, "status": status, "unit": f"{name}.service", "description": f"The {name}"}
    row |= {"load_state": "loaded", "active_state": "active", "sub_state": "running", "enabled": "enabled"}
    row |= {"since": None, "pid": None, "restarts": 0, "result": "success", "starting": False, "should_run": True}
    if "state" not in more:
        return row | more
    row |= {"type": "simple", "reason": "", "level": "ok", "command": None, "expected": True, "possible_actions": ()}
    return to_builtins(convert(row | more, Service))


def files(
    data: Sequence[StoredFile | dict[str, Any]], kept: Sequence[KeptFile | dict[str, str]] = (), **more: Any
) -> Envelope:
    """An answer of /head/files about files that are unused, or were removed."""
    size = sum(file["size"] for file in to_builtins(data))
    totals = {"files": len(data), "bytes": size, "scanned": len(data) + len(kept), "took": 0.0}
    return ok(data, meta={**totals, "kept": kept, "kept_total": len(kept), "skipped": [], **more})
