"""cw-headctl token, join, leave and database recover against a scripted agent."""

import base64
import json
import subprocess
from pathlib import Path

import pytest

from agent.cluster.wire import JoinResult, LeaveResult, RecoveryPlan, RecoveryResult, Step
from agent.ctl.display.errors import ExitStatus
from agent.records.wire import Backup
from agent.tokens.wire import Token
from tests.support.ctl.running import ONE, THREE_HEADS, TWO, ctl, head, heads_answer, no_sole_files
from tests.support.ctl.scripted_agent import Answers, in_turn, ok, refused, restarting, scripted
from tests.support.ctl.terminal import at_terminal
from tests.support.ctl.virtual_time import virtual_time

__all__ = ["virtual_time"]

pytestmark = pytest.mark.uid0

ALONE = {ONE: head(ONE, "rack-a")}
CA = f"-----BEGIN CERTIFICATE-----\n{base64.b64encode(b'ca').decode()}\n-----END CERTIFICATE-----\n"
JOINED = ok(JoinResult("c", ONE, TWO, already=False, steps=[]))


def token_answers(store: str = "etcd") -> Answers:
    return {
        "GET /head/peerurl": restarting(store, ca_pem=CA),
        "GET /head/self": ok(ALONE),
        "GET /heads": heads_answer(ALONE),
        "POST /database/migrate": ok({}),
        "POST /head/token": ok(Token("a.b.c", "2026-11-24T00:00:00.000Z", ["HeadsJoin"], "join")),
    }


def test_a_token_is_printed_alone(tmp_path: Path) -> None:
    with scripted(tmp_path, token_answers()) as agent:
        done = ctl(agent.socket, "token", "--lifespan", "7d", "--permissions", "HeadsRead,HeadsWrite")
        incomplete = ctl(agent.socket, "token", "--lifespan", "7d")
    assert done.stdout == "a.b.c\n"
    assert agent.requests[0].body == {"lifespan": "7d", "permissions": ["HeadsRead", "HeadsWrite"], "subject": "root"}
    assert incomplete.returncode == ExitStatus.USAGE


def test_the_join_command_quotes_url_and_token(tmp_path: Path) -> None:
    odd = "$(true);`id`|cat"
    answers: Answers = {
        **token_answers(),
        "GET /head/self": ok({ONE: head(ONE, "rack-a", url=f"https://{odd}")}),
        "POST /head/token": ok(Token(odd, "-", ["HeadsJoin"], "join")),
    }
    with scripted(tmp_path, answers) as agent:
        command = ctl(agent.socket, "token", "--join").stdout
    script = f'cw-headctl() {{ cat; printf "%s\\n" "$@"; }}; {command}'
    found = subprocess.check_output(["bash", "-c", script], text=True).splitlines()
    assert found[:4] == [odd, "join", f"https://{odd}", "--ca-sha256"]
    assert found[5:] == ["--token-file", "-"]


def test_the_first_join_command_forms_a_cluster(tmp_path: Path) -> None:
    with scripted(tmp_path, token_answers("sqlite")) as agent:
        with at_terminal(agent.socket, "token", "--join") as session:
            session.expect("Continue? [y/N] ")
            session.type("n\n")
            assert session.wait() == ExitStatus.FAILED
        assert "POST /database/migrate" not in agent.routes
        done = ctl(agent.socket, "token", "--join")
    assert "POST /database/migrate" in agent.routes
    assert done.stdout.startswith("echo a.b.c | cw-headctl join https://rack-a.site:52390 ")


def test_without_quorum_there_is_no_join_command(tmp_path: Path) -> None:
    with scripted(tmp_path, {**token_answers(), "GET /head/self": ok(ALONE, stale=12)}) as agent:
        done = ctl(agent.socket, "token", "--join")
    assert (done.returncode, done.stdout) == (ExitStatus.FAILED, "")
    assert "no head can join" in done.stderr


def test_a_join_completes_the_url_and_reads_the_token(tmp_path: Path) -> None:
    answers: Answers = {**token_answers(), "POST /head/join": JOINED}
    with scripted(tmp_path, answers) as agent:
        words = ("--json", "join", "head1", "--ca-sha256", "AB", "--token-file", "-")
        done = ctl(agent.socket, *words, stdin="a.b.c\n")
    (body,) = (request.body for request in agent.requests if request.route == "POST /head/join")
    url = "https://head1:52390"
    assert body == {"url": url, "token": "a.b.c", "ca_sha256": "AB"}
    assert json.loads(done.stdout)["cluster"] == "c"


def test_a_refused_join_gives_the_reason_once(tmp_path: Path) -> None:
    reason = "cannot join: the clocks are apart"
    with scripted(tmp_path, {**token_answers(), "POST /head/join": refused(409, reason, "unreachable")}) as agent:
        done = ctl(agent.socket, "join", "head1", "--token", "t", "--ca-sha256", "AB")
    assert done.returncode == ExitStatus.FAILED
    assert done.stderr.splitlines()[1:] == [f"cw-headctl: {reason}"]


def test_a_head_leaves_although_its_database_is_lost(tmp_path: Path) -> None:
    left = LeaveResult(ONE, "c", (TWO,), [Step("leave etcd", "done")])
    heads = iter([refused(503, "the database is away"), heads_answer(ALONE)])
    answers: Answers = {
        "GET /heads": lambda _request: next(heads),
        "GET /head/peerurl": restarting(),
        "GET /head/self/sole-files": no_sole_files(left.left),
        "POST /database/leave": ok(left),
    }
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "leave", "--yes")
    assert done.stdout.splitlines() == ["leave etcd: done", f"Head {ONE} has left 1 other head, and continues alone."]


