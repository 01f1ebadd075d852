"""cw-headctl heads evict HEAD --compromised."""

import json
from pathlib import Path

import pytest

from agent.ctl.display.errors import ExitStatus
from tests.support.ctl.running import Done, ctl, head, heads_answer, no_sole_files
from tests.support.ctl.scripted_agent import Answers, ok, refused, scripted
from tests.support.ctl.terminal import at_terminal

pytestmark = [pytest.mark.uid0, pytest.mark.scripts]

ME, BAD, OLD, NEW, REKEYED = (digit * 32 for digit in "12345")
TOKEN = {"subject": "x", "expires": "2030-01-01T00:00:00.000Z"}


def answers() -> Answers:
    """A cluster of five, in which one head joined after the one that is evicted."""
    months = {ME: "01", OLD: "02", NEW: "04", REKEYED: "02"}
    heads = {uid: head(uid, f"rack-{uid[0]}", joined=f"2026-{month}-01T00:00:00.000Z") for uid, month in months.items()}
    tokens = {
        "by-it": {**TOKEN, "permissions": ["HeadsRead"], "issuer": BAD},
        "of-another": {**TOKEN, "permissions": ["HeadsRead"], "issuer": ME},
        "join": {**TOKEN, "permissions": ["HeadsJoin"], "issuer": ME},
        "used": {**TOKEN, "permissions": ["HeadsJoin"], "issuer": ME, "head": OLD},
        "revoked": {**TOKEN, "permissions": ["HeadsJoin"], "issuer": BAD, "revoked": True},
    }
    return {
        f"GET /head/{BAD}": ok({BAD: head(BAD, "rack-2", joined="2026-03-01T00:00:00.000Z")}),
        f"GET /head/{BAD}/sole-files": no_sole_files(BAD),
        f"DELETE /head/{BAD}": ok(BAD),
        "GET /tokens": ok(tokens),
        "DELETE /token/by-it": ok(tokens["by-it"]),
        "DELETE /token/join": ok(tokens["join"]),
        "GET /heads": heads_answer(heads),
    }


