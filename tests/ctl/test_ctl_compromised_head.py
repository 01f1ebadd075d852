"""cw-headctl heads evict HEAD --compromised."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from agent.ctl.result import ExitStatus
from tests.support.ctl.running import ctl, head, heads_answer, no_sole_files
from tests.support.ctl.scripted_agent import Answers, ok, scripted
from tests.support.ctl.terminal import at_terminal

pytestmark = pytest.mark.root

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
