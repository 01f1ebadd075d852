"""A cluster copes with ports in use, lost packets, swapped addresses and a silent DNS."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from tests.support.heads import Head, Heads
from tests.support.heads.cluster import ETCD, ETCD_PORT, PORT, Cluster, ask_etcd, everywhere, failing, stop_with_etcd
from tests.support.heads.head import UNIT, wait_for
from tests.support.heads.operations import member_directories, problems, recovers, reports, set_address

pytestmark = [pytest.mark.release, pytest.mark.rare]

PEER_PORT = 52392


@contextmanager
def port_in_use(head: Head, port: int) -> Iterator[None]:
    """Let another program listen at a port during the block."""
    head.run("systemd-run", "--unit=other", f"--socket-property=ListenStream={port}", "sleep", "infinity")
    try:
        yield
    finally:
        head.systemctl("stop", "other.socket", "other.service", check=False)


def write_hosts(head: Head, known: list[Head]) -> None:
    """Write /etc/hosts as Debian does: the head's own name has a loopback address."""
    lines = ["127.0.0.1 localhost", f"127.0.1.1 {head.name}"]
    lines += [f"{other.address} {other.name}" for other in known if other is not head]
    head.write("/etc/hosts", "\n".join([*lines, ""]))


@pytest.fixture(scope="module")
def cluster(heads: Heads) -> Iterator[Cluster]:
    """Three heads with the same address on docker0. The first case forms their cluster."""
    booted = heads.boot_all("net1", "net2", "net3", state_size="600M")
    for head in booted:
        head.run("sh", "-c", "ip link add docker0 up type bridge && ip addr add 172.17.0.1/16 dev docker0")
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(Head.start_agent, booted))
    yield Cluster(heads, booted)
    heads.shut_down_all(booted)


@pytest.fixture
def formed(cluster: Cluster) -> Cluster:
    """The cluster, also if a case runs alone."""
    first, *others = cluster.heads
    for head in others:
        if head.uid not in first.api("GET", "/heads").data:
            head.run("sh", "-c", first.run("cw-headctl", "token", "--join").stdout)
    recovers(cluster)
    return cluster


def test_etcd_uses_the_address_on_which_the_agent_listens(heads: Heads) -> None:
    """Like kubernetes/kubeadm#1359. etcd uses the address of the agent, and a foreign address in the URL is named."""
    head = heads.boot("second", state_size="600M")
    own = f"{head.address}/24 dev eth0"
    head.run("sh", "-c", f"ip addr del {own} && ip addr add 10.0.2.15/24 dev eth0 && ip addr add {own}")
    listen = f"[api]\nlisten = {head.address}:{PORT}\n"
    head.start_agent(f"{listen}url = https://192.0.2.7:{PORT}\n")
    assert "[api] url must be on an interface" in failing(head, "cw-headctl", "token", "--join").stderr
    head.configure(listen)
    head.systemctl("restart", UNIT)
    head.run("cw-headctl", "token", "--join")
    info = head.api("GET", "/head/peerurl").data
    assert info["peer_url"] == f"https://{head.address}:52390"
    assert info["etcd_peer_url"] == f"https://{head.address}:{PEER_PORT}"
    heads.shut_down(head)


def test_a_port_in_use_is_named_when_the_cluster_forms(cluster: Cluster) -> None:
    """etcd-io/etcd#5688. The commands name the port, and leave no failing etcd behind."""
    first, second, _ = cluster.heads
    with port_in_use(first, PEER_PORT):
        assert f"another program uses port {PEER_PORT}" in failing(first, "cw-headctl", "token", "--join").stderr
        assert first.show(ETCD, "ActiveState") == "inactive"
    with port_in_use(second, PEER_PORT):
        second.run("sh", "-c", first.run("cw-headctl", "token", "--join").stdout)
        reports(second, f"another program uses port {PEER_PORT}")
    recovers(Cluster(cluster.run, [first, second]))


def test_a_member_keeps_its_data_while_its_port_is_in_use(formed: Cluster) -> None:
    """etcd-io/etcd#5688. The member keeps its data, and returns when the port is free."""
    other, _, head = formed.heads
    before = member_directories(head)
    stop_with_etcd(head)
    with port_in_use(head, ETCD_PORT):
        head.systemctl("start", UNIT)
        reports(head, f"another program uses port {ETCD_PORT}")
        reports(other, "2 of 3 voters answer")
        assert "heads evict" not in problems(other)
    recovers(formed)
    assert member_directories(head) == before


def test_the_mtu_is_named_when_large_packets_are_lost(formed: Cluster) -> None:
    """kubernetes/kubeadm#1353: a wrong MTU. Heartbeats arrive, but the head loses the database."""
    other, _, head = formed.heads
    with formed.run.network.dropped(head.name, "-i eth0 -m length --length 1401:65535"):
        image = {"name": "large", "description": "x" * 9000}
        wait_for(lambda: other.api("POST", "/images", image).status in (201, 409), "a write")
        reports(head, "the MTU")
        reports(head, "The heads are up")
        assert "heads evict" not in problems(other)
    recovers(formed)


def test_two_heads_can_swap_their_addresses(formed: Cluster) -> None:
    """k3d-io/k3d#550. etcd refuses a URL that another member has. With the old URLs, the two need the third head."""
    third, one, other = formed.heads
    for head, address in ((one, other.address), (other, one.address)):
        stop_with_etcd(head)
        set_address(head, address)
    for head in (one, other):
        head.systemctl("start", UNIT)

    def peer_urls() -> dict[str, list[str]]:
        return {each["name"]: each["peerURLs"] for each in ask_etcd(third, "cluster/member/list").get("members", [])}

    wanted = {head.uid: [f"https://{head.address}:{PEER_PORT}"] for head in formed.heads}
    wait_for(lambda: peer_urls() == wanted, "the new URLs", 90, pause=0.5)
    recovers(formed)


def test_a_head_works_and_names_the_cause_while_dns_does_not_answer(formed: Cluster) -> None:
    """etcd-io/etcd#7798, apprenda/kismatic#145. The head names the cause, and its lookups block no other work.

    It reaches the other heads at the addresses in their records. So it has the database, even without its own member.
    """
    other, _, head = formed.heads
    for each in formed.heads:
        write_hosts(each, formed.heads)
    for each in formed.heads:
        each.configure(f"[api]\nurl = https://{each.name}:{PORT}\n")
        each.systemctl("restart", UNIT)
    recovers(formed)
    head.write("/etc/hosts", "127.0.0.1 localhost\n")
    head.write("/etc/resolv.conf", "nameserver 10.77.0.1\noptions timeout:15 attempts:1\n")
    with formed.run.network.dropped(head.name, "-p icmp"):
        head.kill_for_good(ETCD)
        head.run("systemctl", "restart", UNIT, timeout=14)
        wait_for(lambda: head.api("POST", "/images", {"name": "no-dns"}).status in (201, 409), "a write", 30)
        everywhere(formed.heads, formed.well, "all heads to be up")
        assert f"`{other.address} {other.name}`" in head.run("cw-headctl", "doctor", check=False).stdout
        head.run("cw-headctl", "database", "backup", timeout=10)
        head.revive(ETCD)
        write_hosts(head, formed.heads)
        recovers(formed)
