"""A command on all heads: its one plan, and its merged result."""

import io
import json
import re
import threading
from pathlib import Path

import pytest

from agent.ctl.cli.merged_result import merge_results
from agent.ctl.display.blocks import Table
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.output import format_result
from agent.ctl.display.result import AnyResult, Result
from agent.database.wire import CleanAction, CleanPlan, CleanResult
from tests.support.ctl.running import ONE, THREE, THREE_HEADS, TWO, ctl, files, heads_answer
from tests.support.ctl.scripted_agent import Answers, Envelope, Request, Script, ok, refused, scripted
from tests.support.ctl.terminal import at_terminal

FINE = Result("x", lambda name: [Table(("name",), [(name,)]), "A line."], json=[1])
DEGRADED = Result([], list, json=[], exit_status=ExitStatus.DEGRADED)
GONE, DENIED = CliError("no", ExitStatus.UNREACHABLE), CliError("no", ExitStatus.DENIED)


def test_merged_rows_and_lines_name_their_head() -> None:
    merged = merge_results({ONE: FINE, TWO: GONE}, {ONE: "a", TWO: "b"})
    assert format_result(merged, io.StringIO()) == ["HEAD  NAME", "a     x", "a: A line."]
    assert merged.json == {
        ONE: {"ok": True, "data": [1], "changed": False},
        TWO: {"ok": False, "error": "no", "code": "unreachable", "exit_status": 4, "changed": False},
    }


@pytest.mark.parametrize(
    ("results", "status"),
    [
        ([FINE, FINE], ExitStatus.OK),
        ([FINE, DEGRADED], ExitStatus.DEGRADED),
        ([FINE, GONE], ExitStatus.DEGRADED),
        ([GONE, GONE], ExitStatus.UNREACHABLE),
        ([GONE, DENIED], ExitStatus.FAILED),
    ],
)
def test_a_partial_failure_is_degraded(results: list[AnyResult | CliError], status: ExitStatus) -> None:
    merged = merge_results(dict(zip("ab", results, strict=True)), {"a": "a", "b": "b"})
    assert merged.exit_status is status


def test_the_first_head_may_have_no_table() -> None:
    assert merge_results({ONE: DEGRADED, TWO: FINE}, {ONE: "a", TWO: "b"}).for_pipe()[0].columns == ("head", "name")


@pytest.mark.parametrize(
    ("first", "second", "lines"),
    [
        ("x", "x y", ["HEAD X Y", "a x -", "b x y"]),
        ("x y", "x", ["HEAD X Y", "a x y", "b x -"]),
        ("x y", "x z", ["HEAD X Y Z", "a x y -", "b x - z"]),
        ("x y z", "x z", ["HEAD X Z Y", "a x z y", "b x z -"]),
        ("head", "head", ["HEAD HEAD", "a head", "b head"]),
    ],
)
def test_columns_are_merged_by_name(first: str, second: str, lines: list[str]) -> None:
    def make_result(columns: str) -> AnyResult:
        return Result(columns.split(), lambda names: [Table(names, [names])], json=None)

    merged = merge_results({ONE: make_result(first), TWO: make_result(second)}, {ONE: "a", TWO: "b"})
    assert [" ".join(line.split()) for line in format_result(merged, io.StringIO())] == lines


def stored(name: str) -> dict[str, object]:
    return {"filename": name, "kind": "ISO 9660", "size": 2048, "modified": "-", "reason": "unreferenced"}


def with_unused(unused: dict[str | None, list[str]]) -> Answers:
    """Three heads with these unused files. None is this head."""

    def list_files(request: Request) -> Envelope:
        return files([stored(name) for name in unused[request.head]])

    return {
        "GET /heads": heads_answer(THREE_HEADS),
        "DELETE /head/files/unused?dry_run=1": list_files,
        "POST /head/files/remove": list_files,
    }


def changed_heads(agent: Script, route: str = "POST /head/files/remove") -> list[str | None]:
    return [request.head for request in agent.requests if request.route == route]


def test_a_head_does_nothing_that_the_plan_has_not_shown(tmp_path: Path) -> None:
    unused = {None: ["a.iso", "gone.iso"], TWO: ["b.iso"], THREE: []}
    with (
        scripted(tmp_path, with_unused(unused)) as agent,
        at_terminal(agent.socket, "--all-heads", "files", "rm") as session,
    ):
        session.expect("Continue?")
        unused.update({None: ["a.iso"], TWO: ["b.iso", "new.iso"], THREE: ["new.iso"]})
        session.type("y\n")
        assert session.wait() == ExitStatus.DEGRADED
    assert session.output.count("its plan has grown") == 2
    assert changed_heads(agent) == [None]


@pytest.mark.parametrize(("last", "status"), [(["c.iso"], ExitStatus.USAGE), ([], ExitStatus.DEGRADED)])
def test_without_a_terminal_only_the_heads_fail_that_need_consent(tmp_path: Path, last: list[str], status: int) -> None:
    with scripted(tmp_path, with_unused({None: ["a.iso"], TWO: ["b.iso"], THREE: last})) as agent:
        done = ctl(agent.socket, "--all-heads", "files", "rm", "--json")
    assert (done.returncode, changed_heads(agent)) == (status, [])
    assert json.loads(done.stdout)[TWO]["code"] == "usage"
    assert done.stderr.count("KIND") == 1


def test_a_file_that_was_written_again_is_not_in_the_plan(tmp_path: Path) -> None:
    file = stored("a.iso")
    answers: Answers = {"GET /heads": heads_answer(THREE_HEADS), "DELETE /head/files/unused?dry_run=1": files([file])}

    def write_and_agree() -> str:
        file["modified"] = "later"
        return "y"

    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "--all-heads", "files", "rm", operator=write_and_agree)
    assert (done.stderr.count("its plan has grown"), changed_heads(agent)) == (3, [])