@pytest.fixture
def ini(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The configuration of a head whose journal says that one head got other keys."""
    journalctl = tmp_path / "journalctl"
    journalctl.write_text(f"#!/bin/sh\necho \"$*\" > {tmp_path}/asked\necho '{json.dumps({'HEAD_UID': REKEYED})}'\n")
    journalctl.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    path = tmp_path / "ini"
    path.write_text(f"[head]\nuid = {ME}\n[files]\nplatform_url = https://platform/api/v1\n")
    return path


def evictions(text: str) -> list[str]:
    """The heads for which a command to evict them is printed."""
    return [uid for uid in (ME, OLD, NEW, REKEYED) if f"cw-headctl heads evict {uid} --compromised" in text]


def test_tokens_are_revoked_and_suspicious_heads_are_named(tmp_path: Path, ini: Path) -> None:
    """Off a terminal nobody can confirm a head, and --yes does not do it either."""
    with scripted(tmp_path, answers()) as agent:
        done = ctl(agent.socket, "heads", "evict", BAD, "--compromised", "--yes", "--config", str(ini))
    assert done.returncode == ExitStatus.DEGRADED
    assert [route for route in agent.routes if route.startswith("DELETE")] == [
        f"DELETE /head/{BAD}",
        "DELETE /token/by-it",
        "DELETE /token/join",
    ]
    assert "--since=2026-03-01 00:00:00 UTC" in (tmp_path / "asked").read_text()
    assert evictions(done.stdout) == [NEW, REKEYED]
    assert "Revoked 3 tokens" in done.stderr, "the removal itself has revoked one"
    assert "platform.token" in done.stdout


def test_root_confirms_each_suspicious_head(tmp_path: Path, ini: Path) -> None:
    words = ("heads", "evict", BAD, "--compromised", "--config", str(ini))
    with scripted(tmp_path, answers()) as agent, at_terminal(agent.socket, *words) as session:
        session.expect("Continue?")
        session.type("y\n")
        session.expect(f"Head {NEW}")
        session.expect("Did you")
        session.type("y\n")
        session.expect(f"Head {REKEYED}")
        session.type("\n")
        assert session.wait() == ExitStatus.DEGRADED
    assert evictions(session.output) == [REKEYED]


@pytest.mark.parametrize("words", [("--down",), ("--head", OLD, BAD)])
def test_it_needs_one_head_and_runs_on_a_trusted_one(tmp_path: Path, words: tuple[str, ...]) -> None:
    with scripted(tmp_path, answers()) as agent:
        assert ctl(agent.socket, "heads", "evict", "--compromised", *words).returncode == ExitStatus.USAGE
    assert agent.routes == []


def evict(directory: Path, ini: Path, script: Answers, *options: str) -> tuple[Done, list[str]]:
    """Run the command at a terminal whose operator agrees to everything. Return also the requests that delete."""
    words = ("heads", "evict", BAD, "--compromised", "--config", str(ini), *options)
    with scripted(directory, {**answers(), **script}) as agent:
        done = ctl(agent.socket, *words, operator=lambda: "y")
    return done, [route for route in agent.routes if route.startswith("DELETE")]


def test_yes_confirms_no_suspicious_head_at_a_terminal(tmp_path: Path, ini: Path) -> None:
    done, _ = evict(tmp_path, ini, {}, "--yes")
    assert (done.returncode, evictions(done.stdout)) == (ExitStatus.DEGRADED, [NEW, REKEYED])


def test_a_refused_removal_ends_the_command(tmp_path: Path, ini: Path) -> None:
    done, deleted = evict(tmp_path, ini, {f"DELETE /head/{BAD}": refused(503, "no quorum")})
    assert (done.returncode, deleted) == (ExitStatus.FAILED, [f"DELETE /head/{BAD}"])
    assert "No token is revoked yet" in done.stderr


def test_the_tokens_of_a_head_that_is_gone_are_still_revoked(tmp_path: Path, ini: Path) -> None:
    gone = refused(404, "there is no such head", "not-found")
    done, deleted = evict(tmp_path, ini, {f"GET /head/{BAD}": gone, f"DELETE /head/{BAD}": gone}, "--yes")
    assert deleted[1:] == ["DELETE /token/by-it", "DELETE /token/join"]
    assert evictions(done.stdout) == [OLD, NEW, REKEYED], "nobody knows when it joined"


def test_a_token_that_stays_valid_is_named_and_the_others_are_revoked(tmp_path: Path, ini: Path) -> None:
    done, deleted = evict(tmp_path, ini, {"DELETE /token/by-it": refused(503, "no quorum")})
    assert (done.returncode, deleted[-1]) == (ExitStatus.DEGRADED, "DELETE /token/join")
    assert "Not revoked: token by-it" in done.stdout


def test_without_the_journal_every_other_head_is_suspicious(tmp_path: Path, ini: Path) -> None:
    (tmp_path / "journalctl").write_text("#!/bin/sh\nexit 1\n")
    done, _ = evict(tmp_path, ini, {}, "--yes")
    assert evictions(done.stdout) == [OLD, NEW, REKEYED]


def test_a_witness_and_a_head_without_a_date_are_suspicious_too(tmp_path: Path, ini: Path) -> None:
    witnesses = {NEW: head(NEW, "witness", joined="2026-04-01T00:00:00.000Z")}
    heads = heads_answer({ME: head(ME, "me"), OLD: head(OLD, "undated")}, witnesses=witnesses)
    done, _ = evict(tmp_path, ini, {"GET /heads": heads}, "--yes")
    assert evictions(done.stdout) == [OLD, NEW]


def test_a_head_that_cannot_be_looked_up_does_not_count_as_gone(tmp_path: Path, ini: Path) -> None:
    done, deleted = evict(tmp_path, ini, {f"GET /head/{BAD}": refused(503, "the database is damaged")}, "--yes")
    assert (done.returncode, deleted) == (ExitStatus.FAILED, [])
