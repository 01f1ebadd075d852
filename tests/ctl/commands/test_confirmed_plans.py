"""A command sends the plan that it showed, and the agent removes nothing else."""

import json
from pathlib import Path
from typing import Any

import pytest

from agent.cluster.wire import RecoveryPlan
from agent.ctl.display.errors import ExitStatus
from agent.heads.wire import KeptHead
from tests.support.ctl.running import THREE, TWO, ctl, down_head, evicted, files, heads_answer, trash
from tests.support.ctl.scripted_agent import (
    NO_ROUTE,
    Answers,
    Envelope,
    Request,
    ok,
    refused,
    restarting,
    scripted,
)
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


def without_plan(answer: Envelope) -> Envelope:
    """A dry run of an agent that does not take it back as a plan."""
    status, envelope = answer
    meta = {name: value for name, value in envelope["meta"].items() if name != "max_plan_bytes"}
    return status, {**envelope, "meta": meta}


@pytest.mark.parametrize("command", ["files rm", "files empty-trash", "heads evict --down"])
def test_an_agent_that_takes_no_plan_removes_nothing(tmp_path: Path, command: str) -> None:
    answers: Answers = {
        "DELETE /head/files/unused?dry_run=1": without_plan(files([FILE])),
        "GET /head/files/trash": without_plan(trash([TRASHED])),
        "DELETE /heads/down?dry_run=1": without_plan(evicted(DOWN)),
        "POST /heads/evict": NO_ROUTE,
        "GET /head/peerurl": restarting(version="0.3.0"),
    }
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, *command.split(), "--yes")
    assert done.returncode == ExitStatus.FAILED
    assert "another version" in done.stderr
    assert set(agent.routes) <= answers.keys()


@pytest.mark.parametrize(("options", "query"), [([], ""), (["--force"], "?force=1")])
def test_only_force_lets_a_head_continue_alone(tmp_path: Path, options: list[str], query: str) -> None:
    answers: Answers = {
        "DELETE /heads/down?dry_run=1": evicted(DOWN),
        "DELETE /heads/down?dry_run=1&force=1": evicted(DOWN, alone=True),
        "GET /database/recover": ok(
            RecoveryPlan("copy", "it has no member", images=3, bootconfigs=0, repos=0, copy_age=60.0)
        ),
        "POST /heads/evict": evicted(DOWN),
        "POST /heads/evict?force=1": evicted(DOWN, alone=True),
        "GET /head/peerurl": restarting(),
        "GET /heads": heads_answer({}),
    }
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "heads", "evict", "--down", "--yes", *options)
    assert (done.returncode, f"POST /heads/evict{query}" in agent.routes) == (ExitStatus.OK, True)
    assert ("Later changes are lost" in done.stderr, agent.routes[-1] == "GET /heads") == (bool(options),) * 2
