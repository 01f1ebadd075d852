"""The messages between a joining head and a cluster, and the conditions that both sides check.

The join request uses the token and writes the head's record in one transaction. So the joining head can repeat the
request, at any head of the cluster, until it gets an answer.
"""

from collections.abc import Mapping
from datetime import datetime
from typing import Annotated, Any
from urllib.parse import urlsplit

import msgspec
from msgspec import Meta, Struct

from agent import __version__
from agent.base.api.endpoint import Endpoint
from agent.base.errors import Conflict
from agent.base.host.versions import is_at_least
from agent.base.text.advice import Message, command
from agent.base.text.formatting import rfc3339
from agent.config.mode import DEV_ADDRESS
from agent.heartbeat.message import PROTOCOL
from agent.peers.membership_state import Evidence, MembershipReport, OwnMembership, weigh_report
from agent.peers.messages import PeerResponse
from agent.records.record_store import ETCD
from agent.web.request.token_claims import LEEWAY

OLDEST_VERSION = "0.18.0"
"""The last release. No older agent can be in a cluster with this one. A newer one decides for itself."""

EtcdClusterId = Annotated[str, Meta(pattern="^[0-9a-fA-F]*$")]
"""In hex. Empty if it is not known."""


class JoinRequest(Struct, frozen=True, kw_only=True):
    """The body of POST /heads/join: the record of the joining head, and its version."""

    uid: str
    ssh_public: str
    ca_pem: str
    key_sha256: str
    addresses: tuple[str, ...]
    url: str
    description: str = ""
    time: Annotated[datetime, Meta(tz=True)]
    version: str
    protocol: int
    witness: bool = False


class HeadEndpoint(Struct, frozen=True):
    """The URL of a head's agent, and the CA that its certificate must come from."""

    url: str
    ca_pem: str


class JoinResponse(Struct, frozen=True):
    """The answer to a join request. `etcd` is the id of the etcd cluster; `heads` has all records by uid."""

    cluster: str
    etcd: EtcdClusterId
    heads: dict[str, dict[str, Any]]
    site_etcd: bool = False
    """True if the site runs the etcd. Then the configuration of the joining head must name it too."""

    def endpoints(self) -> dict[str, HeadEndpoint]:
        """Return where the heads answer, by uid."""
        return {
            uid: HeadEndpoint(head["url"], head["ca_pem"])
            for uid, head in self.heads.items()
            if head.get("url") and head.get("ca_pem")
        }


class ClusterInfo(Struct, frozen=True):
    """The answer to GET /head/peerurl. It is public, and proves nothing by itself."""

    uid: str
    cluster: str
    store: str
    version: str
    ca_pem: str
    run: str = ""
    """Identifies the run of the agent. Two runs at the same time are two machines with one uid."""
    peer_url: str | None = None
    """The URL at which a new head joins. If the platform's base.ini has an `etcd.peer_url`, it is that one."""
    etcd_peer_url: str | None = None
    """The URL of this head's etcd member for other members. None without a member."""
    signature: str | None = None
    """A certificate for the caller's CA, signed by this head, PEM. None if the caller is no head of the cluster."""
    signed_by: tuple[str, ...] = ()
    """The heads whose etcd members accept the member of this head."""
    membership: MembershipReport | None = None
    """What this head's records say about the head in `?uid=`. None without that parameter."""


def weigh_answer(own: OwnMembership, answer: PeerResponse, member_for: float) -> Evidence:
    """Return what an answer to GET /head/peerurl?uid= shows. `member_for` is that of `weigh_report`."""
    try:
        info = msgspec.convert(answer.data, ClusterInfo)
    except msgspec.ValidationError:
        return Evidence.NONE
    if info.membership is None:
        return Evidence.NONE
    uses_etcd = info.store == ETCD
    return weigh_report(own, info.membership, cluster=info.cluster, uses_etcd=uses_etcd, member_for=member_for)


def check_version(version: str, whose: str) -> None:
    """Raise Conflict if the agent on the other side of a join is too old. `whose` names that side."""
    if not is_at_least(version, OLDEST_VERSION):
        raise Conflict(
            f"{whose} has version {version[:40]}, and version {__version__} needs {OLDEST_VERSION} or newer on the "
            "other heads: upgrade it first",
            code="version",
        )


def check_protocol(protocol: int, version: str, own_version: str) -> None:
    """Raise Conflict if the protocol of a joining head differs from this one's by more than 1."""
    if abs(protocol - PROTOCOL) <= 1:
        return
    older = "the joining head's agent" if protocol < PROTOCOL else "the cluster's agents"
    raise Conflict(
        f"the joining head's agent has version {version[:40]} (protocol {protocol}) and the cluster's {own_version} "
        f"(protocol {PROTOCOL}), which cannot work together: upgrade {older} first",
        code="version",
    )


def check_same_kind(joining_head: Mapping[str, Any], cluster_head: Mapping[str, Any]) -> None:
    """Raise Conflict if only one of two records is that of an agent with --dev.

    Any user can run such an agent, and other machines cannot reach it.
    """
    if _is_dev_agent(joining_head) == _is_dev_agent(cluster_head):
        return
    which = "the joining head" if _is_dev_agent(joining_head) else "the cluster"
    raise Conflict(
        f"only {which} runs with --dev, on a loopback address. Such agents join only each other", code="unsupported"
    )


def _is_dev_agent(record: Mapping[str, Any]) -> bool:
    """Its URL has a loopback address, and it has no other address."""
    return not record.get("addresses") and urlsplit(record.get("url") or "").hostname == DEV_ADDRESS


def check_clocks(joining_head: datetime, cluster: datetime) -> None:
    """Raise Conflict if two clocks differ by more than tokens allow."""
    difference = abs(joining_head - cluster)
    if difference > LEEWAY:
        apart = f"{difference.total_seconds():.0f}"
        allowed = f"{LEEWAY.total_seconds():.0f}"
        raise Conflict(
            Message(
                t"the clocks are {apart} s apart, and {allowed} s are allowed: it is {rfc3339(joining_head)} on "
                t"the joining head and {rfc3339(cluster)} in the cluster. To see which clock is wrong, run: "
                t"{command('chronyc', 'tracking', on='other')}"
            ),
            code="clock",
        )


SHOW_CLUSTER = Endpoint("GET", "/heads/join", JoinResponse)
ADD_HEAD = Endpoint("POST", "/heads/join", JoinResponse, body=JoinRequest)
