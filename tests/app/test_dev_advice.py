"""Advice for an installed head, as an agent with --dev gives it."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from agent.app.dev import dev_mode
from agent.base.errors import MethodNotAllowed
from agent.base.host.dev_hint import suggest_dev
from agent.base.text.advice import Message, command, ctl, systemctl
from agent.config import CONFIG_PATH
from agent.config.mode import SystemdAccess
from agent.config.system_files import AGENT_UNIT, ETCD_UNIT, is_booted
from agent.web.access.dev_refusals import adapt_error

RESTART = "stop the agent, and start it again"
INSTALL_ETCD = command("apt-get", "install", "etcd-server").then(systemctl("mask", "--now", "etcd"))


@pytest.mark.parametrize(
    ("systemd", "given", "expected"),
    [
        ("none", ctl("status"), "cw-headctl status"),
        ("none", command("clusterware-head-agent", "--check-config"), "cw-headctl config check"),
        ("none", ctl("setup"), RESTART),
        ("none", ctl("config", "apply"), RESTART),
        pytest.param("none", systemctl("reload", AGENT_UNIT), f"kill -HUP {os.getpid()}", id="reload"),
        ("none", systemctl("mask", "--now", AGENT_UNIT), "stop the agent"),
        ("none", systemctl("restart", f"{AGENT_UNIT}.socket", f"{AGENT_UNIT}.service"), RESTART),
        ("none", ctl("status").then(systemctl("restart", ETCD_UNIT)), f"cw-headctl status, then {RESTART}"),
        ("none", ctl("config", "apply").then(ctl("ca")).then(ctl("setup")), f"cw-headctl ca, then {RESTART}"),
        ("none", command("journalctl", "-u", ETCD_UNIT), "tail /d/state/etcd.log"),
        ("none", command("journalctl", "-u", AGENT_UNIT, "--since=-1h", "-p", "err"), "cw-headctl logs -p err"),
        ("none", command("chown", "-R", "clusterware-agent:", "/d/x"), f"chown -R {os.geteuid()} /d/x"),
        ("none", command("find", "/var/lib/clusterware-head-agent/", "-delete"), "find /d/state -delete"),
        (
            "none",
            command("find", "/etc/ssh", "-delete").then(command("ssh-keygen", "-A")),
            f"delete ssh_key in the agent's directory, {RESTART}",
        ),
        ("none", INSTALL_ETCD, "apt-get install etcd-server"),
        ("user", INSTALL_ETCD, str(INSTALL_ETCD)),
        ("user", systemctl("unmask", "mine"), "systemctl --user unmask mine"),
        ("read-only", systemctl("unmask", "theirs"), "systemctl unmask theirs"),
    ],
)
def test_an_error_names_what_works_with_dev(systemd, given, expected):
    error = MethodNotAllowed(Message(t"To fix it: {given}"), ["GET"])

    adapted = adapt_error(error, dev_mode(Path("/d"), SystemdAccess(systemd), None))

    assert adapted.reason == str(adapted.message) == f"To fix it: {expected}"
    assert (adapted.code, adapted.allowed) == (error.code, error.allowed)


@pytest.mark.parametrize("present", [(), ("config",), ("systemd",), ("config", "systemd")])
def test_only_a_machine_without_systemd_and_a_configuration_is_sent_to_dev(tmp_path, present):
    for name in present:
        (tmp_path / name).mkdir()

    assert (suggest_dev(tmp_path / "config", tmp_path / "systemd") is None) == bool(present)


def test_the_suggested_program_exists(tmp_path):
    (line,) = suggest_dev(tmp_path / "config", tmp_path / "systemd").commands

    assert line.words[-1] == "--dev"
    assert b"--dev" in subprocess.check_output([*line.words, "--help"])


def test_the_agent_points_to_dev():
    argv = [sys.executable, "-m", "agent", "--check-config"]

    done = subprocess.run(argv, capture_output=True, text=True, check=False)

    assert ("--dev" in done.stderr) == (not is_booted() and not CONFIG_PATH.exists())
