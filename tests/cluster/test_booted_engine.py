"""The etcd of a single head under the real systemd: formed, killed, lost and recovered."""

import re
import signal
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest

from agent.base.host.names import ETCD_COPY_UNIT
from agent.config import Config
from agent.config.sections import StateConfig
from agent.config.system_files import ETCD_DROP_IN, render
from tests.support.heads import Head, Heads
from tests.support.heads.cluster import ETCD, ETCD_PORT, STATE, wait_for_etcd
from tests.support.heads.head import UNIT, wait_for

pytestmark = pytest.mark.release


def _create_images(head: Head, number: int) -> None:
    for n in range(number):
        assert head.api("POST", "/images", {"name": f"image{n}"}).status == 201


def _records(head: Head) -> tuple[Any, Any]:
    """The heads without what changes from moment to moment, and the images."""
    heads = {uid: (h["ca_pem"], h["ssh_public"], h["joined"]) for uid, h in head.api("GET", "/heads").data.items()}
    return heads, head.api("GET", "/images").data


def _store(head: Head) -> str:
    return str(head.api("GET", "/head/peerurl").data["store"])


def _takes_changes(head: Head) -> bool:
    return head.api("PATCH", "/head/self", {"description": uuid4().hex}).status == 200


@pytest.fixture(scope="module")
def _booted(heads: Heads) -> Iterator[Head]:
    head = heads.boot("engine", state_size="768M")
    head.start_agent()
    _create_images(head, 20)
    yield head
    heads.shut_down(head)


@pytest.fixture
def formed(_booted: Head) -> Head:
    """A head that has formed a cluster, so that its records are in etcd."""
    head = _booted
    if _store(head) != "etcd":
        before = _records(head)
        assert "cw-headctl join " in head.run("cw-headctl", "token", "--join").stdout
        assert _records(head) == before
    return head


def test_a_single_head_forms_a_cluster_and_can_be_written_at_once(formed: Head) -> None:
    assert _store(formed) == "etcd"
    assert formed.api("POST", "/repos", {"name": "after"}).status == 201
    assert formed.systemctl("is-active", ETCD) == "active"


def test_etcd_runs_as_the_agents_user_in_a_tight_sandbox(formed: Head) -> None:
    pid = formed.show(ETCD, "MainPID")
    assert formed.run("stat", "-c", "%U", f"/proc/{pid}").stdout.strip() == "clusterware-agent"
    output = formed.run("systemd-analyze", "security", "--no-pager", ETCD).stdout
    found = re.search(r"Overall exposure level for \S+: ([\d.]+)", output)
    assert found is not None
    assert float(found[1]) <= 1.5
    assert formed.run("systemd-analyze", "verify", ETCD).stderr == ""


def test_etcd_can_read_neither_the_key_of_the_ca_nor_the_backups(formed: Head) -> None:
    pid = formed.show(ETCD, "MainPID")
    inside = ["nsenter", "-t", pid, "-m", "--", "setpriv", "--reuid=clusterware-agent", "--regid=clusterware-agent"]
    inside += ["--clear-groups", "sh", "-c"]
    assert formed.run(*inside, f"cat {STATE}/head.pem {STATE}/ca.pem").stdout
    for hidden in (f"test -s {STATE}/ca.key", f"ls {STATE}/backups"):
        assert formed.run("sh", "-c", hidden, check=False).returncode == 0
        assert formed.run(*inside, hidden, check=False).returncode != 0


def test_etcd_answers_nobody_without_this_heads_certificate(formed: Head) -> None:
    url = f"https://{formed.address}:{ETCD_PORT}/v3/maintenance/status"
    assert formed.run("curl", "-sk", "--max-time", "5", url, "-d", "{}", check=False).returncode != 0
    assert "header" in wait_for_etcd(formed, "maintenance/status")


def test_a_restart_of_the_agent_does_not_touch_etcd(formed: Head) -> None:
    before, pid = _records(formed), formed.show(ETCD, "MainPID")
    formed.systemctl("restart", UNIT)
    wait_for(lambda: formed.api("GET", "/readyz").status == 200, "the agent to be ready")

    assert _records(formed) == before
    assert formed.show(ETCD, "MainPID") == pid


def test_an_etcd_that_was_stopped_is_started_again(formed: Head) -> None:
    pid = formed.show(ETCD, "MainPID")
    stopped = formed.run("systemctl", "stop", ETCD, check=False)
    assert stopped.returncode == 0 or "canceled" in stopped.stderr  # The agent's start may replace the job.

    wait_for(lambda: formed.systemctl("is-active", ETCD, check=False) == "active", "etcd to run again")
    assert formed.show(ETCD, "MainPID") != pid
    wait_for(lambda: _takes_changes(formed), "the database to be back")


