"""Refuses a join after which the etcd members could not reach each other by their names."""

from __future__ import annotations

import msgspec

from agent.base.errors import Conflict
from agent.cluster.join.protocol import JoinRequest, JoinResponse
from agent.heads.name_findings import WrongName, advise_wrong_names, describe_wrong_names, look_up_wrong_names
from agent.tls.cluster_members import Head


async def check_cluster_names(request: JoinRequest, cluster: JoinResponse) -> None:
    """Raise Conflict if the name of a head of the cluster is certainly wrong on the joining head."""
    # A record with the uid or the URL of the joining head is that of its predecessor.
    records = [head for uid, head in cluster.heads.items() if uid != request.uid and head.get("url") != request.url]
    wrong = await look_up_wrong_names(msgspec.convert(records, list[Head]))
    if certain := [one for one in wrong if one.is_certain]:
        raise Conflict(f"cannot join: {_explain(certain)}")


async def check_joining_name(request: JoinRequest, *, answers: bool) -> None:
    """Raise Conflict if the name of the joining head is wrong here. `answers`: its agent has answered at that name."""
    # Its peer URL will have the host of its URL.
    wrong = await look_up_wrong_names([Head(request.ssh_public, addresses=request.addresses, peer_url=request.url)])
    if any(one.is_certain or not answers for one in wrong):
        raise Conflict(_explain(wrong))


def _explain(wrong: list[WrongName]) -> str:
    return f"{describe_wrong_names(wrong)}. Before you join again, {advise_wrong_names(wrong)}"
