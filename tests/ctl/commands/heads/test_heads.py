"""cw-headctl heads against a scripted agent."""

from pathlib import Path

import pytest

from agent.ctl.display.errors import ExitStatus
from agent.heads.wire import KeptHead
from tests.support.ctl.running import (
    CLUSTER_VIEW,
    ONE,
    THREE,
    THREE_HEADS,
    TWO,
    ctl,
    down_head,
    evicted,
    head,
    heads_answer,
    no_sole_files,
)
from tests.support.ctl.scripted_agent import Answers, ok, restarting, scripted
from tests.support.keys.pki import authority

KEPT = [KeptHead(TWO, "it is suspect")]


def test_the_worst_state_comes_first(tmp_path: Path) -> None:
    heads = {
        ONE: head(ONE, "a", heard_by={TWO: 0.25, THREE: 61.0}),
        TWO: head(TWO, "b", state="suspect"),
        THREE: head(THREE, "c", state="down", heard_by={ONE: 9.0}),
    }
    with scripted(tmp_path, {"GET /heads": heads_answer(heads, standing="minority")}) as agent:
        done = ctl(agent.socket, "heads")
    lines = done.stdout.splitlines()
    assert done.returncode == ExitStatus.DEGRADED
    assert [line.split()[1] for line in lines[1:4]] == ["down", "suspect", "up"]
    assert ("not for 9.0 s" in lines[1], "1 of 2, 0.2 s ago" in lines[3]) == (True, True)
    assert "This head itself may be cut off" in lines[4]


def test_a_removed_head_says_how_to_join_again(tmp_path: Path) -> None:
    answer = heads_answer({ONE: head(ONE, "a")}, standing="minority", problem="this head was removed: join again")
    with scripted(tmp_path, {"GET /heads": answer}) as agent:
        done = ctl(agent.socket, "heads", "ls")
    assert done.returncode == ExitStatus.DEGRADED
    assert done.stdout.splitlines()[2:] == ["This head was removed: join again"]


def test_words_of_a_newer_agent_are_shown(tmp_path: Path) -> None:
    heads = {ONE: head(ONE, "a"), TWO: head(TWO, "b", state="draining", rack=4)}
    with scripted(tmp_path, {"GET /heads": heads_answer(heads, standing="tied")}) as agent:
        done = ctl(agent.socket, "heads")
    assert (done.returncode, done.stdout.splitlines()[1].split()[1]) == (ExitStatus.DEGRADED, "draining")


def test_without_quorum_the_age_of_the_list_is_shown(tmp_path: Path) -> None:
    with scripted(tmp_path, {"GET /heads": ok(THREE_HEADS, stale=7, meta=heads_answer({})[1]["meta"])}) as agent:
        done = ctl(agent.socket, "heads")
    assert done.returncode == ExitStatus.DEGRADED
    assert "Its records are 7 s old" in done.stderr


@pytest.mark.parametrize(
    ("down", "unknown", "stale", "status", "text"),
    [
        ([], [], {}, ExitStatus.OK, "No head is down."),
        ([], [TWO], {}, ExitStatus.DEGRADED, f"Unknown: {TWO}."),
        ([THREE], [], {}, ExitStatus.DEGRADED, "`cw-headctl heads evict --down`"),
        ([THREE], [], {"stale": 7}, ExitStatus.DEGRADED, "no head can be removed"),
    ],
)
def test_heads_that_are_down_are_listed(
    tmp_path: Path, down: list[str], unknown: list[str], stale: dict[str, int], status: int, text: str
) -> None:
    data = [down_head(uid, "x") for uid in down]
    with scripted(tmp_path, {"GET /heads/down": ok(data, meta=CLUSTER_VIEW | {"unknown": unknown}, **stale)}) as agent:
        done = ctl(agent.socket, "heads", "down")
    assert done.returncode == status
    assert text in done.stdout


@pytest.mark.parametrize(
    ("words", "route", "status"),
    [
        ([THREE], f"DELETE /head/{THREE}", ExitStatus.OK),
        (["rack-c"], f"DELETE /head/{THREE}", ExitStatus.OK),
        (["--down"], "POST /heads/evict", ExitStatus.DEGRADED),
        (["--down", "--dry-run"], "DELETE /heads/down?dry_run=1", ExitStatus.OK),
    ],
)
def test_heads_are_removed_after_a_confirmation(tmp_path: Path, words: list[str], route: str, status: int) -> None:
    down = {THREE: head(THREE, "rack-c", state="down")}
    answers: Answers = {
        "GET /heads": heads_answer(THREE_HEADS),
        f"GET /head/{THREE}": ok(down),
        f"GET /head/{THREE}/sole-files": no_sole_files(THREE),
        f"DELETE /head/{THREE}": ok(THREE),
        "DELETE /heads/down?dry_run=1": evicted([down_head(THREE, "rack-c")], KEPT),
        "POST /heads/evict": evicted([down_head(THREE, "rack-c")], KEPT),
        "GET /head/peerurl": restarting(),
    }
    with scripted(tmp_path, answers) as agent:
        if "--dry-run" not in words:
            assert ctl(agent.socket, "heads", "evict", *words).returncode == ExitStatus.USAGE
            assert route not in agent.routes
        done = ctl(agent.socket, "heads", "evict", *words, "--yes")
    assert (done.returncode, agent.routes[-1]) == (status, route)
    assert THREE in done.stdout
    assert ("it is suspect" in done.stdout) == ("--down" in words)


def test_a_ca_with_the_name_of_another_heads_ca_is_not_printed(tmp_path: Path) -> None:
    """OpenSSL tries only one CA of a name, so the imitation could hide the right one from a client."""
    one, two, imitation = (authority(f"clusterware head {uid}").pem for uid in (ONE, TWO, TWO))
    cas = {ONE: one + imitation, TWO: two, THREE: None}
    heads = {uid: head(uid, "a", ca_pem=ca_pem) for uid, ca_pem in cas.items()}
    with scripted(tmp_path, {"GET /heads": heads_answer(heads)}) as agent:
        assert ctl(agent.socket, "ca").stdout == "".join(sorted((one, two)))