def test_a_configuration_that_contradicts_the_membership_is_refused_with_the_way_out(formed: Head) -> None:
    formed.configure("[etcd]\nendpoints = https://etcd.example:2379\n")
    try:
        formed.systemctl("restart", UNIT, check=False)
        wait_for(
            lambda: "the records of this head are in the etcd of its cluster" in formed.journal(),
            "the journal to say why",
        )
        assert formed.show(UNIT, "ExecMainStatus") == "78"
        assert "Remove endpoints" in formed.run("cw-headctl", "status", check=False).stderr
    finally:
        formed.configure()
        formed.systemctl("reset-failed", check=False)
        formed.systemctl("restart", "clusterware-head-agent.socket", UNIT)
    assert _store(formed) == "etcd"


@pytest.mark.rare
def test_a_long_log_is_read_in_a_unit_without_a_network_that_stops_with_the_agent(formed: Head) -> None:
    wal = f"{STATE}/current/etcd/*/member/wal/*.wal"
    assert formed.api("POST", "/repos", {"name": "long"}).status == 201
    while len(formed.run("sh", "-c", f"ls {wal}").stdout.split()) < 2:
        formed.api("PATCH", "/repo/long", {"keys": [uuid4().hex * 94 for _ in range(330)]})
    assert formed.api("DELETE", "/repo/long").status == 200
    formed.kill_for_good(ETCD)
    wait_for(lambda: not _takes_changes(formed), "the quorum to be gone")

    plan = formed.api("GET", "/database/recover", timeout=120).data
    assert (plan["unread_data"], plan["images"]) == (None, 20)
    assert f"Started {ETCD_COPY_UNIT}" in formed.journal(ETCD_COPY_UNIT)
    assert formed.show(ETCD_COPY_UNIT, "ActiveState") == "inactive"

    settings = (
        '{"listen-client-urls": "unix://c:1", "advertise-client-urls": "unix://c:1", "listen-peer-urls": "unix://p:1"}'
    )
    scratch = f"{STATE}/memberships/scratch"
    formed.run("install", "-d", "-o", "clusterware-agent", scratch)
    formed.write(f"{scratch}/etcd.yaml", settings)
    formed.systemctl("start", ETCD_COPY_UNIT)
    pid = formed.show(ETCD_COPY_UNIT, "MainPID")
    assert formed.run("stat", "-c", "%U", f"/proc/{pid}").stdout.strip() == "clusterware-agent"
    assert "eth" not in formed.run("cat", f"/proc/{pid}/net/dev").stdout
    formed.signal(signal.SIGKILL)
    wait_for(lambda: formed.show(ETCD_COPY_UNIT, "ActiveState") == "inactive", "the unit to stop")

    formed.revive(ETCD)
    wait_for(lambda: _takes_changes(formed), "the database to be back", 60)


def test_a_head_whose_etcd_is_damaged_answers_and_recovers(formed: Head) -> None:
    refused = formed.run("cw-headctl", "database", "recover", "--yes", check=False)
    assert "the database has its quorum" in refused.stderr
    formed.systemctl("restart", UNIT)  # At its stop the agent writes its copy of the records.
    wait_for(lambda: formed.api("GET", "/readyz").status == 200, "the agent to be ready")
    before = _records(formed)
    formed.run(
        "sh", "-c", f"systemctl stop {ETCD}; for f in {STATE}/current/etcd/*/member/snap/db; do echo x >$f; done"
    )
    wait_for(lambda: not _takes_changes(formed), "the quorum to be gone")
    assert _records(formed) == before

    output = formed.run("cw-headctl", "database", "recover", "--yes").stdout

    assert "may be missing" in output
    assert _store(formed) == "sqlite"
    assert _records(formed) == before
    assert _takes_changes(formed)


def test_an_agent_that_is_killed_while_it_forms_a_cluster_loses_nothing(fresh: Callable[..., Head]) -> None:
    head = fresh(state_size="512M")
    head.start_agent()
    _create_images(head, 5)
    before = _records(head)
    watch = f"until ls {STATE}/memberships/*/etcd/*/member/wal/*.wal >/dev/null 2>&1; do :; done"

    forming = f"cw-headctl token --join & {watch}; systemctl kill -s KILL {UNIT}; wait"
    head.run("sh", "-c", forming, check=False, timeout=120)

    wait_for(lambda: head.api("GET", "/readyz").status == 200, "the agent to be ready again", 30)
    assert _records(head) == before
    head.run("cw-headctl", "token", "--join")
    assert _store(head) == "etcd"
    assert _records(head) == before


