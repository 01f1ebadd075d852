"""What an operator does to the heads of a cluster, and sees there."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from uuid import uuid4

import pytest

from tests.support.heads.cluster import STATE, Cluster, everywhere, stop_with_etcd
from tests.support.heads.head import UNIT, Head, wait_for


def problems(head: Head) -> str:
    """Return the findings about the cluster that need an operator, one on each line."""
    return "\n".join(
        f"{finding['subject']}: {finding['detail']}; {finding['todo']}"
        for finding in head.api("GET", "/head/doctor").data["findings"]
        if finding["level"] != "ok" and finding["check"].startswith(("database", "heads", "links", "cluster"))
    )


def reports(head: Head, text: str, seconds: float = 60) -> None:
    """Wait until a finding has this text."""
    try:
        wait_for(lambda: text in problems(head), "a finding", seconds, pause=0.5)
    except TimeoutError:
        pytest.fail(f"{head.name} does not report {text!r}, but:\n{problems(head)}")


def recovers(cluster: Cluster, seconds: float = 90) -> None:
    """Wait until every head can write, and has no finding about the cluster but the lack of a third head."""
    cluster.settled(seconds=seconds)
    for head in cluster.heads:

        def is_well(head: Head = head) -> bool:
            return all("add a third head" in line for line in problems(head).splitlines())

        try:
            wait_for(is_well, "no finding", seconds, pause=0.5)
        except TimeoutError:
            pytest.fail(f"{head.name} reports:\n{problems(head)}")
    everywhere(cluster.heads, lambda head: head.api("POST", "/images", {"name": f"i{uuid4()}"}).status == 201, "writes")


def member_directories(head: Head) -> list[str]:
    """Return the names of the head's directories with data of etcd."""
    return head.run("ls", f"{STATE}/current/etcd").stdout.split()


def set_address(head: Head, address: str) -> None:
    """Replace the address of a head."""
    head.run("sh", "-c", f"ip addr del {head.address}/24 dev eth0 && ip addr add {address}/24 dev eth0")
    head.address = address


@contextmanager
def copied_state(head: Head) -> Iterator[bytes]:
    """Stop a head, yield a copy of its state directory, and start it again."""
    stop_with_etcd(head)
    try:
        command = ["tar", "-C", str(head.path(STATE)), "-cf", "-", "."]
        yield subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout
    finally:
        head.systemctl("start", UNIT)


def replace_state(head: Head, state: bytes) -> None:
    """Replace the state directory of a stopped head with a copy from `copied_state`."""
    head.run("sh", "-c", f"rm -rf {STATE}/*")
    subprocess.run(["tar", "-C", str(head.path(STATE)), "-xpf", "-"], input=state, check=True)
