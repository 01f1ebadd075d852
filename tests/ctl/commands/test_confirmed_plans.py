"""A command sends the plan that it showed, and the agent removes nothing else."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from agent.cluster.wire import RecoveryPlan
from agent.ctl.display.errors import ExitStatus
from agent.heads.wire import KeptHead
from tests.support.ctl.earlier_agents import without_plan
from tests.support.ctl.running import THREE, TWO, ctl, down_head, evicted, files, heads_answer, trash
from tests.support.ctl.scripted_agent import Answers, Envelope, Request, in_turn, ok, refused, restarting, scripted
from tests.support.ctl.virtual_time import virtual_time

__all__ = ["virtual_time"]

LIMIT = 1024
FILE = {"filename": "x.iso", "kind": "other", "size": 1, "modified": "then", "reason": "unreferenced"}
TRASHED = {"filename": "x.iso", "slot": "07", "size": 1, "removed": "-"}
YOUNG = {"filename": "y.iso", "reason": "is only 5 s old", "command": None}
DOWN = [down_head(THREE, "rack-c")]
ANSWERS: Answers = {
    "DELETE /head/files/unused?dry_run=1": files([FILE], [YOUNG]),
    "POST /head/files/remove?dry_run=1": files([FILE], [YOUNG]),
    "POST /head/files/remove": files([FILE]),
    "GET /head/files/trash": trash([TRASHED]),
    "POST /head/files/empty-trash": ok([TRASHED], kept=[]),
    "DELETE /heads/down?dry_run=1": evicted(DOWN),
    "POST /heads/evict": evicted(DOWN, [KeptHead(TWO, "it is not in the plan")]),
    "GET /head/peerurl": restarting(),
}
PLANNED = [{"filename": "x.iso", "modified": "then"}]


@pytest.mark.parametrize(
    ("command", "route", "plan", "status"),
    [
        ("files rm", "POST /head/files/remove", PLANNED, ExitStatus.OK),
        ("files rm x.iso y.iso", "POST /head/files/remove", PLANNED, ExitStatus.DEGRADED),
        ("files empty-trash", "POST /head/files/empty-trash", [{"filename": "x.iso", "slot": "07"}], ExitStatus.OK),
        ("heads evict --down", "POST /heads/evict", [THREE], ExitStatus.DEGRADED),
    ],
)
def test_the_plan_is_sent(tmp_path: Path, command: str, route: str, plan: list[Any], status: int) -> None:
    with scripted(tmp_path, ANSWERS) as agent:
        done = ctl(agent.socket, *command.split(), "--yes")
    assert (done.returncode, agent.routes[-1], agent.requests[-1].body) == (status, route, {"plan": plan})
    assert ("y.iso: is only 5 s old" in done.stdout) == command.startswith("files rm")


@pytest.mark.parametrize("fails", [False, True])
def test_a_long_plan_is_sent_in_parts(tmp_path: Path, *, fails: bool) -> None:
    planned = [{**FILE, "filename": f"größe{number}"} for number in range(100)]
    sizes: list[int] = []

    def remove(request: Request) -> Envelope:
        sizes.append(len(json.dumps(request.body)))
        if fails and len(sizes) == 2:
            return refused(409, "another removal is running", "busy")
        return files([{**FILE, **file} for file in request.body["plan"]])

    answers: Answers = {
        "DELETE /head/files/unused?dry_run=1": files(planned, max_plan_bytes=LIMIT),
        "POST /head/files/remove": remove,
        "DELETE /head/files/unused": refused(409, "another removal is running", "busy"),
    }
    with scripted(tmp_path, answers) as agent:
        result = json.loads(ctl(agent.socket, "files", "rm", "--yes", "--json").stdout)
    assert max(sizes) <= LIMIT
    assert (result["changed"], result.get("removed")) == (True, None if fails else planned)


@pytest.mark.parametrize(
    ("command", "route", "body", "text"),
    [
        ("files rm", "DELETE /head/files/unused", None, "Removed x.iso"),
        ("files rm --force", "DELETE /head/files/unused?force=1", None, "Removed x.iso"),
        ("files rm x.iso", "POST /head/files/remove", {"filenames": ["x.iso"]}, "Removed x.iso"),
        ("files empty-trash", "DELETE /head/files/trash", None, "Deleted permanently: 1 file"),
        ("files empty-trash --force", "DELETE /head/files/trash?force=1", None, "Deleted permanently: 1 file"),
        ("heads evict --down", "DELETE /heads/down", None, f"Removed {THREE}"),
    ],
)
def test_an_agent_of_0_3_gets_no_plan(tmp_path: Path, command: str, route: str, body: Any, text: str) -> None:
    answers: Answers = {
        "DELETE /head/files/unused?dry_run=1": without_plan(files([FILE])),
        "DELETE /head/files/unused": files([FILE]),
        "DELETE /head/files/unused?force=1": files([FILE]),
        "POST /head/files/remove?dry_run=1": without_plan(files([FILE])),
        "POST /head/files/remove": files([FILE]),
        "GET /head/files/trash": ok([TRASHED]),
        "DELETE /head/files/trash": ok([TRASHED], kept=[]),
        "DELETE /head/files/trash?force=1": ok([TRASHED], kept=[]),
        "DELETE /heads/down?dry_run=1": without_plan(evicted(DOWN)),
        "DELETE /heads/down": evicted(DOWN),
        "GET /head/peerurl": restarting(version="0.3.0"),
    }
    with scripted(tmp_path, answers) as agent:
        assert ctl(agent.socket, *command.split()).returncode == ExitStatus.USAGE
        assert route not in agent.routes
        done = ctl(agent.socket, *command.split(), "--yes")
    assert (done.returncode, agent.routes[-1], agent.requests[-1].body) == (ExitStatus.OK, route, body)
    assert text in done.stdout


def test_an_agent_of_0_3_deletes_no_second_copy_that_came_into_the_trash_meanwhile(tmp_path: Path) -> None:
    answers: Answers = {"GET /head/files/trash": in_turn(ok([TRASHED]), ok([TRASHED, {**TRASHED, "slot": "08"}]))}
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "files", "empty-trash", operator=lambda: "empty")
    assert (done.returncode, set(agent.routes)) == (ExitStatus.FAILED, {"GET /head/files/trash"})


@pytest.mark.parametrize(("options", "query"), [([], ""), (["--force"], "?force=1")])
def test_only_force_lets_a_head_continue_alone(tmp_path: Path, options: list[str], query: str) -> None:
    answers: Answers = {
        "DELETE /heads/down?dry_run=1": evicted(DOWN),
        "DELETE /heads/down?dry_run=1&force=1": evicted(DOWN, alone=True),
        "GET /database/recover": ok(RecoveryPlan("copy", "it has no member", images=3, copy_age=60.0)),
        "POST /heads/evict": evicted(DOWN),
        "POST /heads/evict?force=1": evicted(DOWN, alone=True),
        "GET /head/peerurl": restarting(),
        "GET /heads": heads_answer({}),
    }
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "heads", "evict", "--down", "--yes", *options)
    assert (done.returncode, f"POST /heads/evict{query}" in agent.routes) == (ExitStatus.OK, True)
    assert ("Later changes are lost" in done.stderr, agent.routes[-1] == "GET /heads") == (bool(options),) * 2
