"""Rolling restarts, and the journal of a service, on three booted heads."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.booted.unit_files import unit_files
from tests.support.heads import Head, Heads
from tests.support.heads.cluster import Cluster
from tests.support.heads.head import UNIT, wait_for

pytestmark = pytest.mark.release

WEB = "clusterware-web"
_CONFIG = "[services]\nheal = no\n[check clusterware-www]\ntcp = localhost:8099\ninterval = 1h\n"
_SERVER = """\
echo "starts with password=hunter2"
[ -e /run/dies ] && sleep 1 && exit 3
[ -e /run/deaf ] && exec sleep infinity
sleep 1
exec python3 -m http.server --bind localhost --directory /tmp 8099
"""
_OPERATOR = ("setpriv", "--reuid=nobody", "--regid=clusterware-admin", "--clear-groups")


@pytest.fixture(scope="module")
def machines(heads: Heads) -> Iterator[list[Head]]:
    """A cluster whose service listens a second after its start. Its health check names it by an alias."""
    booted = heads.boot_all("roll1", "roll2", "roll3")
    cluster = Cluster(heads, config=_CONFIG)
    cluster.start(booted)
    cluster.settled()
    with ExitStack() as stack:
        for head in booted:
            head.write("/run/server.sh", _SERVER)
            install = "[Install]\nWantedBy=multi-user.target\nAlias=clusterware-www.service\n"
            stack.enter_context(unit_files(head)).run(WEB, "ExecStart=/bin/sh /run/server.sh", install=install)
        yield sorted(booted, key=lambda head: head.uid)
    heads.shut_down_all(booted)


def roll(head: Head, name: str, *options: str) -> tuple[int, list[dict[str, str]]]:
    words = ("--all-heads", "--yes", "--json", "services", "restart", name, "--rolling", *options)
    done = head.run("cw-headctl", *words, check=False, timeout=240)
    assert "ok" not in json.loads(done.stdout), done.stderr
    return done.returncode, [entry for _, entry in sorted(json.loads(done.stdout).items())]


def test_each_head_answers_before_the_next_restarts(machines: list[Head]) -> None:
    machines[0].run("cw-headctl", "services", "pause", "--all", "--for", "1h")  # No check runs by itself there.
    pids = {head.name: head.show(WEB, "MainPID") for head in machines}

    status, entries = roll(machines[2], "clusterware-*", "--settle", "0")

    machines[0].run("cw-headctl", "services", "resume", "--all")
    assert (status, [entry["result"] for entry in entries]) == (0, ["ready"] * 3), entries
    assert all(head.show(WEB, "MainPID") != pids[head.name] for head in machines)
    first, second, third = (int(head.show(WEB, "ActiveEnterTimestampMonotonic")) for head in machines)
    assert min(second - first, third - second) >= 1_000_000  # The server's own delay.


def test_the_members_of_etcd_restart_in_turn(machines: list[Head]) -> None:
    etcd = "clusterware-head-agent-etcd"
    pids = [head.show(etcd, "MainPID") for head in machines]

    status, entries = roll(machines[1], etcd, "--settle", "0")

    assert (status, [entry["result"] for entry in entries]) == (0, ["ready"] * 3), entries
    assert all(head.show(etcd, "MainPID") != pid for head, pid in zip(machines, pids, strict=True))


@pytest.mark.parametrize(("fault", "words"), [("deaf", "fails its health check"), ("dies", "exit status 3")])
def test_a_fault_reaches_only_one_head(machines: list[Head], fault: str, words: str) -> None:
    first, *others = machines
    pids = [head.show(WEB, "MainPID") for head in others]
    first.write(f"/run/{fault}", "")

    status, entries = roll(others[0], "clusterware-www", "--wait", "2" if fault == "deaf" else "60")

    first.run("rm", f"/run/{fault}")
    first.systemctl("restart", WEB)
    assert (status, [entry["result"] for entry in entries]) == (1, ["failed", "untouched", "untouched"])
    assert words in entries[0]["error"]
    assert [head.show(WEB, "MainPID") for head in others] == pids


def test_the_journal_of_another_head_is_followed(machines: list[Head], tmp_path: Path) -> None:
    here, there = machines[:2]
    follow = here.argv("cw-headctl", "--head", there.uid, "services", "logs", "clusterware-www", "-n", "all", "-f")
    output = tmp_path / "output"
    with output.open("w") as file, subprocess.Popen(follow, stdout=file, stderr=file):
        try:
            wait_for(lambda: "starts with password=***" in output.read_text(), "the old lines", 60)
            there.systemctl("restart", WEB)
            pid = there.show(WEB, "MainPID")
            wait_for(lambda: f"[{pid}]: starts with password=***" in output.read_text(), "the new line", 60)
        finally:
            here.kill_entered()
    wait_for(lambda: len(there.processes()) == 1, "the agent to end its journalctl")


def test_a_journal_is_read_since_a_time(machines: list[Head]) -> None:
    here, there = machines[:2]
    for words in (["logs"], ["services", "logs", WEB], ["--head", there.uid, "services", "logs", WEB]):
        assert WEB in here.run("cw-headctl", *words, "--since", "1h", "--json").stdout
        assert here.run("cw-headctl", *words, "--since", "+1h", "--json").stdout == ""
        assert here.run("cw-headctl", *words, "--since", "soon", check=False).returncode != 0


def test_an_address_alone_does_not_open_the_journal(machines: list[Head]) -> None:
    url = f"https://{machines[1].address}:52390/head/services"
    assert json.loads(machines[0].run("curl", "-sk", url).stdout)["success"]
    assert (
        json.loads(machines[0].run("curl", "-sk", f"{url}/journal?services={WEB}").stdout)["code"] == "not-a-known-head"
    )


def test_an_operator_who_may_not_read_the_journal_is_never_told_that_it_is_empty(machines: list[Head]) -> None:
    head = machines[0]
    lines = head.run(*_OPERATOR, "cw-headctl", "services", "logs", WEB, "--json").stdout.splitlines()
    assert any("starts with" in json.loads(line)["MESSAGE"] for line in lines)
    assert "clusterware-head-agent[" in head.run(*_OPERATOR, "cw-headctl", "logs").stdout
    stranger = ("setpriv", "--reuid=4711", "--regid=4711", "--clear-groups")
    own = head.run(*stranger, "cw-headctl", "logs", check=False)
    assert (own.returncode, own.stdout, "may not read" in own.stderr) == (5, "", True)


@pytest.mark.parametrize("command", [("logs", "--unit"), ("services", "logs"), ("services", "status")])
def test_all_commands_read_names_alike(machines: list[Head], command: tuple[str, ...]) -> None:
    for name in (f"{WEB}.service", "clusterware-www", "*-w?b"):
        assert WEB in machines[2].run("cw-headctl", *command, name, check=False).stdout
    mistyped = machines[2].run("cw-headctl", *command, "clusterware-wep", check=False)
    assert (mistyped.returncode != 0, f"Did you mean {WEB}?" in mistyped.stderr) == (True, True)


def test_the_agents_restart_one_after_the_other(machines: list[Head]) -> None:
    pids = [head.show(UNIT, "MainPID") for head in machines]
    status, entries = roll(machines[1], UNIT, "--settle", "0")
    assert (status, [entry["result"] for entry in entries]) == (0, ["ready"] * 3), entries
    assert all(head.show(UNIT, "MainPID") != pid for head, pid in zip(machines, pids, strict=True))
