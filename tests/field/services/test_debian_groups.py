"""Debian's units of NFS, PostgreSQL and Postfix. The dependencies are theirs, and the daemons are stand-ins."""

import re
import shlex
from collections.abc import Iterator

import pytest

from tests.support.booted.unit_files import SLEEP, UNITS, UnitFiles
from tests.support.heads import Head, Heads
from tests.support.heads.head import wait_for
from tests.support.heads.layers import CHECKOUT

pytestmark = [
    pytest.mark.release,
    pytest.mark.fetched("nfs"),
    pytest.mark.fetched("units/postfix"),
    pytest.mark.fetched("units/postgresql-common"),
]

EMPTY = "Type=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n"
PROGRAMS = {
    "nfs-server": EMPTY,
    "nfs-mountd": SLEEP,
    "nfs-idmapd": SLEEP,
    "rpc-svcgssd": "Type=forking\nExecStart=/bin/false\n",
    "postgresql": EMPTY,
    "postgresql@": SLEEP,
    "postfix": EMPTY,
    "postfix@": SLEEP,
}


def install_unit(head: Head, name: str) -> None:
    """Install a unit file of Debian with another [Service]. A container can mount neither nfsd nor rpc_pipefs."""
    build = CHECKOUT / "build"
    (file,) = [*build.glob(f"nfs/**/systemd/system/{name}.service"), *build.glob(f"units/*/{name}.service")]
    text = re.sub(r"proc-fs-nfsd\.mount|rpc_pipefs\.target", "network.target", file.read_text())
    head.write(f"{UNITS}/{name}.service", re.sub(r"(?ms)(?<=^\[Service\]\n).*?(?=^\[|\Z)", PROGRAMS[name], text))


@pytest.fixture(scope="module")
def units(heads: Heads) -> Iterator[UnitFiles]:
    head = heads.boot("groups")
    for name in PROGRAMS:
        install_unit(head, name)
    head.run("mkdir", "-p", "/etc/postfix", "/etc/postgresql/9/a", "/etc/postgresql/9/b")
    head.run("sh", "-c", "cd /etc; touch krb5.keytab postfix/main.cf postgresql/9/a/postgresql.conf")
    head.run("cp", "/etc/postgresql/9/a/postgresql.conf", "/etc/postgresql/9/b")
    head.start_agent("[services]\npatterns = nfs-server, postgresql, postfix\n")
    yield UnitFiles(head)
    heads.shut_down(head)


def kill_and_repair(units: UnitFiles, group: str, part: str) -> None:
    """Kill a part, see the group fail, and run the command that the finding recommends."""
    units.head.systemctl("kill", "--signal=KILL", part)
    finding = units.wait_finding(group, f"{part} (signal)")
    assert (finding["level"], finding["ignored"], units.row(group)["state"]) == ("failed", False, "unhealthy")
    assert units.head.run("cw-headctl", "services", check=False).returncode == 3
    units.head.run("sh", "-ec", finding["command"])
    wait_for(lambda: units.row(group)["state"] == "ready", "the start to repair the group")


def test_nfs_works_without_rpc_svcgssd_but_not_without_mountd(units: UnitFiles) -> None:
    head = units.head
    head.systemctl("enable", "--now", "nfs-server")
    finding = units.wait_finding("nfs-server", "rpc-svcgssd", "accept")
    assert (finding["level"], units.row("nfs-server")["state"]) == ("warning", "ready")
    head.run("cw-headctl", "services")
    accept = re.findall("`(.*?)`", finding["todo"])[0]
    head.run(*shlex.split(accept), check=False)
    assert units.finding("nfs-server")["ignored"]

    restarted = units.result("restart", "nfs-server")
    assert (restarted["result"], "rpc-svcgssd" in restarted["detail"]) == ("done", True)
    assert units.finding("nfs-server")["ignored"]
    assert "unhealthy" not in head.journal()

    kill_and_repair(units, "nfs-server", "nfs-mountd")
    head.run("sh", "-ec", f"rm {UNITS}/rpc-svcgssd.service; systemctl mask rpc-svcgssd")
    wait_for(lambda: not units.finding("nfs-server"), "the mask to end the warning")


@pytest.mark.parametrize(("group", "instances"), [("postgresql", ["9-a", "9-b"]), ("postfix", ["-"])])
def test_each_instance_counts_and_a_client_does_not(units: UnitFiles, group: str, instances: list[str]) -> None:
    head = units.head
    parts = [f"{group}@{instance}" for instance in instances]
    client = units.add(f"{group}-client", SLEEP, f"BindsTo={group}.service\nAfter={group}.service", load=False)
    head.systemctl("add-wants", f"{group}.service", *parts)  # As Debian's generators do.
    head.systemctl("start", group, client)
    units.wait_seen_up(group)
    head.systemctl("kill", "--signal=KILL", client)
    units.wait(client, "failed")
    kill_and_repair(units, group, parts[0])
    assert units.finding(group) is None
