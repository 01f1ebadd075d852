"""Completion in bash and zsh, with the values that the agent has."""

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
BASH = r"""source "$0"; COMP_LINE=$1 COMP_POINT=${#1}; _python_argcomplete cw-headctl
    printf '%s\n' "${COMPREPLY[@]}" """
"""Loads the script $0, and prints the completions of the line $1."""
ZSH = r"""zmodload zsh/zpty; zpty shell zsh -f -i
    zpty -w shell "autoload compinit; compinit -u -D; source $0; PS1=rea''dy"
    zpty -r shell seen '*ready*'
    zpty -w shell "$1"$'\t'"> arguments; exit"
    zpty -r shell > /dev/null
    cat arguments"""
"""Types the line $1, Tab and Enter at an interactive zsh. That shell quotes a word only when it inserts it."""


def run_shell(shell: str, program: str, socket: Path, line: str) -> list[str]:
    """Return the lines that the program prints. Outside of a completion, `cw-headctl` prints its last argument."""
    script = socket.with_name("completion")
    command = f'if [[ $_ARGCOMPLETE ]]; then {sys.executable} -m agent.ctl; else printf "%s\\n" "${{@: -1}}"; fi'
    script.write_text(f"cw-headctl() {{ {command}; }}\n{argcomplete.shellcode(['cw-headctl'])}")
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "TERM": "dumb"}
    argv = [shell, "-c", program, str(script), f"cw-headctl --socket {socket} {line}"]
    return subprocess.check_output(argv, cwd=socket.parent, env=environment, text=True, timeout=30).splitlines()


def complete(socket: Path, line: str) -> set[str]:
    """Return the words that bash offers after `cw-headctl LINE`."""
    return {word.strip() for word in run_shell("bash", BASH, socket, line) if word}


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


def test_bash_quotes_names_and_never_runs_them(agent: Script) -> None:
    assert complete(agent.socket, "files restore ") == {r"a\ b.iso", "boot.img", r"\$\(touch\ pwned\).iso"}
    assert not agent.socket.with_name("pwned").exists()


@pytest.mark.programs("zsh")
@pytest.mark.parametrize(("typed", "name"), [("a", "a b.iso"), ("b", "boot.img"), (r"\$", HOSTILE)])
def test_zsh_quotes_names_and_never_runs_them(agent: Script, typed: str, name: str) -> None:
    assert run_shell("zsh", ZSH, agent.socket, f"files restore {typed}") == [name]
    assert not agent.socket.with_name("pwned").exists()
