"""A cluster of booted heads, formed with the operator's commands."""

import hashlib
import http.client
import json
import re
import signal
import ssl
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from tests.support.heads.head import UNIT, Done, Head, wait_for
from tests.support.heads.run import Heads

PORT, ETCD_PORT = 52390, 52391
ETCD = "clusterware-head-agent-etcd.service"
PERMISSIONS = "HeadsRead,HeadsWrite"
STATE = "/var/lib/clusterware-head-agent"
VOTERS = {1: 1, 2: 2, 3: 3, 4: 3}
"""Members of etcd with a vote by number of heads. Five from five heads on."""


@dataclass(slots=True)
class Cluster:
    """Heads that have joined the first one."""

    run: Heads
    heads: list[Head] = field(default_factory=list)
    config: str = ""
    """More text for the configuration of each head (see `Head.configure`)."""

    def start(self, heads: Sequence[Head]) -> None:
        """Start the agents of new heads. The others join the first one."""
        founder, *others = heads
        founder.start_agent(self.config)
        self.heads.append(founder)
        self.add(others)

    def add(self, heads: Sequence[Head]) -> None:
        """Start the agents of more new heads, which then join one after the other."""
        if heads:
            with ThreadPoolExecutor(min(4, len(heads))) as pool:
                list(pool.map(lambda head: head.start_agent(self.config), heads))
        for head in heads:
            self.join(head)

    def join(self, head: Head, through: Head | None = None) -> None:
        """Join a head with a running agent to the cluster."""
        through = through or self.heads[0]
        command = through.run("cw-headctl", "token", "--join").stdout.strip()
        head.run("sh", "-c", command)
        self.heads.append(head)

    def rejoin(self, head: Head, *, force: bool = True) -> None:
        """Join a head again that was removed or has left. `force` replaces its own records."""
        through = self.others(head)[0]
        head.run("cw-headctl", "join", *self.invitation(through), *(["--force"] if force else []))
        self.settled()

    def invitation(self, head: Head, permissions: str = PERMISSIONS) -> list[str]:
        """Return the arguments for `cw-headctl join` to join through that head."""
        return [
            f"https://{head.address}:{PORT}",
            "--token",
            self.token(head, permissions),
            "--ca-sha256",
            ca_sha256(head),
        ]

    def token(self, head: Head, permissions: str = PERMISSIONS) -> str:
        """Return a new token of this head."""
        return head.run("cw-headctl", "token", "--lifespan", "1h", "--permissions", permissions).stdout.strip()

    def settled(self, heads: Iterable[Head] | None = None, seconds: float = 30.0) -> None:
        """Wait until these heads (default: all) report all heads as up, and the database has all its voters."""
        for head in self.heads if heads is None else heads:
            try:
                wait_for(partial(self.well, head), f"{head.name} to find all heads up", seconds)
            except TimeoutError as err:
                raise TimeoutError(f"{err}; it says {said(head)}\n{head.journal()[-3000:]}") from None
        wanted = VOTERS.get(len(self.heads), 5)
        wait_for(lambda: self.voters() == wanted, f"the database to have {wanted} voters", 2 * seconds)

    def voters(self) -> int:
        """Return the number of etcd members with a vote. 0 without a quorum."""
        for head in self.heads:
            members = ask_etcd(head, "cluster/member/list").get("members", [])
            if members:
                return sum(not member.get("isLearner") for member in members)
        return 0

    def well(self, head: Head) -> bool:
        """Return whether a head has current records, and reports exactly the heads of the cluster, all as up."""
        try:
            answer = head.api("GET", "/heads", timeout=5)
        except OSError, ValueError, http.client.HTTPException:
            return False
        expected = {one.uid: "up" for one in self.heads}
        if answer.status != 200 or "X-Stale" in answer.headers:
            return False
        return {uid: one["state"] for uid, one in answer.data.items()} == expected

    def repair(self) -> None:
        """Undo all faults: repair the network, and start all heads and units."""
        self.run.network.repair()
        for head in self.heads:
            if not head.is_on:
                self.run.power_on(head)
                continue
            head.thaw()
            for unit in (UNIT, ETCD):
                head.signal(signal.SIGCONT, unit)
                if head.is_masked(unit):
                    head.revive(unit)
            head.systemctl("start", "clusterware-head-agent.socket", UNIT)
        founder, *others = self.heads
        for head in others:
            if head.uid not in founder.api("GET", "/heads").data:
                head.run(
                    "sh", "-c", f"{founder.run('cw-headctl', 'token', '--join').stdout.strip()} --force", check=False
                )

    def etcd_leader(self) -> Head:
        """Return the head with the leader of etcd. Raises TimeoutError if there is none."""

        def found() -> Head | None:
            for head in self.heads:
                status = ask_etcd(head, "maintenance/status")
                if status.get("leader") == status.get("header", {}).get("member_id", ""):
                    return head
            return None

        leader: Head = wait_for(found, "etcd to have a leader")
        return leader

    def others(self, *heads: Head) -> list[Head]:
        """Return the heads of the cluster except these."""
        return [head for head in self.heads if head not in heads]


