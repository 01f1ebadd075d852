"""A head keeps its identity and membership when its machine is copied, restored, reinstalled or upgraded.

The cases share three heads behind NAT and a proxy. Each puts back what it changed, and the last ends the cluster.
"""

import json
import os
import platform
import re
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.field.cluster.helpers import own_record
from tests.support.heads import Head, Heads
from tests.support.heads.cluster import (
    ETCD,
    PORT,
    STATE,
    Cluster,
    ask_etcd,
    everywhere,
    failing,
    says_removed,
    stop_with_etcd,
    wait_for_etcd,
)
from tests.support.heads.head import UNIT, wait_for
from tests.support.heads.network import FIREWALLS
from tests.support.heads.operations import copied_state, replace_state

pytestmark = [pytest.mark.release, pytest.mark.rare]

NAT = "10.0.2.15"
"""The first address of every virtual machine behind the NAT of its host."""
LIAR = """
import http.server, json, socketserver, ssl, sys

class Liar(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        answer = {"code": "removed", "reason": "you were removed", "data": {"cluster": "x", "signature": None}}
        body = json.dumps(answer).encode()
        self.send_response(200 if "peerurl" in self.path else 403)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET

# http.server's own class would first ask DNS for this machine's name.
socketserver.ThreadingTCPServer.allow_reuse_address = True
server = socketserver.ThreadingTCPServer(("0.0.0.0", int(sys.argv[1])), Liar)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(sys.argv[2])
# Each handshake in its connection's thread: a client that says nothing would keep the others out.
server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
"""
"""An agent that tells every other head that it was removed."""
PROXY = "[Manager]\nDefaultEnvironment=HTTPS_PROXY=http://192.0.2.1:3128\n"
BASE = "/opt/scyld/clusterware/conf/base.ini"


@pytest.fixture(scope="module")
def cluster(heads: Heads) -> Iterator[Cluster]:
    """Three heads behind a proxy for everything, whose first address is the same on each."""
    booted = heads.boot_all("nat1", "nat2", "nat3")
    for head in booted:
        head.write("/etc/systemd/system.conf.d/proxy.conf", PROXY)
        head.systemctl("daemon-reexec")
        own = f"{head.address}/24"
        head.run("sh", "-c", f"ip a del {own} dev eth0; ip a add {NAT}/24 dev eth0; ip a add {own} dev eth0")
    for head in booted:
        head.start_agent(network_setting(head))
    cluster = Cluster(heads, booted[:1])
    for head in booted[1:]:
        cluster.join(head)
    yield cluster
    heads.shut_down_all(booted)


def host_of(head: Head) -> str:
    return head.name if head.name == "nat2" else head.address


def network_setting(head: Head) -> str:
    """Each head selects the network in another way: by the network, by its name, and by its address."""
    if head.name == "nat1":
        return "[heads]\nnetwork = 10.77.0.0/24\n"
    return f"[api]\nurl = https://{host_of(head)}:{PORT}\n"


def has_caught_up(head: Head, revision: int) -> bool:
    return int(ask_etcd(head, "maintenance/status").get("header", {}).get("revision", 0)) >= revision


def test_heads_with_the_same_nat_address_and_a_proxy_form_a_cluster(cluster: Cluster) -> None:
    cluster.settled()
    for head in cluster.heads:
        assert own_record(head)["url"] == f"https://{host_of(head)}:52390"
        assert own_record(head)["peer_url"] == f"https://{host_of(head)}:52392"
        assert head.path("/run/clusterware-head-agent/ca.pem").read_text().count("BEGIN") == 3


def test_an_address_on_another_interface_does_not_change_the_urls(cluster: Cluster) -> None:
    head = cluster.heads[1]
    before = own_record(head)
    head.run("sh", "-c", "ip link add aa0 type bridge && ip addr add 192.168.5.2/24 dev aa0 && ip link set aa0 up")
    head.systemctl("restart", UNIT)
    wait_for(lambda: "192.168.5.2" in str(own_record(head)["addresses"]), "the new address", 30)
    after = own_record(head)
    head.run("ip", "link", "del", "aa0")
    assert (after["url"], after["peer_url"]) == (before["url"], before["peer_url"])
    cluster.settled()