def test_another_head_that_has_left_is_not_awaited(tmp_path: Path) -> None:
    left = LeaveResult(TWO, "c", (ONE,), [])
    answers: Answers = {
        "GET /heads": heads_answer(THREE_HEADS),
        "GET /head/peerurl": ok({"run": "1"}),
        "GET /head/self/sole-files": no_sole_files(left.left),
        "POST /database/leave": ok(left),
    }
    with scripted(tmp_path, answers) as agent:
        assert ctl(agent.socket, "leave", "--head", TWO, "--yes").returncode == 0
    assert agent.routes[-1] == "POST /database/leave"


def test_a_recovery_needs_a_lost_quorum(tmp_path: Path) -> None:
    stale = ok(THREE_HEADS, stale=12)
    heads = iter([stale, stale, heads_answer(ALONE)])
    backup = Backup("b.db", 1, "2026-11-24T00:00:00.000Z", "/backups/b.db")
    answers: Answers = {
        "GET /head/peerurl": restarting(),
        "GET /heads": lambda _request: next(heads),
        "GET /database/recover": ok(
            RecoveryPlan("copy", "it has no member", images=0, bootconfigs=0, repos=0, copy_age=7200.0)
        ),
        "POST /database/recover": ok(
            RecoveryResult("copy", "it has no member", records=1, others=[TWO], backup=backup)
        ),
    }
    with scripted(tmp_path, answers) as agent:
        refusal = ctl(agent.socket, "database", "recover")
        done = ctl(agent.socket, "database", "recover", "--yes")
    assert refusal.returncode == ExitStatus.USAGE
    assert "First make sure that the other heads are off" in refusal.stderr
    assert "has 0 images, 0 boot configurations and 0 repositories, and is 7200 s old" in refusal.stderr
    assert (done.returncode, agent.routes.count("POST /database/recover")) == (0, 1)
    assert f"Left behind: {TWO}" in done.stdout


def test_a_recovery_says_which_records_it_takes_before_it_asks(tmp_path: Path) -> None:
    answers: Answers = {
        "GET /head/peerurl": restarting(),
        "GET /heads": ok(THREE_HEADS, stale=12),
        "GET /database/recover": ok(
            RecoveryPlan("member", "it is newer", images=7, bootconfigs=0, repos=0, copy_age=12.0)
        ),
    }
    with scripted(tmp_path, answers) as agent:
        refusal = ctl(agent.socket, "database", "recover")
    assert "come from this head's etcd member: it is newer.\nThe etcd member has 7 images" in refusal.stderr


@pytest.mark.parametrize("store", ["sqlite", "etcd"])
def test_a_recovery_that_would_be_refused_asks_nobody(tmp_path: Path, store: str) -> None:
    with scripted(tmp_path, token_answers(store)) as agent:
        done = ctl(agent.socket, "database", "recover")
    assert done.returncode == ExitStatus.FAILED
    assert done.stderr.startswith("cw-headctl: cannot recover: ")


@pytest.mark.parametrize("command", ["leave", "database recover"])
def test_the_command_ends_only_when_the_new_agent_can_write(tmp_path: Path, command: str) -> None:
    stale = ok(THREE_HEADS, stale=12)
    backup = Backup("b.db", 1, "2026-11-24T00:00:00.000Z", "/backups/b.db")
    answers: Answers = {
        "GET /head/peerurl": in_turn(*(ok({"store": "etcd", "run": run}) for run in ("old", "old", "new"))),
        "GET /heads": in_turn(stale, stale, heads_answer(ALONE)),
        "GET /head/self/sole-files": no_sole_files(ONE),
        "GET /database/recover": ok(RecoveryPlan("copy", "", images=0, bootconfigs=0, repos=0, copy_age=1.0)),
        "POST /database/recover": ok(RecoveryResult("copy", "", records=1, others=[TWO], backup=backup)),
        "POST /database/leave": ok(LeaveResult(ONE, "c", (TWO,), [])),
    }
    with scripted(tmp_path, answers) as agent:
        assert ctl(agent.socket, *command.split(), "--yes").returncode == ExitStatus.OK
    looks = agent.routes[agent.routes.index(f"POST /database/{command.split()[-1]}") + 1 :]
    assert looks == ["GET /head/peerurl", *["GET /head/peerurl", "GET /heads"] * 2]


def test_a_head_with_its_own_database_is_not_recovered_while_that_fails(tmp_path: Path) -> None:
    with scripted(
        tmp_path, {"GET /head/peerurl": restarting("sqlite"), "GET /heads": refused(503, "corrupt")}
    ) as agent:
        done = ctl(agent.socket, "database", "recover", "--yes")
    assert (done.returncode, "has its own database" in done.stderr) == (ExitStatus.FAILED, True)


def test_a_join_names_its_backup_even_if_the_wait_for_the_restart_fails(tmp_path: Path) -> None:
    joined = JoinResult("c", ONE, TWO, already=False, steps=[], backup=Backup("b.db", 1, "then", "/b.db"))
    answers: Answers = {**token_answers(), "POST /head/join": ok(joined), "GET /heads": refused(403, "no")}
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "join", "head1", "--ca-sha256", "AB", "--token", "a.b.c")
    assert (done.returncode, done.stderr.count("in the backup b.db")) == (ExitStatus.DENIED, 1)
