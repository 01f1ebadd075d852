"""A day of an operator: the package on one head, with mistakes and their advice. tests/journey has the cluster."""

import json
import re
import shlex
from collections.abc import Callable
from pathlib import Path

import pytest

from agent import __version__
from tests.support.booted.installing import NAME, QUIET, active, put
from tests.support.documents import MANUAL
from tests.support.heads import Head
from tests.support.heads.head import CONFIG, UNIT, Done, wait_for

pytestmark = pytest.mark.release

STORE = "/opt/scyld/clusterware/storage"
TIMEOUT = 40.0
DONE, FAILED, USAGE, DEGRADED, UNREACHABLE, DENIED = range(6)


def types(head: Head, command: str, *, status: int = DONE, more: str = "", **words: str) -> str:
    """Run a command of the manual on a head, capitals replaced by these words; what it printed."""
    assert command in MANUAL, f"{command} is not in the manual"
    for word, value in words.items():
        command = re.sub(rf"\b{word}\b", value, command)
    return said(head, command + more, status=status)


def said(head: Head, command: str, *, status: int = DONE) -> str:
    """Run a command in a shell of a head, in root's home; what it printed."""
    done = head.run(*QUIET, "sh", "-c", f"cd /root && {command}", check=False, timeout=120)
    assert done.returncode == status, f"{command}: {done.returncode}: {done.stdout}{done.stderr}\n{tail(head)}"
    assert "Traceback" not in done.stdout + done.stderr
    return done.stdout + done.stderr


def tail(head: Head) -> str:
    """The end of the agent's journal."""
    return head.journal()[-3000:]


def steps(head: Head, status: int) -> dict[str, str]:
    """Wait for the doctor's exit status. Return its commands by check."""

    def examined() -> str:
        done = head.run("cw-headctl", "doctor", "--json", check=False)
        return done.stdout if done.returncode == status else ""

    try:
        findings = json.loads(wait_for(examined, f"the doctor to end with {status}", TIMEOUT))["findings"]
    except TimeoutError as err:
        err.add_note(head.run("cw-headctl", "doctor", check=False).stdout)
        raise
    todo = {finding["check"]: finding["todo"] for finding in findings if finding["level"] != "ok"}
    for command in re.findall(r"`(cw-headctl [^`]*)`", " ".join(filter(None, todo.values()))):
        assert head.run(*shlex.split(command), "--help").stdout.startswith("usage: cw-headctl"), command
    return todo


def tells(head: Head, what: str) -> Callable[[], bool]:
    """Return whether the status of a head has this text."""
    return lambda: what in head.run("cw-headctl", "status", check=False).stdout


def screen(head: Head) -> list[str]:
    """Return the output of `cw-headctl status` on a terminal of 80 columns."""
    done: Done = head.run(
        "script", "-qec", "stty cols 80 rows 24; NO_COLOR=1 cw-headctl status", "/dev/null", check=False
    )
    return done.stdout.replace("\r", "").splitlines()


def install(head: Head) -> str:
    """As the page says; what it prints of the agent."""
    output = types(head, f"apt-get install ./{NAME}_{__version__}-1_*.deb", more=" --yes")
    return "\n".join(line for line in output.splitlines() if line.startswith(NAME))


def test_a_day_of_an_operator(boot: Callable[[], Head], current: Path) -> None:
    head = boot()
    head.run("mv", put(head, current), "/root")
    _first_configuration(head, install(head))
    assert "cw-headctl(8)" in said(head, "man -P cat cw-headctl").lower()
    _mend_a_service(head)
    _remove_files(head)
    _keep_the_records(head)
    _change_the_configuration(head)
    _agent_is_down(head)


def _first_configuration(head: Head, output: str) -> None:
    assert "is not set" not in output
    assert active(head) == ["inactive"] * 2
    assert "[head] uid: is not set" in said(head, "cw-headctl doctor", status=UNREACHABLE)
    assert "To configure and start it: cw-headctl setup" in output
    assert "Wrote /etc/polkit-1/rules.d" in types(head, "cw-headctl setup", more=f" --uid {head.uid}")
    assert head.uid in types(head, "cw-headctl config check")
    said(head, "useradd --create-home alice")
    types(head, "usermod --append --groups clusterware-admin alice")
    assert NAME in said(head, "runuser -u alice -- cw-headctl services")
    assert "it is for root: use sudo" in said(head, "runuser -u alice -- cw-headctl token --join", status=DENIED)
    assert "become root, or a member" in said(head, "runuser -u nobody -- cw-headctl services", status=DENIED)


