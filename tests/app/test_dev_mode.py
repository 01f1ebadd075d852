"""`clusterware-head-agent --dev`, as a user without root runs it."""

import json
import os
import pty
import shlex
import signal
import subprocess
import tarfile
from pathlib import Path

import pytest

from tests.support.agents.dev_agent import AS_USER, TIMEOUT, ordinary_user
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release


@pytest.fixture
def user():
    with ordinary_user() as user:
        yield user


@pytest.fixture(scope="module")
def agent():
    """In a relative directory with odd characters, whose socket has a longer path than an address can have."""
    with ordinary_user() as user, user.agent(shlex.quote(f"it's 100% $mine/{'long' * 30}")) as agent:
        yield agent


@pytest.mark.programs("curl")
def test_each_printed_command_works(agent):
    output = agent.output("\n".join(agent.commands))

    assert "Everything is well." in output
    assert "Could not ask" not in output
    assert "unreferenced" in output
    peer, down = map(json.loads, output.splitlines()[-2:])
    assert peer["data"]["peer_url"] == agent.fact("API")
    assert (down["success"], down["data"]) == (True, [])
    assert Path(agent.fact("directory"), "store/old.iso").read_text() == "example\n"


@pytest.mark.programs("curl", "ss")
def test_it_listens_on_loopback_only_and_other_users_need_a_token(agent):
    port = agent.fact("API").rpartition(":")[2]
    listening = agent.output(f"ss -Hltn sport = :{port}").split()

    assert [word for word in listening if word.endswith(port)] == [f"127.0.0.1:{port}"]
    assert Path(agent.fact("directory")).stat().st_mode & 0o777 == 0o700
    assert not json.loads(agent.output(f"curl -sk {agent.fact('API')}/head/doctor"))["success"]
    assert json.loads(agent.output(f"curl -sk {agent.fact('API')}/readyz"))["success"]


def test_the_doctor_misses_no_installation(agent):
    findings = json.loads(agent.output("cw-headctl doctor --json"))["findings"]

    assert {finding["level"] for finding in findings} == {"ok"}
    assert not {"static files", "units"} & {finding["check"] for finding in findings}
    assert agent.fact("services") in [finding["detail"] for finding in findings]


def test_its_own_records_pass_the_check(agent):
    assert json.loads(agent.output("cw-headctl database check --json"))["findings"] == []


def test_services_sends_nobody_to_a_doctor_that_misses_nothing(agent):
    assert "cw-headctl doctor" not in agent.run("cw-headctl services").stderr


def test_the_owner_may_do_what_root_may(agent):
    agent.output('cw-headctl database restore --yes "$(cw-headctl database backup)"')
    agent.output("cw-headctl token --lifespan 1h --permissions ImagesRead --subject me")
    tokens = json.loads(agent.output("cw-headctl token ls --json"))
    (token,) = (key for key, value in tokens.items() if value["subject"] == "me")
    agent.output(f"cw-headctl token revoke {token}; cw-headctl report r.tar.gz; cw-headctl config check")

    with tarfile.open(agent.user.home / "r.tar.gz") as report:
        journal = next(entry for entry in report if entry.name.endswith("journal.txt"))
        assert b"Token revoked" in report.extractfile(journal).read()
    assert "Token revoked" in agent.output("cw-headctl logs --audit")
    assert "Agent started" not in agent.output("cw-headctl logs --audit")
    assert len(agent.output("cw-headctl logs -n 2").splitlines()) == 2


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        ("setup", "needs no setup"),
        ("config apply", "no polkit rule"),
        ("logs --since today", "needs the journal"),
    ],
)
def test_commands_for_an_installation_say_why_they_do_not_apply(agent, command, reason):
    done = agent.run(f"cw-headctl {command}")

    assert done.returncode != 0
    assert reason in done.stderr


def test_a_second_agent_in_the_same_directory_is_refused(agent):
    done = agent.run('clusterware-head-agent --dev "${CW_HEADCTL_SOCKET%/*}"')

    assert done.returncode == 1
    assert "another agent runs in it" in done.stderr
    assert "Everything is well." in agent.output(done.stderr.partition("To see it: ")[2])