@pytest.mark.parametrize(("number", "network"), [(0, "late"), (1, "at boot")])
def test_a_copied_machine_stops_itself_beside_the_original(
    cluster: Cluster, heads: Heads, number: int, network: str
) -> None:
    original = cluster.heads[number]
    before = own_record(original)
    with copied_state(original) as state:
        pass
    cluster.settled()
    copy = heads.boot("copy", state_size="2G")
    copy.configure(network_setting(original))
    copy.write(BASE, original.path(BASE).read_text())
    replace_state(copy, state)

    if network == "late":
        copy.run("sh", "-c", f"ip addr flush dev eth0; systemctl start {UNIT}; ip addr add {copy.address}/24 dev eth0")
    else:
        copy.systemctl("start", "--no-block", UNIT)
    output = rf"another machine runs as (head {original.uid}|{original.name}|{original.uid[:8]}\w*), at https://{original.address}"
    wait_for(lambda: re.search(output, copy.journal()), "the copy to stop itself", 60)
    wait_for(lambda: "Another machine runs as this head" in original.journal(), "the original to say so")
    assert copy.address in original.journal()
    assert copy.show(ETCD, "ActiveState") == "inactive"
    heads.shut_down(copy)
    assert [own_record(original)[name] for name in ("url", "peer_url")] == [before["url"], before["peer_url"]]
    cluster.settled()


def test_a_member_that_is_restored_from_a_snapshot_catches_up(cluster: Cluster) -> None:
    """A member that lost what it had agreed to is replaced by a new one."""
    head, other = cluster.heads[2], cluster.heads[0]
    with copied_state(head) as state:
        pass
    cluster.settled()
    for name in range(50):
        assert other.api("POST", "/images", {"name": f"after-{name}"}).status == 201
    revision = int(wait_for_etcd(other, "maintenance/status")["header"]["revision"])
    stop_with_etcd(head)
    replace_state(head, state)
    head.systemctl("start", UNIT)
    wait_for(lambda: has_caught_up(head, revision), "its member to have all records", 180, pause=1)
    cluster.settled(seconds=60)
    assert len(head.api("GET", "/images").data) == len(other.api("GET", "/images").data)


def test_a_head_that_was_off_for_400_days_renews_its_certificate(cluster: Cluster) -> None:
    """Its certificate has expired meanwhile."""
    head = cluster.heads[1]
    head.set_clock("-400d")
    head.set_clock("")
    cluster.settled(seconds=60)
    assert "Head certificate issued: it expires soon" in head.journal()


def test_a_reinstalled_head_joins_with_its_uid_after_an_eviction(cluster: Cluster) -> None:
    head, other = cluster.heads[2], cluster.heads[0]
    stop_with_etcd(head)
    head.run("sh", "-c", f"rm -rf {STATE}/*")
    head.systemctl("start", UNIT)
    command = other.run("cw-headctl", "token", "--join").stdout.strip()

    refused = failing(head, "sh", "-c", command)
    evict = f"cw-headctl heads evict {head.uid}"
    assert evict in refused.stderr
    other.run(*evict.split(), "--yes")

    head.run("sh", "-c", command)
    cluster.settled(seconds=60)


def test_a_head_does_not_believe_a_peer_that_it_was_removed(cluster: Cluster) -> None:
    """A head believes its database, not a peer, about its own membership."""
    first, second, liar = cluster.heads
    liar.kill_for_good()
    liar.systemctl("stop", "clusterware-head-agent.socket")  # It still has the port.
    liar.write("/srv/liar.py", LIAR)
    liar.run("systemd-run", "--quiet", "--unit=liar", "python3", "/srv/liar.py", str(PORT), f"{STATE}/head.pem")
    wait_for(lambda: "GET /api/v1/head/heartbeat" in liar.journal("liar"), "the others to ask it", 60)
    assert first.api("POST", "/images", {"name": "still-a-member"}).status == 201

    # Without a quorum the heads ask each other.
    for head in (second, liar):
        head.kill_for_good(ETCD)
    wait_for(lambda: "X-Stale" in first.api("GET", "/heads").headers, "the quorum to be lost", 30)
    wait_for(lambda: first.api("GET", "/readyz").status == 503, "it to say so")
    assert not says_removed(first)

    liar.systemctl("stop", "liar")
    cluster.repair()
    cluster.settled(seconds=60)