def _mend_a_service(head: Head) -> None:
    checks = "test -e /run/mended || { echo cannot bind >&2; exit 3; }"  # never up, not even when it is healed
    head.write("/etc/systemd/system/clusterware-dns.service", f"[Service]\nExecStartPre=/bin/sh -c '{checks}'\n"
               "ExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n")  # fmt: skip
    head.systemctl("daemon-reload")
    wait_for(lambda: "clusterware-dns" in said(head, "cw-headctl services"), "the service to be seen")
    said(head, "cw-headctl services enable --now clusterware-dns", status=FAILED)
    wait_for(lambda: head.show("clusterware-dns", "ActiveState") == "failed", "it to fail")
    wait_for(lambda: "clusterware-dns" in steps(head, DEGRADED).get("services", ""), "the doctor to say so")
    shown = screen(head)[-23:]  # The last line has the prompt.
    assert any(line.endswith(" to act on:") for line in shown)
    assert next(line for line in shown if line.startswith(("failed", "warning"))).startswith("failed   services")
    said(head, "cw-headctl status", status=DEGRADED)
    head.write("/run/mended", "")
    said(head, "cw-headctl services start clusterware-dns")
    wait_for(tells(head, "Everything is well."), "all to be well", TIMEOUT)
    said(head, "cw-headctl status")


def _remove_files(head: Head) -> None:
    said(head, f"mount -t tmpfs -o size=8M,mode=755 store {STORE} && cw-headctl config apply && "
               f"systemctl restart {NAME}.socket {UNIT}")  # fmt: skip
    _agent_answers(head)
    head.api("POST", "/images", {"name": "kept", "content": {"filename": "kept.squashfs"}})
    said(head, f"cd {STORE} && for file in kept.squashfs old.iso; do head -c 1000 /dev/zero > $file; done; "
               "touch --date '2 hours ago' *")  # fmt: skip
    _set(head, "files", "min_age", "1s")
    assert "To do: systemctl reload" in types(head, "cw-headctl config apply")
    head.reload_agent()
    assert said(head, "cw-headctl config apply") == "Nothing to write: the configuration is applied.\n"
    wait_for(lambda: "old.iso" in said(head, "cw-headctl files unused"), "the file to be old enough")
    assert "kept" not in said(head, "cw-headctl files unused")
    said(head, "cw-headctl files rm --yes --force")
    assert head.path(f"{STORE}/old.iso").exists()
    assert "add --yes" in said(head, "cw-headctl files rm old.iso", status=USAGE)
    assert "cw-headctl files restore " in said(head, "cw-headctl files rm old.iso --yes")
    assert "old.iso" in said(head, "cw-headctl files trash")
    types(head, "cw-headctl files restore rescue.iso", rescue="old")
    assert head.path(f"{STORE}/old.iso").exists()


def _keep_the_records(head: Head) -> None:
    assert "0 findings" in said(head, "cw-headctl database check")
    said(head, "cw-headctl database clean --yes")
    backup = said(head, "cw-headctl database backup").strip()
    assert backup in said(head, "cw-headctl database backups")


def _change_the_configuration(head: Head) -> None:
    head.write("/etc/systemd/system/chronyd.service", "[Service]\nExecStart=/bin/sleep infinity\n")
    head.systemctl("start", "chronyd")
    _set(head, "services", "patterns", "clusterware*.service, chronyd.service")
    assert "unit files" not in steps(head, DEGRADED)
    assert steps(head, DEGRADED)["configuration"].startswith("run `cw-headctl config apply`")
    (todo,) = re.findall("To do: (.*)", said(head, "cw-headctl config apply"))
    said(head, todo)
    _agent_answers(head)
    assert "configuration" not in steps(head, DONE)


def _agent_is_down(head: Head) -> None:
    text = head.path(CONFIG).read_text()
    head.write(CONFIG, text + "\n[nonsense]\nx = 1\n")
    said(head, f"systemctl restart {UNIT}", status=1)
    assert "doctor" in said(head, "cw-headctl status", status=UNREACHABLE)
    # Each connection to the socket starts the agent again, so the doctor may find it activating.
    wait_for(lambda: "`cw-headctl setup`" in steps(head, UNREACHABLE)["agent"], "the doctor's advice", TIMEOUT)
    head.write(CONFIG, text)
    said(head, "cw-headctl setup")
    _agent_answers(head)


def _set(head: Head, section: str, key: str, value: str) -> None:
    """Change a key where the file has it commented out."""
    text, count = re.subn(
        rf"(?ms)^(\[{section}\]$.*?)^#{key} = .*?$", rf"\1{key} = {value}", head.path(CONFIG).read_text()
    )
    assert count == 1
    head.write(CONFIG, text)


def _agent_answers(head: Head) -> None:
    wait_for(
        lambda: head.run("cw-headctl", "services", check=False).returncode in (DONE, DEGRADED), "the agent", TIMEOUT
    )