def test_the_option_for_the_socket_wins_over_the_variable(agent):
    done = agent.run("cw-headctl status --socket other.sock")

    assert done.returncode == 4
    assert "no agent answers on other.sock (" in done.stderr


def test_ctrl_c_removes_a_temporary_directory(user, agent):
    with user.agent() as second:
        assert second.fact("API") != agent.fact("API")
        second.process.send_signal(signal.SIGINT)
        assert second.process.wait(TIMEOUT) == 0

    assert os.listdir(user.home) == ["agent.err"]


@pytest.mark.programs("curl")
def test_ctrl_c_during_a_restart_ends_the_agent(user):
    with user.agent() as agent:
        agent.output('curl -sf -X POST --unix-socket "$CW_HEADCTL_SOCKET" http://head/heads/ca/rotate')
        wait_for(lambda: "Agent is stopping" in (user.home / "agent.err").read_text(), "the restart")
        agent.process.send_signal(signal.SIGINT)
        assert agent.process.wait(TIMEOUT) == 0

    assert os.listdir(user.home) == ["agent.err"]


def test_a_closed_terminal_ends_the_agent(user):
    terminal, inside = pty.openpty()
    command = ["setsid", "--ctty", *AS_USER, "clusterware-head-agent", "--dev"]
    with subprocess.Popen(command, env=user.environment, stdin=inside, stdout=inside, stderr=inside) as process:
        os.close(inside)
        with open(terminal, encoding="utf-8") as screen:
            assert any(line.startswith("Ctrl-C") for line in screen)
        assert process.wait(TIMEOUT) == 0

    assert os.listdir(user.home) == []


@pytest.mark.programs("curl")
def test_a_named_directory_keeps_records_tokens_and_settings_even_after_a_kill_and_a_move(user):
    with user.agent("first") as first:
        token = first.output("cw-headctl token --lifespan 1h --permissions HeadsRead").strip()
        user.output("sed -i 's/min_age = 2s/min_age = 9s/' first/head-agent.ini")
        todo = first.run("cw-headctl status").stdout.partition("-> `")[2].partition("`")[0]
        assert todo == f"kill -HUP {first.process.pid}"
        user.output(todo)
        wait_for(lambda: first.run("cw-headctl status").returncode == 0, "the reload")
        first.process.kill()
    assert f"--dev {user.home}/first`" in first.run("cw-headctl doctor").stdout
    user.output("mv first second")

    with user.agent("second") as second:
        answer = second.output(f"curl -sk -H 'Authorization: Bearer {token}' {second.fact('API')}/heads")

    assert len(json.loads(answer)["data"]) == 1
    assert "min_age = 9s" in (user.home / "second/head-agent.ini").read_text()
    assert not (user.home / "first").exists()


def test_it_reads_no_base_ini(user):
    user.output(f"echo 'head.uid = {'a' * 32}\nstorage.path = /srv' > base.ini")
    user.environment["CREDENTIALS_DIRECTORY"] = str(user.home)

    with user.agent() as agent:
        status = agent.output("cw-headctl status")

    assert "a" * 32 not in status
    assert "Everything is well." in status


@pytest.mark.parametrize(
    ("prepare", "directory", "reason"),
    [
        ("mkdir d; touch d/notes", "d", "did not make: 'notes'"),
        ("mkdir -p d/store; touch d/store/a.iso", "d", "did not make: 'store'"),
        ("mkdir d; touch d/.dev-agent; ln -s .. d/store", "d", "did not make: 'store'"),
        ("touch d", "d", "Not a directory"),
        ("true", "/usr/share", "belongs to another user"),
        ("true", "/usr/share/dev-agent", "Permission denied"),
        ("true", "'a\nb'", "Use a simpler name"),
    ],
)
def test_a_directory_that_is_not_its_own_is_refused_and_unchanged(user, prepare, directory, reason):
    before = user.output(f"{prepare}; ls -lRA")

    done = user.run(f"exec clusterware-head-agent --dev {directory}")

    assert done.returncode == 1
    assert reason in done.stderr
    assert len(done.stderr.splitlines()) == 1
    assert user.output("ls -lRA") == before