def test_consent_does_not_cover_a_plan_that_was_shown_as_refused(tmp_path: Path) -> None:
    doubts = {TWO: {"refused": "all files would go"}}
    answers: Answers = {
        **with_unused({uid: ["a.iso"] for uid in (None, TWO, THREE)}),
        "DELETE /head/files/unused?dry_run=1": lambda one: files([stored("a.iso")], **doubts.get(one.head or ONE, {})),
    }

    def agree() -> str:
        doubts.clear()
        return "y"

    with scripted(tmp_path, answers) as agent:
        ctl(agent.socket, "--all-heads", "files", "rm", operator=agree)
    assert changed_heads(agent) == [None, THREE]


def test_a_dry_run_on_all_heads_asks_nothing(tmp_path: Path) -> None:
    with scripted(tmp_path, with_unused({None: ["a.iso"], TWO: [], THREE: []})) as agent:
        done = ctl(agent.socket, "--all-heads", "files", "rm", "--dry-run", operator=lambda: "y")
    assert (done.returncode, done.stderr, changed_heads(agent)) == (ExitStatus.OK, "", [])


def test_the_heads_make_their_plans_at_the_same_time(tmp_path: Path) -> None:
    all_asked = threading.Barrier(3, timeout=20)

    def plan(_request):
        all_asked.wait()
        return files([stored("a.iso")])

    answers = {"GET /heads": heads_answer(THREE_HEADS), "DELETE /head/files/unused?dry_run=1": plan}
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "--all-heads", "files", "rm", "--dry-run")
    assert (done.returncode, done.stdout.count("a.iso")) == (0, 3)


def test_a_head_that_had_no_plan_is_left_out(tmp_path: Path) -> None:
    listed = files([stored("a.iso")])
    answers: Answers = {
        "GET /heads": heads_answer(THREE_HEADS),
        "DELETE /head/files/unused?dry_run=1": lambda request: listed if request.head else refused(503, "it is busy"),
        "POST /head/files/remove": listed,
    }
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "--all-heads", "files", "rm", "--yes")
    assert (done.returncode, changed_heads(agent)) == (ExitStatus.DEGRADED, [TWO, THREE])


def test_a_clean_does_nothing_that_the_plan_has_not_shown(tmp_path: Path) -> None:
    actions = [CleanAction("remove", "token", ONE, "the token has expired")]
    answers: Answers = {
        "GET /heads": heads_answer(THREE_HEADS),
        "GET /database/clean": ok(CleanPlan("d1", actions, [], {})),
    }

    def agree_later() -> str:
        actions.append(CleanAction("remove", "token", TWO, "the token has expired"))
        return "y"

    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "--all-heads", "database", "clean", operator=agree_later)
    assert (done.stderr.count("its plan has grown"), changed_heads(agent, "POST /database/clean")) == (3, [])


def test_a_head_is_not_cleaned_of_what_the_head_before_it_has_removed(tmp_path: Path) -> None:
    actions = [CleanAction("remove", "token", ONE, "the token has expired")]
    answers: Answers = {
        "GET /heads": heads_answer(THREE_HEADS),
        "GET /database/clean": lambda _request: ok(CleanPlan("d1", actions, [], {})),
        "POST /database/clean": lambda _request: ok(CleanResult("d1", [], [], {}, [actions.pop()], [], None)),
    }
    with scripted(tmp_path, answers) as agent, at_terminal(agent.socket, "--all-heads", "database", "clean") as session:
        session.expect("Continue?")
        session.type("y\n")
        assert session.wait() == 0
    assert changed_heads(agent, "POST /database/clean") == [None]


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("words", ["heads", "--all-heads files rm --dry-run", "--all-heads files rm --yes"])
def test_a_terminal_sorts_the_heads_by_name_and_a_pipe_by_uid(tmp_path, words):
    names = dict(zip(sorted(THREE_HEADS), ["rack10", "rack1", "rack2"], strict=True))
    heads = {uid: THREE_HEADS[uid] | {"description": name} for uid, name in names.items()}
    answers = with_unused({None: ["a.iso"], TWO: ["b.iso"], THREE: ["c.iso"]}) | {"GET /heads": heads_answer(heads)}
    with scripted(tmp_path, answers) as agent:
        piped = ctl(agent.socket, *words.split()).stdout
        with at_terminal(agent.socket, *words.split()) as session:
            session.wait()
    assert list(dict.fromkeys(re.findall(r"rack\d+", session.output))) == ["rack1", "rack2", "rack10"]
    assert list(dict.fromkeys(re.findall(r"rack\d+", piped))) == ["rack10", "rack1", "rack2"]


@pytest.mark.parametrize(
    ("state", "words", "status"),
    [("maintenance", "files rm --yes", 0), ("down", "files rm --yes", 3), ("maintenance", "files unused", 3)],
)
def test_only_a_cleanup_skips_a_head_that_is_off_in_maintenance(tmp_path, state, words, status):
    def list_files(request):
        return refused(503, "it cannot be reached", "unreachable") if request.head == THREE else files([])

    answers = dict.fromkeys(("DELETE /head/files/unused?dry_run=1", "GET /head/files/unused"), list_files)
    answers["GET /heads"] = heads_answer(THREE_HEADS | {THREE: THREE_HEADS[THREE] | {"state": state}})
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "--all-heads", *words.split())
    assert (done.returncode, f"Skipped head {THREE}" in done.stderr) == (status, not status)
