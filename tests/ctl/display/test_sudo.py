"""What a terminal shows to somebody who came through sudo."""

import os
import subprocess

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.base.text.advice import Message, command, ctl, systemctl
from agent.ctl.display.blocks import Labelled, Table
from agent.ctl.display.sudo import add_sudo
from agent.ctl.display.terminal import Terminal
from tests.support.ctl.running import ctl as run_piped
from tests.support.ctl.terminal import at_terminal, on_screen
from tests.support.machine.store_files import put

SECRET = command("echo", "hunter2")
CHGRP = command("chgrp", "agent", "/srv/my images", root=True)
LINES = [
    (command("df", "-h"), "df -h"),
    (command("top", "-b").then(command("head"), "|"), "top -b | head"),
    (systemctl("restart", "chronyd"), "sudo systemctl restart chronyd"),
    (command("journalctl", "-k"), "sudo journalctl -k"),
    (command("systemctl", "status", "dbus"), "sudo systemctl status dbus"),
    (CHGRP.then(command("chmod", "g+ws", "a")), "sudo chgrp agent '/srv/my images' && sudo chmod g+ws a"),
    (command("cd", "/var", root=True).then(command("mv", "a", "b")), "sudo sh -c 'cd /var && mv a b'"),
    (command("gzip", "-dc", "a.gz").then(command("a"), ">"), "sudo sh -c 'gzip -dc a.gz > a'"),
    (SECRET.then(command("join", root=True), "|"), "echo hunter2 | sudo join"),
    (SECRET.then(command("/etc/token"), ">>"), "echo hunter2 | sudo tee -a /etc/token > /dev/null"),
    (command("sudo", "dnf", "install").then(command("pip")), "sudo dnf install && sudo pip"),
]


@pytest.mark.parametrize(("line", "shown"), LINES)
def test_each_command_that_needs_root_gets_sudo(line, shown):
    assert str(add_sudo(line)) == shown


@given(st.text(min_size=1).filter(lambda text: "\0" not in text))
def test_a_word_stays_one_word_inside_sh(word):
    line = command("cd", "/", root=True).then(command("printf", "%s", word))
    done = subprocess.run(["bash", "-c", f'sudo() {{ "$@"; }}; {add_sudo(line)}'], capture_output=True, check=True)
    assert done.stdout == os.fsencode(word)


def test_it_holds_in_a_sentence_in_a_cell_and_beside_the_name_of_a_head():
    advice = Message(t"run `{CHGRP}`")
    blocks = [advice, Labelled("", advice, may_cut=True), Table(["fix"], [[CHGRP]]), ctl("--head", "abc", "status")]
    lines = Terminal(200, 0, name_head=str.upper, uses_sudo=True).render(blocks)
    assert sum("sudo chgrp" in line for line in lines) == 3
    assert lines[-1].startswith("sudo ")
    assert lines[-1].endswith("cw-headctl --head ABC status")


def test_the_socket_of_another_agent_is_passed_on(monkeypatch):
    monkeypatch.setenv("CW_HEADCTL_SOCKET", "/tmp/dev/agent.sock")
    assert add_sudo(ctl("files", "rm")).words[:3] == ("sudo", "env", "CW_HEADCTL_SOCKET=/tmp/dev/agent.sock")
    assert "env" not in add_sudo(ctl("join", on="other")).words


@pytest.mark.uid0
def test_only_a_terminal_after_sudo_shows_it(tmp_path, monkeypatch):
    socket = tmp_path / "no-agent"
    assert "sudo" not in " ".join(on_screen(socket, "heads"))
    monkeypatch.setenv("SUDO_USER", "alice")
    assert on_screen(socket, "heads")[-1].split()[0] == "sudo"
    for options in ((), ("--json",)):
        piped = run_piped(socket, *options, "heads")
        assert "cw-headctl doctor" in piped.stderr
        assert "sudo " not in piped.stdout + piped.stderr


@pytest.mark.uid0
@pytest.mark.release
def test_it_holds_if_rich_does_not_load(tmp_path):
    put(tmp_path, "rich/__init__.py", "raise ImportError")
    environment = {"SUDO_USER": "alice", "PYTHONPATH": str(tmp_path)}
    with at_terminal(tmp_path / "no-agent", "heads", environment=environment) as session:
        session.wait()
    assert ": sudo " in session.output