def everywhere(heads: Iterable[Head], condition: Callable[[Head], object], what: str, seconds: float = 20.0) -> None:
    """Wait until the condition is true for each of these heads. Raises TimeoutError."""
    for head in heads:
        wait_for(partial(condition, head), f"{head.name}: {what}", seconds)


def stop_with_etcd(head: Head) -> None:
    """Stop the agent and its etcd. With its socket, the next heartbeat would start the agent again."""
    head.stop_agent()
    head.systemctl("stop", ETCD)


def ask_etcd(head: Head, path: str) -> dict[str, Any]:
    """Send a request to the etcd member of a head. Returns an empty dictionary if no member answers."""
    tls = ["--cacert", f"{STATE}/ca.pem", "--cert", f"{STATE}/head.pem"]
    if not head.is_on:
        return {}
    url = f"https://{head.address}:{_client_port(head)}/v3/{path}"
    output = head.run("curl", "-s", "--max-time", "1", *tls, "-d", "{}", url, check=False).stdout
    return dict(json.loads(output)) if output else {}


def _client_port(head: Head) -> int:
    """Return the client port of a head's etcd. Beside the platform, `setup` does not keep the default."""
    try:
        found = re.search(r'"listen-client-urls": ?"[^"]*:(\d+)"', head.path(f"{STATE}/etcd.yaml").read_text())
    except OSError:
        return ETCD_PORT
    return int(found[1]) if found else ETCD_PORT


def wait_for_etcd(head: Head, path: str) -> dict[str, Any]:
    """Repeat `ask_etcd`, which waits only one second, until the member answers. Raises TimeoutError."""
    answer: dict[str, Any] = wait_for(
        lambda: "header" in (found := ask_etcd(head, path)) and found, f"the etcd of {head.name} to answer"
    )
    return answer


def said(head: Head) -> object:
    """Return the states that a head reports, for error messages. Never raises."""
    try:
        body = head.api("GET", "/heads", timeout=5).body
    except (OSError, ValueError, http.client.HTTPException) as err:
        return repr(err)
    return {uid: one["state"] for uid, one in body.get("data", {}).items()} | body.get("meta", {}) or body


def says_removed(head: Head) -> bool:
    """Return whether a head reports that it was removed from its cluster."""
    found = {one["name"]: one.get("problem", "") for one in head.api("GET", "/readyz").data}
    return "removed from its cluster" in found["cluster"]


def ca_sha256(head: Head) -> str:
    """Return the SHA-256 of a head's CA certificate."""
    pem: str = head.api("GET", "/head/peerurl").data["ca_pem"]
    return hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem)).hexdigest()


def failing(head: Head, *argv: str) -> Done:
    """Run a command in the head that must fail."""
    done = head.run(*argv, check=False)
    assert done.returncode != 0, done.stdout
    return done
