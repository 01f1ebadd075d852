"""Heads with several networks, as at a real site. The first interface, with the default route, is the campus."""

from collections.abc import Iterator
from contextlib import contextmanager

from tests.support.heads.head import CONFIG, Done, Head
from tests.support.heads.run import Heads

NETWORKS = {"mgmt": ("10.1.0.{}/24", "fd00:1::{}/64"), "bmc": ("10.2.0.{}/24",)}
"""The addresses of the further interfaces. They end like the machine's address on the campus."""
MANAGEMENT = "[heads]\nnetwork = 10.1.0.0/24\n"
CAMPUS_FIREWALL = "-i eth0 -p tcp --dport 52390:52392"
"""For `Network.dropped`."""


@contextmanager
def multi_homed(run: Heads, *names: str) -> Iterator[list[Head]]:
    """Boot heads with `NETWORKS` and Docker's bridge. Their names resolve to the campus, and no agent is started."""
    heads = run.boot_all(*names)
    try:
        for head in heads:
            for interface in NETWORKS:
                run.network.plug(head.name, interface, _addresses(head, interface))
            head.run("sh", "-ec", "ip link add docker0 up type bridge; ip address add 172.17.0.1/16 dev docker0")
            head.write("/etc/resolv.conf", "nameserver 127.0.0.1\n")
        yield heads
    finally:
        run.shut_down_all(heads)


def address_on(head: Head, interface: str, *, ipv6: bool = False) -> str:
    """Return the address of a head on one of `NETWORKS`."""
    return _addresses(head, interface)[1 if ipv6 else 0].partition("/")[0]


def set_up(head: Head, config: str) -> Done:
    """Replace the configuration of a head whose agent was started, and run `setup`. Does not check its status."""
    head.write(CONFIG, f"[files]\nroot = {head.store}\nmin_age = 1s\n{config}")
    return head.run("cw-headctl", "setup", "--yes", check=False, timeout=200)


def _addresses(head: Head, interface: str) -> list[str]:
    return [pattern.format(head.address.rpartition(".")[2]) for pattern in NETWORKS[interface]]
