"""Commands that remove or replace something: they show how much, and ask."""

import json
import os
from pathlib import Path

import pytest

from agent.cluster.wire import LeaveResult, RecoveryPlan
from agent.ctl.display.errors import ExitStatus
from agent.database.wire import (
    CleanAction,
    CleanPlan,
    CleanResult,
    LoadPlan,
    LoadResult,
    ObjectChange,
    RestorePlan,
    RestoreResult,
)
from agent.records.wire import Backup
from tests.support.ctl.running import ONE, THREE_HEADS, TWO, ctl, files, head, heads_answer, no_sole_files, trash
from tests.support.ctl.scripted_agent import Answers, Envelope, ok, refused, restarting, scripted
from tests.support.ctl.terminal import at_terminal

pytestmark = pytest.mark.uid0

FILE = {"filename": "x.iso", "kind": "ISO 9660", "size": 3 * 2**20, "modified": "-", "reason": "unreferenced"}
TRASHED = {"filename": "x.iso", "slot": "00", "size": 2048, "removed": "-"}
ACTION = CleanAction("remove", "token", ONE, "the token has expired", 512)
PLAN = CleanPlan("d1", [ACTION], [], {})
BACKUP = Backup("b.db", 2048, "2026-11-24T00:00:00.000Z", "/backups/b.db")
RESTORED = RestoreResult("b.db", "a.db", ["new.img"], 1, "-", everything=False)
RESTORE_PLAN = RestorePlan("b.db", [ObjectChange("remove", "image", ONE, "new")], 2)
LOAD_PLAN = LoadPlan("d2", [ObjectChange("change", "image", ONE, "new")], 0, 0, {}, [])
ANSWERS: Answers = {
    "DELETE /head/files/unused?dry_run=1": files([FILE]),
    "POST /head/files/remove": files([FILE]),
    "GET /head/files/trash": trash([TRASHED]),
    "POST /head/files/empty-trash": ok([TRASHED], kept=[]),
    "GET /database/clean": ok(PLAN),
    "POST /database/clean": ok(CleanResult("d1", [ACTION], [], {}, [ACTION], [], BACKUP)),
    "GET /database/backups": ok([BACKUP]),
    "POST /database/restore?dry_run=1": ok(RESTORE_PLAN),
    "PUT /database/restore/saved.json?dry_run=1": ok(RESTORE_PLAN),
    "POST /database/restore": ok(RESTORED),
    "PUT /database/restore/saved.json": ok(RESTORED),
    "POST /database/load?dry_run=1": ok(LOAD_PLAN),
    "POST /database/load": ok(LoadResult(LOAD_PLAN, 1)),
    "DELETE /database/backups/b.db": ok(BACKUP),
    f"GET /head/{ONE}": ok({ONE: head(ONE, "rack-a", state="down")}),
    f"GET /head/{ONE}/sole-files": no_sole_files(ONE),
    "GET /head/self/sole-files": no_sole_files(ONE),
    f"DELETE /head/{ONE}": ok(ONE),
    "GET /heads": heads_answer(THREE_HEADS),
    "POST /database/leave": ok(LeaveResult(ONE, "c", (), [])),
    "GET /head/peerurl": restarting(),
}


def split(command: str, directory: Path) -> list[str]:
    """The words of a command, with saved records for FILE."""
    saved = directory / "saved.json"
    saved.write_text('{"records": []}')
    return command.replace("FILE", str(saved)).split()


def changes(routes: list[str]) -> list[str]:
    return [route for route in routes if not route.startswith("GET") and "dry_run=1" not in route]


@pytest.mark.parametrize(
    ("command", "plan", "route"),
    [
        ("files rm", "1 file, 3.0 MiB would go to the trash", "POST /head/files/remove"),
        ("files empty-trash", "1 file, 2.0 KiB would be removed permanently", "POST /head/files/empty-trash"),
        ("database clean", "1 action, 512 B, in this order", "POST /database/clean"),
        ("database remove-backup b.db", "2.0 KiB, permanently", "DELETE /database/backups/b.db"),
        ("database restore b.db", "2.0 KiB, replaces all images", "POST /database/restore"),
        ("database restore /backups/b.db", "1 to remove, 2 the same", "POST /database/restore"),
        ("database restore FILE", "15 B, replaces all images", "PUT /database/restore/saved.json"),
        ("database load FILE", "0 to add, 1 to change", "POST /database/load"),
        (f"heads evict {ONE}", "1 head leaves the cluster permanently", f"DELETE /head/{ONE}"),
        ("leave", "leaves its cluster of 3", "POST /database/leave"),
    ],
)
def test_off_a_terminal_a_change_needs_yes(tmp_path: Path, command: str, plan: str, route: str) -> None:
    words = split(command, tmp_path)
    with scripted(tmp_path, ANSWERS) as agent:
        refusal = ctl(agent.socket, *words, stdin="y\n")
        assert refusal.returncode == ExitStatus.USAGE
        assert refusal.stdout == ""
        assert plan in refusal.stderr
        assert refusal.stderr.endswith("add --yes\n")
        assert route not in agent.routes
        done = ctl(agent.socket, *words, "--yes")
    assert done.returncode == 0, done.stderr
    assert agent.routes.count(route) == 1


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize(
    ("command", "answer", "status"),
    [
        ("files rm", "y", ExitStatus.OK),
        ("files rm", "", ExitStatus.FAILED),
        ("files empty-trash", "empty", ExitStatus.OK),
        ("files empty-trash", "y", ExitStatus.FAILED),
    ],
)
def test_at_a_terminal_a_change_needs_an_answer(tmp_path: Path, command: str, answer: str, status: int) -> None:
    with scripted(tmp_path, ANSWERS) as agent, at_terminal(agent.socket, *command.split()) as session:
        session.expect("Type empty to continue: " if "empty" in command else "Continue? [y/N] ")
        session.type(f"{answer}\n")
        assert session.wait() == status
    assert ("nothing was changed" in session.output) == (status != ExitStatus.OK)


