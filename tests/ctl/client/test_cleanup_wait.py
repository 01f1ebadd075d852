"""A cleanup waits for another one, as when all heads have the same timer."""

import json
import time
from pathlib import Path

import pytest

from agent.ctl.client.cleanup_wait import CleanupWait
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.wait_budget import WaitBudget
from agent.ctl.display.errors import CliError, ExitStatus
from agent.database.wire import CleanAction, CleanPlan, CleanResult
from agent.files.wire import StoredFile
from agent.images.wire import ImageUsage, PruneResult
from tests.support.ctl.running import ctl, files
from tests.support.ctl.scripted_agent import Answers, Envelope, in_turn, ok, refused, scripted
from tests.support.ctl.virtual_time import virtual_time

pytestmark = pytest.mark.release

__all__ = ["virtual_time"]

DRY_RUN = "DELETE /head/files/unused?dry_run=1"
REMOVE_PLANNED = "POST /head/files/remove"
REMOVE_ALL = "DELETE /head/files/unused"
PLAN_CLEAN = "GET /database/clean"
CLEAN = "POST /database/clean"
BUSY = refused(409, "another head holds the lock", "busy")
PLAN_CHANGED = refused(409, "the plan has changed", "plan-changed")
NOTICE = "Waiting for"
A, B, C = (StoredFile(name, "other", 1, "then", "unreferenced") for name in "abc")
UIDS = ("a" * 32, "b" * 32)
HOLDER = {"holder": UIDS[1], "work": "prune images", "since": "2026-11-24T03:00:00Z"}
CLEANED = ok(CleanResult("", [], [], {}, [], [], None))


def agree() -> str:
    return "y"


def clean_plan(targets: str) -> Envelope:
    """A plan with an action for each letter. The letters are also its digest."""
    return ok(CleanPlan(targets, [CleanAction("remove", "token", target, "expired") for target in targets], [], {}))


def test_with_yes_the_agent_selects_the_files_again(tmp_path: Path) -> None:
    answers: Answers = {
        DRY_RUN: files([A, B], [{"filename": "c", "reason": "is young"}], max_plan_bytes=1),
        REMOVE_PLANNED: in_turn(files([A]), BUSY),
        REMOVE_ALL: in_turn(BUSY, files([C])),
    }
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "files", "rm", "--yes", "--json")
    result = json.loads(done.stdout)
    assert agent.routes == [DRY_RUN, REMOVE_PLANNED, REMOVE_PLANNED, REMOVE_ALL, REMOVE_ALL]
    assert (done.returncode, done.stderr.count(NOTICE)) == (ExitStatus.OK, 1)
    assert ([file["filename"] for file in result["removed"]], result["kept"]) == (["a", "c"], [])


@pytest.mark.parametrize("words", ["files rm", "files rm a b --yes"])
def test_only_confirmed_or_named_files_are_removed(tmp_path: Path, words: str) -> None:
    plan = files([A, B], max_plan_bytes=1)
    answers: Answers = {
        DRY_RUN: plan,
        f"{REMOVE_PLANNED}?dry_run=1": plan,
        REMOVE_PLANNED: in_turn(BUSY, files([A]), BUSY, files([B])),
    }
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, *words.split(), operator=agree)
    assert (done.returncode, done.stderr.count(NOTICE)) == (ExitStatus.OK, 1)
    assert [request.body for request in agent.requests[1:]] == [
        {"plan": [{"filename": name, "modified": "then"}]} for name in "aabb"
    ]


@pytest.mark.parametrize(("names", "status"), [([], ExitStatus.OK), (["b"], ExitStatus.DEGRADED)])
def test_a_file_that_is_already_gone_does_not_count_as_kept(tmp_path: Path, names: list[str], status: int) -> None:
    in_use = [{"filename": name, "reason": "is in use"} for name in names]
    kept = [*in_use, {"filename": "a", "reason": "is not in the store", "gone": True}]
    answer = files([], kept, kept_total=len(in_use) + 500, gone_total=500)
    with scripted(tmp_path, {DRY_RUN: files([A, B]), REMOVE_PLANNED: answer}) as agent:
        done = ctl(agent.socket, "files", "rm", operator=agree)
    assert (done.returncode, done.stdout.count("Kept")) == (status, len(in_use))
    assert "Already gone: 500 files." in done.stdout


@pytest.mark.parametrize("words", ["files rm", "database clean"])
@pytest.mark.parametrize(("code", "notices"), [("busy", 1), ("lock-lost", 0)])
def test_a_lasting_refusal_is_a_failure(tmp_path: Path, words: str, code: str, notices: int) -> None:
    refusals = dict.fromkeys((REMOVE_PLANNED, REMOVE_ALL, CLEAN), refused(409, "it is busy", code))
    with scripted(tmp_path, {DRY_RUN: files([A]), PLAN_CLEAN: clean_plan("a"), **refusals}) as agent:
        done = ctl(agent.socket, *words.split(), "--yes", "--json")
    assert (done.returncode, json.loads(done.stdout)["code"]) == (ExitStatus.FAILED, code)
    assert done.stderr.count(NOTICE) == notices
    assert set(agent.routes[1:]) <= refusals.keys()


