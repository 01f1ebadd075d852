"""The removal of a head must not disturb the other heads, and must end all its connections to their etcd."""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest

from tests.support.heads import Head, Heads
from tests.support.heads.cluster import ETCD, STATE, Cluster, everywhere
from tests.support.heads.head import wait_for
from tests.support.heads.writing import missing, writing

pytestmark = pytest.mark.release

PEER_PORT = 52392


@pytest.fixture(scope="module")
def cluster(heads: Heads) -> Iterator[Cluster]:
    cluster = Cluster(heads)
    machines = heads.boot_all("evict1", "evict2", "evict3", state_size="600M")
    cluster.start(machines)
    cluster.settled()
    yield cluster
    heads.shut_down_all(machines)


@contextmanager
def open_connection(head: Head, to: Head) -> Iterator[subprocess.Popen[bytes]]:
    """Send requests to the peer port of another head over one connection. The process ends with the first refusal."""
    tls = ("--insecure", "--cert", f"{STATE}/peer.pem", "--key", f"{STATE}/head.pem")
    urls = f"https://{to.address}:{PEER_PORT}/version?[1-400]"
    command = head.argv("curl", "-sS", "--http1.1", "--no-buffer", "--fail-early", "--rate", "2/s", *tls, urls)
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout is not None
            assert b"etcdserver" in process.stdout.read(20)
            yield process
        finally:
            process.kill()


@contextmanager
def reload_without_effect(heads: list[Head]) -> Iterator[None]:
    """Let a reload of etcd succeed on these heads, and close no connection."""
    drop_in = f"/etc/systemd/system/{ETCD}.d/60-no-effect.conf"
    for head in heads:
        head.write(drop_in, "[Service]\nExecReload=\nExecReload=/bin/true\n")
        head.systemctl("daemon-reload")
    try:
        yield
    finally:
        for head in heads:
            head.path(drop_in).unlink()
            head.systemctl("daemon-reload")


def evict_with_open_connections(cluster: Cluster, head: Head) -> None:
    """Evict a head that keeps connections to the others, and wait until they have closed them."""
    rest = cluster.others(head)
    with ExitStack() as stack:
        connections = [stack.enter_context(open_connection(head, other)) for other in rest]
        rest[0].run("cw-headctl", "heads", "evict", head.uid, "--yes")
        wait_for(lambda: all(one.poll() for one in connections), "the connections to be closed", 30)
    everywhere(rest, lambda other: not other.path(f"{STATE}/etcd.needs-reload").exists(), "to finish the eviction")


def test_no_change_is_refused_when_one_of_three_heads_is_evicted(cluster: Cluster) -> None:
    """The two other members were restarted to end their connections. Each restart cost the quorum."""
    leader = cluster.etcd_leader()
    head = cluster.others(leader)[0]
    rest = cluster.others(head)
    processes = [other.show(ETCD, "MainPID") for other in rest]

    with writing(rest, 0.2) as written:
        evict_with_open_connections(cluster, head)

    assert [other.show(ETCD, "MainPID") for other in rest] == processes
    assert [one.refusals for one in written] == [[], []]
    wait_for(lambda: not missing(rest[0], written), "all acknowledged writes")
    cluster.rejoin(head)


HOLD_CONNECTIONS = f"""
import socket, sys
pairs = []
for port in ({PEER_PORT}, 2222):
    server = socket.create_server(("127.0.0.1", port))
    pairs.append((socket.create_connection(("127.0.0.1", port)), server.accept()[0]))
print("connected", flush=True)
sys.stdin.read()
for client, accepted in pairs:
    accepted.sendall(b"x")
    assert client.recv(1) == b"x"
"""


def test_a_reload_of_etcd_ends_only_its_own_connections(cluster):
    head = cluster.heads[0]
    head.write(f"/etc/systemd/system/{ETCD}.d/60-environment.conf", "[Service]\nEnvironment=\n")
    head.systemctl("daemon-reload")
    command = head.argv("python3", "-c", HOLD_CONNECTIONS)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as program:
        program.stdout.readline()
        before = head.run("ss", "-Htn", "src", f"{head.address}:{PEER_PORT}").stdout.split()[4::5]
        head.systemctl("reload", ETCD)
        after = head.run("ss", "-Htn", "src", f"{head.address}:{PEER_PORT}").stdout.split()[4::5]
    assert program.returncode == 0
    assert before
    assert not {*before} & {*after}
    cluster.settled()


def test_no_change_is_refused_while_a_head_rotates_its_ca(cluster: Cluster) -> None:
    """Both other heads restarted their etcd at once, because they could not close its connections."""
    leader = cluster.etcd_leader()
    others = cluster.others(leader)
    processes = {head.name: head.show(ETCD, "MainPID") for head in others}

    with reload_without_effect(others), writing(others, 0.1) as written:
        leader.run("cw-headctl", "ca", "rotate", timeout=240)
        everywhere(others, lambda head: not head.path(f"{STATE}/etcd.needs-reload").exists(), "to close them", 90)

    assert [one.refusals for one in written] == [[], []]
    assert all(head.show(ETCD, "MainPID") != processes[head.name] for head in others)
    cluster.settled()


def test_etcd_is_restarted_if_its_connections_cannot_be_closed_from_outside(cluster: Cluster) -> None:
    """Without CONFIG_INET_DIAG_DESTROY, `ss --kill` does nothing, and succeeds. Then a restart of etcd ends them."""
    restricted, other, head = cluster.heads
    processes = {one.name: one.show(ETCD, "MainPID") for one in (restricted, other)}

    with reload_without_effect([restricted]):
        evict_with_open_connections(cluster, head)

    assert [one.show(ETCD, "MainPID") != processes[one.name] for one in (restricted, other)] == [True, False]
    assert "Database member restarted" in restricted.journal()