@pytest.mark.parametrize("command", ["files rm", "files empty-trash", "database clean"])
def test_a_dry_run_only_shows_the_plan(tmp_path: Path, command: str) -> None:
    with scripted(tmp_path, ANSWERS) as agent:
        done = ctl(agent.socket, "--json", *command.split(), "--dry-run")
    assert (done.returncode, done.stderr, len(agent.requests)) == (0, "", 1)
    assert isinstance(json.loads(done.stdout), dict)


@pytest.mark.parametrize(
    ("command", "answers", "text"),
    [
        ("files rm", {"DELETE /head/files/unused?dry_run=1": files([])}, "Nothing to remove"),
        ("files empty-trash", {"GET /head/files/trash": trash([])}, "The trash is empty."),
        ("database clean", {"GET /database/clean": ok(CleanPlan("d1", [], [], {}))}, "the database is clean"),
    ],
)
def test_without_a_change_there_is_no_question(tmp_path: Path, command: str, answers: Answers, text: str) -> None:
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, *command.split())
    assert (done.returncode, len(agent.requests)) == (0, 1)
    assert text in done.stdout


def test_a_clean_performs_the_plan_that_was_shown(tmp_path: Path) -> None:
    with scripted(tmp_path, ANSWERS) as agent:
        ctl(agent.socket, "database", "clean", "--yes")
    assert agent.requests[-1].body == {"plan": "d1"}


def test_a_restore_names_the_files_of_the_former_database(tmp_path: Path) -> None:
    with scripted(tmp_path, ANSWERS) as agent:
        done = ctl(agent.socket, "database", "restore", "b.db", "--yes")
    assert "Only the former database refers to new.img. These files count as referenced until" in done.stdout


@pytest.mark.parametrize(
    ("command", "word"),
    [
        ("files empty-trash", "empty"),
        ("database restore b.db", "restore"),
        ("database load FILE", "load"),
        ("leave", "leave"),
    ],
)
def test_the_gravest_changes_need_their_word(tmp_path: Path, command: str, word: str) -> None:
    with scripted(tmp_path, ANSWERS) as agent:
        refusal = ctl(agent.socket, *split(command, tmp_path), operator=lambda: "yes")
        assert (refusal.returncode, changes(agent.routes)) == (ExitStatus.FAILED, [])
        done = ctl(agent.socket, *split(command, tmp_path), operator=lambda: word)
    assert (done.returncode, len(changes(agent.routes))) == (ExitStatus.OK, 1)


def test_a_recovery_needs_its_word(tmp_path: Path) -> None:
    answers: Answers = {
        "GET /head/peerurl": restarting(),
        "GET /heads": ok(THREE_HEADS, stale=12),
        "GET /database/recover": ok(
            RecoveryPlan("member", "it is newer", images=7, bootconfigs=0, repos=0, copy_age=12.0)
        ),
    }
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "database", "recover", operator=lambda: "yes")
    assert (done.returncode, changes(agent.routes)) == (ExitStatus.FAILED, [])
    assert "Type recover to continue" in done.stderr


@pytest.mark.parametrize(
    "command",
    [
        "files rm",
        "files empty-trash",
        "database clean",
        "database restore b.db",
        "database restore FILE",
        "database load FILE",
        f"heads evict {ONE}",
        "--all-heads files rm",
        "--all-heads files empty-trash",
    ],
)
def test_yes_does_not_turn_a_dry_run_into_a_change(tmp_path: Path, command: str) -> None:
    with scripted(tmp_path, ANSWERS) as agent:
        done = ctl(agent.socket, *split(command, tmp_path), "--dry-run", "--yes")
    assert (done.returncode, changes(agent.routes)) == (ExitStatus.OK, [])


