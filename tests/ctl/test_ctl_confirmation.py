"""Commands that remove or replace something: they show how much, and ask."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from agent.cluster.wire import LeaveResult
from agent.ctl.result import ExitStatus
from agent.database.wire import CleanAction, CleanPlan, CleanResult, ObjectChange, RestorePlan, RestoreResult
from agent.records.wire import Backup
from tests.support.ctl.running import ONE, THREE_HEADS, ctl, files, head, heads_answer, no_sole_files, trash
from tests.support.ctl.scripted_agent import Answers, ok, restarting, scripted
from tests.support.ctl.terminal import at_terminal

pytestmark = pytest.mark.root

FILE = {"filename": "x.iso", "kind": "ISO 9660", "size": 3 * 2**20, "modified": "-", "reason": "unreferenced"}
TRASHED = {"filename": "x.iso", "slot": "00", "size": 2048, "removed": "-"}
ACTION = CleanAction("remove", "token", ONE, "the token has expired", 512)
PLAN = CleanPlan("d1", [ACTION], [], {})
BACKUP = Backup("b.db", 2048, "2026-11-24T00:00:00.000Z", "/backups/b.db")
RESTORED = RestoreResult("b.db", "a.db", ["new.img"], 1, "-", everything=False)
RESTORE_PLAN = RestorePlan("b.db", [ObjectChange("remove", "image", ONE, "new")], 2)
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
    "DELETE /database/backups/b.db": ok(BACKUP),
    f"GET /head/{ONE}": ok({ONE: head(ONE, "rack-a", state="down")}),
    f"GET /head/{ONE}/sole-files": no_sole_files(ONE),
    "GET /head/self/sole-files": no_sole_files(ONE),
    f"DELETE /head/{ONE}": ok(ONE),
    "GET /heads": heads_answer(THREE_HEADS),
    "POST /database/leave": ok(LeaveResult(ONE, "c", (), [])),
    "GET /head/peerurl": restarting(),
}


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
        (f"heads evict {ONE}", "1 head leaves the cluster permanently", f"DELETE /head/{ONE}"),
        ("leave", "leaves its cluster of 3", "POST /database/leave"),
    ],
)
def test_off_a_terminal_a_change_needs_yes(tmp_path: Path, command: str, plan: str, route: str) -> None:
    (tmp_path / "saved.json").write_text('{"records": []}')
    words = command.replace("FILE", str(tmp_path / "saved.json")).split()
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