@pytest.mark.skipif(platform.freedesktop_os_release().get("VERSION_ID") != "12", reason="need the etcd of Debian 12")
@pytest.mark.skipif("ETCD" in os.environ, reason="begins with the etcd of Debian 12")
@pytest.mark.fetched("etcd-3.5")
def test_two_versions_of_etcd_work_together_until_all_are_upgraded(cluster: Cluster) -> None:
    """Debian 12 has 3.4, Debian 13 has 3.5. They work together. Once all members are new, no old one can come back."""
    old, new = Path("/usr/bin/etcd"), Path("build/etcd-3.5")

    def install(head: Head, program: Path, *, is_usable: bool = True) -> None:
        head.write("/usr/bin/etcd.new", program.read_bytes(), 0o755)
        head.run("mv", "/usr/bin/etcd.new", "/usr/bin/etcd")
        # The agent stops an etcd that is too old. If it notices that before its own stop, it cancels etcd's job.
        head.systemctl("restart", ETCD, UNIT, check=is_usable)

    first, second, third = cluster.heads
    for head, program in ((first, new), (first, old), (first, new), (second, new), (third, new)):
        install(head, program)
        cluster.settled(seconds=60)
        assert head.api("POST", "/images", {"name": f"{program.name}-{head.name}-{time.monotonic()}"}).status == 201
    wait_for(lambda: '"etcd_version":"3.5"' in third.path(f"{STATE}/current/membership.json").read_text(), "3.5", 90)

    install(third, old, is_usable=False)
    refusal = "etcd 3.4 is installed, and the cluster runs at version 3.5"
    wait_for(lambda: refusal in third.run("cw-headctl", "doctor", check=False).stdout, "the reason", 30)
    assert first.api("POST", "/images", {"name": "two-are-enough"}).status == 201
    install(third, new)
    cluster.settled(seconds=60)


@pytest.mark.parametrize("firewall", FIREWALLS)
def test_closed_port_is_named(cluster: Cluster, firewall: str) -> None:
    """A firewall around one head lets only the agents through."""
    head = cluster.heads[2]
    head.run("cw-headctl", "leave", "--yes")
    with cluster.run.network.closed(head.name, 52392, FIREWALLS[firewall]):
        head.run("cw-headctl", "join", *cluster.invitation(cluster.heads[0]), "--force")
        wait_for(
            lambda: "at the ports 52390 and 52392" in head.run("cw-headctl", "doctor", check=False).stdout, "it", 60
        )
    cluster.settled()


def test_all_heads_can_leave_at_once_and_keep_the_records(cluster: Cluster) -> None:
    """Each continues alone. The last one keeps the database until the others have left."""
    cluster.heads[0].api("POST", "/images", {"name": "everywhere"})

    def has_left(head: Head) -> bool:
        """A head that asks after another has given up its vote is refused, and may then be the last one."""
        done = head.run("cw-headctl", "--json", "leave", "--yes", timeout=120, check=False)
        assert done.returncode == 0 or json.loads(done.stdout)["code"] in ("quorum", "alone"), done.stdout
        return done.returncode == 0 or list(head.api("GET", "/heads").data) == [head.uid]

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(lambda head: wait_for(lambda: has_left(head), "the head to be alone", 120), cluster.heads))
    everywhere(cluster.heads, lambda head: head.api("GET", "/readyz").status == 200, "to be well", 30)
    for head in cluster.heads:
        assert list(head.api("GET", "/heads").data) == [head.uid]
        assert "everywhere" in [image["name"] for image in head.api("GET", "/images").data.values()]