@pytest.mark.parametrize(
    "command",
    [
        "database restore b.db",
        "database load FILE",
        "database recover",
        "database migrate",
        "files accept-empty repos",
        "token revoke x",
        "ca rotate",
        "join --abort",
        f"heads evict {ONE} --compromised",
    ],
)
def test_another_user_than_root_sends_no_request(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    with scripted(tmp_path, ANSWERS) as agent:
        done = ctl(agent.socket, *split(command, tmp_path), "--yes")
    assert (done.returncode, agent.routes) == (ExitStatus.DENIED, [])


@pytest.mark.parametrize("option", ["--all-heads", "--head=rack-b"])
@pytest.mark.parametrize(
    "command",
    [
        "images prune --older-than 30d",
        "database remove-backup b.db",
        "database restore b.db",
        "database load FILE",
        "database recover",
    ],
)
def test_a_command_for_this_head_runs_on_no_other(tmp_path: Path, command: str, option: str) -> None:
    with scripted(tmp_path, ANSWERS) as agent:
        done = ctl(agent.socket, option, *split(command, tmp_path), "--yes")
    assert (done.returncode, set(agent.routes) - {"GET /heads"}) == (ExitStatus.USAGE, set())


@pytest.mark.parametrize(("answer", "heads"), [("empty", 3), ("y", 0)])
def test_emptying_the_trash_of_all_heads_needs_the_word(tmp_path: Path, answer: str, heads: int) -> None:
    with scripted(tmp_path, ANSWERS) as agent:
        done = ctl(agent.socket, "--all-heads", "files", "empty-trash", operator=lambda: answer)
    assert done.stderr.count("Type empty to continue") == 1
    assert agent.routes.count("POST /head/files/empty-trash") == heads


def test_a_load_performs_the_plan_that_was_shown(tmp_path: Path) -> None:
    with scripted(tmp_path, ANSWERS) as agent:
        ctl(agent.socket, *split("database load FILE --yes", tmp_path))
    assert agent.requests[-1].body == {"saved": {"records": []}, "plan": "d2"}


@pytest.mark.parametrize("code", ["invalid", "unknown-parameter"])
def test_nothing_is_restored_without_a_plan(tmp_path: Path, code: str) -> None:
    with scripted(tmp_path, {**ANSWERS, "POST /database/restore?dry_run=1": refused(422, "no", code)}) as agent:
        done = ctl(agent.socket, "database", "restore", "b.db", "--yes")
    assert done.returncode != ExitStatus.OK
    assert not changes(agent.routes)


@pytest.mark.parametrize(
    ("command", "route"),
    [
        ("files rm", "POST /head/files/remove"),
        ("files empty-trash", "POST /head/files/empty-trash"),
        ("database remove-backup b.db", "DELETE /database/backups/b.db"),
    ],
)
def test_force_is_sent_only_if_it_was_given(tmp_path: Path, command: str, route: str) -> None:
    with scripted(tmp_path, ANSWERS) as agent:
        ctl(agent.socket, *command.split(), "--yes")
        ctl(agent.socket, *command.split(), "--yes", "--force")
    assert changes(agent.routes) == [route, f"{route}?force=1"]


@pytest.mark.parametrize(
    ("command", "status", "text"),
    [
        ("files rm --overrule", ExitStatus.USAGE, "--overrule needs the names"),
        ("database remove-backup /elsewhere/b.db", ExitStatus.FAILED, "there is no such backup"),
    ],
)
def test_a_removal_without_a_clear_target_is_refused(tmp_path: Path, command: str, status: int, text: str) -> None:
    with scripted(tmp_path, ANSWERS) as agent:
        done = ctl(agent.socket, *command.split(), "--yes")
    assert (done.returncode, changes(agent.routes)) == (status, [])
    assert text in done.stderr


@pytest.mark.parametrize(
    "heads",
    [refused(503, "the database is away"), heads_answer({ONE: head(ONE, "a")}, problem="this head was removed")],
    ids=["lost", "removed"],
)
def test_a_head_that_cannot_count_the_others_asks_before_it_leaves(tmp_path: Path, heads: Envelope) -> None:
    with scripted(tmp_path, {**ANSWERS, "GET /heads": heads}) as agent:
        done = ctl(agent.socket, "leave")
    assert (done.returncode, changes(agent.routes)) == (ExitStatus.USAGE, [])


def test_a_head_with_only_a_witness_asks_before_it_leaves(tmp_path: Path) -> None:
    heads = heads_answer({ONE: head(ONE, "a")}, witnesses={TWO: head(TWO, "witness")})
    with scripted(tmp_path, {**ANSWERS, "GET /heads": heads}) as agent:
        done = ctl(agent.socket, "leave")
    assert (done.returncode, changes(agent.routes)) == (ExitStatus.USAGE, [])


@pytest.mark.parametrize("kind", ["file", "link"])
def test_a_save_replaces_nothing_without_force(tmp_path: Path, kind: str) -> None:
    path = tmp_path / "saved.json"
    if kind == "file":
        path.write_text("mine")
    else:
        path.symlink_to(tmp_path / "nothing")
    with scripted(tmp_path, ANSWERS) as agent:
        done = ctl(agent.socket, "database", "save", str(path))
    assert (done.returncode, agent.routes) == (ExitStatus.USAGE, [])


def test_a_save_replaces_only_a_regular_file(tmp_path: Path) -> None:
    os.mkfifo(path := tmp_path / "pipe")
    with scripted(tmp_path, {"GET /database/records": ok({"records": []})}) as agent:
        done = ctl(agent.socket, "database", "save", str(path), "--force")
    assert (done.returncode, path.is_fifo()) == (ExitStatus.USAGE, True)
