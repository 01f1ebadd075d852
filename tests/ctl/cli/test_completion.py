"""Completion in bash and zsh, with the values that the agent has."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import argcomplete
import pytest

from tests.support.ctl.running import ONE, ROOT, THREE, THREE_HEADS, TWO, heads_answer, service
from tests.support.ctl.scripted_agent import Answers, Script, ok, scripted

pytestmark = pytest.mark.release

HOSTILE = "$(touch pwned).iso"
ANSWERS: Answers = {
    "GET /heads": heads_answer(THREE_HEADS),
    "GET /head/services": ok([service("chronyd"), service("clusterware-dns")]),
    "GET /head/files/trash": ok([{"filename": name} for name in ("a b.iso", "boot.img", HOSTILE)]),
    "GET /database/backups": ok([{"name": "20261124T000000.000000Z.db"}]),
}
SHELLS = {
    "bash": r"""source "$0"; COMP_LINE=$1 COMP_POINT=${#1}; _python_argcomplete cw-headctl
        printf '%s\n' "${COMPREPLY[@]}" """,
    "zsh": r"""_describe() { [[ $1 != -V ]] || shift; print -rl -- "${(@)${(@P)2}%%:*}" }
        compdef() {}; source "$0"
        BUFFER=$1 CURSOR=${#1} words=("${(@s: :)1}"); CURRENT=$#words PREFIX=$words[-1]; _python_argcomplete""",
}
"""Programs that load the script $0, and print the completions of the line $1."""


def complete(socket: Path, line: str, shell: str = "bash") -> set[str]:
    """Return the words that a shell offers after `cw-headctl LINE`."""
    script = socket.with_name("completion")
    script.write_text(f"cw-headctl() {{ {sys.executable} -m agent.ctl; }}\n{argcomplete.shellcode(['cw-headctl'])}")
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    argv = [shell, "-c", SHELLS[shell], str(script), f"cw-headctl --socket {socket} {line}"]
    output = subprocess.check_output(argv, cwd=socket.parent, env=environment, text=True, timeout=30)
    return {word.strip() for word in output.splitlines() if word}


@pytest.fixture
def agent(tmp_path: Path) -> Iterator[Script]:
    with scripted(tmp_path, ANSWERS) as script:
        yield script


@pytest.mark.rare
@pytest.mark.parametrize(
    ("words", "offered"),
    [
        ("serv", {"services"}),
        ("services re", {"restart", "reload", "resume"}),
        ("--json heads ", {"ls", "show", "down", "evict", "maintenance", "ok-to-stop"}),
        ("heads evict --d", {"--down", "--dry-run"}),
        ("images del", {"delete"}),
        ("images list --un", {"--unused"}),
        ("images ls --a", set()),
        ("services ls --a", {"--all-heads"}),
        ("help serv", {"services"}),
        ("help token ", {"make", "ls", "revoke"}),
        ("services ls --js", {"--json"}),
        ("services restart chronyd clu", {"clusterware-dns"}),
        ("heads evict rack", {"rack-a", "rack-b", "rack-c"}),
        ("services --head ", {ONE, TWO, THREE, "rack-a", "rack-b", "rack-c"}),
        ("services --head=rack-b", {"rack-b"}),
        ("logs --peer rack", {"rack-a", "rack-b", "rack-c"}),
        ("database remove-backup ", {"20261124T000000.000000Z.db"}),
        ("files accept-empty r", {"repos"}),
        ("token --lifespan ", set()),
        ("files restore --token-file ", set()),
    ],
)
def test_the_words_that_can_follow_are_offered(agent: Script, words: str, offered: set[str]) -> None:
    assert complete(agent.socket, words) == offered


@pytest.mark.parametrize("line", ["--head rack-b services stop ", "services stop --head rack-b "])
def test_values_come_from_the_given_head(agent: Script, line: str) -> None:
    complete(agent.socket, line)
    assert agent.requests[-1].head == TWO


def test_without_an_agent_only_values_are_missing(tmp_path: Path) -> None:
    assert complete(tmp_path / "none", "services start ") == set()
    assert complete(tmp_path / "none", "token ") == {"make", "ls", "revoke"}


@pytest.mark.parametrize("shell", SHELLS)
def test_shells_quote_names_and_never_run_them(agent: Script, shell: str) -> None:
    assert complete(agent.socket, "files restore ", shell) == {r"a\ b.iso", "boot.img", r"\$\(touch\ pwned\).iso"}
    assert not agent.socket.with_name("pwned").exists()