def test_systemd_starts_no_member_whose_data_are_gone(fresh: Callable[..., Head]) -> None:
    """Under its old id it would have forgotten what it agreed to."""
    head = fresh(state_size="768M")
    head.start_agent()
    head.run("cw-headctl", "token", "--join")
    wait_for(lambda: not head.path(f"{STATE}/etcd.begins").exists(), "the mark of a new member to go")
    head.run("systemctl", "stop", "clusterware-head-agent.socket", UNIT)

    head.run("sh", "-c", f"rm -r {STATE}/current/etcd/*")
    head.signal(signal.SIGKILL, ETCD)

    wait_for(lambda: "exec-condition" in head.journal(ETCD), "systemd to skip its restart")
    assert head.show(ETCD, "ActiveState") == "inactive"
    head.systemctl("start", UNIT)
    assert head.api("GET", "/readyz").status == 503
    assert list(head.path(f"{STATE}/current/etcd").iterdir()) == []


def _install_stand_in(head: Head, path: str, version: str) -> None:
    script = f'#!/bin/sh\n[ "$1" = --version ] && exec echo etcd Version: {version}\nexec sleep infinity\n'
    head.write(f"{path}.new", script, 0o755)
    head.run("mv", f"{path}.new", path)


@pytest.mark.rare
def test_systemd_refuses_only_an_etcd_that_certainly_skips_a_version(fresh: Callable[..., Head]) -> None:
    head = fresh(state_size="768M")
    head.start_agent()
    head.run("cw-headctl", "token", "--join")
    membership = head.path(f"{STATE}/current/membership.json")
    minor = int(wait_for(lambda: re.search(r'"etcd_version":"3.(\d+)"', membership.read_text()), "the version", 60)[1])
    saved = membership.read_text()
    head.run("cp", "/usr/bin/etcd", "/usr/local/bin/real-etcd")
    _install_stand_in(head, "/usr/bin/etcd", f"3.{minor}.99")
    assert f"systemctl restart {ETCD}" in head.run("cw-headctl", "doctor", check=False).stdout
    head.run("systemctl", "stop", "clusterware-head-agent.socket", UNIT)

    def starts(version: str) -> bool:
        _install_stand_in(head, "/usr/bin/etcd", version)
        head.systemctl("restart", ETCD)
        return {"active": True, "inactive": False}[head.show(ETCD, "ActiveState")]

    skipping = f"3.{minor + 2}.0"
    assert not starts(skipping)
    assert not starts("3.10.0")
    wait_for(lambda: f"First install etcd 3.{minor + 1}" in head.journal(ETCD), "the reason")
    assert starts(f"3.{minor + 1}.0")
    assert starts("unknown")

    membership.write_text(saved.replace(f'"3.{minor}"', '""'))
    assert starts(skipping)
    membership.write_text(saved.replace(f'"3.{minor}"', f'"3.{minor - 1}"'))  # The agent has missed an upgrade.
    assert starts(f"3.{minor + 1}.0")
    membership.write_text(saved)
    new_member = head.write(f"{STATE}/etcd.begins", "")
    assert starts(skipping)
    new_member.unlink()

    moved = Path("/var/lib/my $tate")
    head.run("ln", "-s", STATE, str(moved))
    head.write(f"{ETCD_DROP_IN.parent}/60-site.conf", render(Config(state=StateConfig(directory=moved)))[ETCD_DROP_IN])
    head.systemctl("daemon-reload")
    assert not starts(skipping)
    assert starts(f"3.{minor + 1}.0")

    other = f'[Service]\nExecStart=\nExecStart="/opt/my etcd" --config-file {STATE}/etcd.yaml\n'
    head.write(f"{ETCD_DROP_IN.parent}/60-site.conf", other)
    head.systemctl("daemon-reload")
    _install_stand_in(head, "/opt/my etcd", f"3.{minor}.0")
    assert starts(skipping)
    _install_stand_in(head, "/opt/my etcd", skipping)
    assert not starts(f"3.{minor}.99")

    head.systemctl("start", UNIT)  # It finds no fault with its own program.
    wait_for(lambda: "/opt/my etcd is etcd" in head.run("cw-headctl", "doctor", check=False).stdout, "the finding", 60)
    head.run("cp", "/usr/local/bin/real-etcd", "/opt/my etcd")
    head.systemctl("start", ETCD)
    wait_for(lambda: _takes_changes(head), "the database to be back", 60)