@pytest.mark.parametrize("refusals", [[BUSY], [PLAN_CHANGED], [PLAN_CHANGED, BUSY]])
def test_with_yes_the_agent_plans_the_clean_again(tmp_path: Path, refusals: list[Envelope]) -> None:
    with scripted(tmp_path, {PLAN_CLEAN: clean_plan("a"), CLEAN: in_turn(*refusals, CLEANED)}) as agent:
        done = ctl(agent.socket, "database", "clean", "--yes")
    assert done.returncode == ExitStatus.OK
    assert [request.body["plan"] for request in agent.requests[1:]] == ["a", *[None] * len(refusals)]


@pytest.mark.parametrize(("later", "is_sent"), [("b", True), ("", True), ("ab", False), ("c", False), ("abc", False)])
def test_a_confirmed_clean_may_only_shrink(tmp_path: Path, later: str, *, is_sent: bool) -> None:
    answers: Answers = {
        PLAN_CLEAN: in_turn(clean_plan("ab"), clean_plan(later)),
        CLEAN: in_turn(BUSY, PLAN_CHANGED, CLEANED),
    }
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "database", "clean", operator=agree)
    sent = [request.body["plan"] for request in agent.requests if request.route == CLEAN]
    expected = (ExitStatus.OK, ["ab", "ab", later]) if is_sent else (ExitStatus.FAILED, ["ab", "ab"])
    assert (done.returncode, sent) == expected


def test_the_other_heads_are_asked_afresh_after_a_wait() -> None:
    def refuse(_agent: AgentEndpoint) -> str | None:
        raise CliError("no", code="busy")

    wait = CleanupWait(AgentEndpoint("/nonexistent", search_id="before"))
    assert wait.send(lambda agent: agent.search_id) == "before"
    assert wait.send(refuse, retry=lambda agent: agent.search_id) is None


def busy_agent(refusal: Envelope = BUSY) -> Answers:
    return {
        "GET /heads": ok({uid: {} for uid in UIDS}, meta={"self": UIDS[0]}),
        DRY_RUN: files([A]),
        PLAN_CLEAN: clean_plan("a"),
        **dict.fromkeys((REMOVE_PLANNED, REMOVE_ALL, CLEAN), refusal),
    }


@pytest.mark.parametrize("words", ["files rm", "database clean"])
@pytest.mark.parametrize("heads", ["", f"--head {UIDS[1]}", "--all-heads"])
@pytest.mark.parametrize(("duration", "seconds"), [("0", 0), ("0.1", 0.1), ("90s", 90)])
def test_the_lock_timeout_limits_the_wait_of_the_whole_command(
    tmp_path: Path, words: str, heads: str, duration: str, seconds: float
) -> None:
    with scripted(tmp_path, busy_agent()) as agent:
        done = ctl(agent.socket, *words.split(), *heads.split(), "--yes", "--json", "--lock-timeout", duration)
    assert (done.returncode, done.stderr.count(NOTICE)) == (ExitStatus.FAILED, bool(seconds))
    assert done.stdout.count('"busy"') == (len(UIDS) if heads == "--all-heads" else 1)
    assert time.monotonic() == pytest.approx(seconds)  # The virtual clock: the sum of the sleeps.


def test_by_default_each_head_has_an_hour_whatever_the_request_timeout(tmp_path: Path) -> None:
    with scripted(tmp_path, busy_agent()) as agent:
        ctl(agent.socket, "database", "clean", "--yes", "--all-heads", "--timeout", "30")
    assert time.monotonic() == pytest.approx(3600 * len(UIDS))


def test_a_prune_with_a_lock_timeout_is_not_queued(tmp_path: Path) -> None:
    image = ImageUsage(
        uid="i", name="i", source="agent", revision=1, filename=None, size=None, modified=None, frozen=False, used_by=[]
    )
    answers: Answers = {
        "POST /images/prune?dry_run=1": ok(PruneResult([image], 0, [], 0, 0, None, 0, 0)),
        "POST /images/prune?nowait=1": BUSY,
    }
    with scripted(tmp_path, answers) as agent:
        ctl(agent.socket, "images", "prune", "--older-than", "0", "--yes", "--lock-timeout", "0")
    assert [route for route in agent.routes if route.startswith("POST")] == list(answers)


def test_the_work_of_the_command_does_not_count_as_waiting() -> None:
    budget = WaitBudget(5)
    CleanupWait(AgentEndpoint("/nonexistent"), budget).send(lambda _agent: time.sleep(60))
    assert budget.seconds == 5


@pytest.mark.parametrize(
    ("data", "said"),
    [
        (HOLDER, f"head {UIDS[1]} to prune images, which it began at 2026-11-24T03:00:00Z"),
        (None, "a backup runs"),
        ([], "a backup runs"),
        (HOLDER | {"since": 7}, "a backup runs"),
    ],
    ids=["holder", "no data", "a list", "malformed"],
)
def test_the_notice_names_the_other_work(tmp_path: Path, data: object, said: str) -> None:
    with scripted(tmp_path, busy_agent(refused(409, "a backup runs", "busy", data=data))) as agent:
        done = ctl(agent.socket, "files", "rm", "--yes", "--lock-timeout", "5")
    (notice,) = (line for line in done.stderr.splitlines() if NOTICE in line)
    assert said in notice
    assert "5 s" in notice
