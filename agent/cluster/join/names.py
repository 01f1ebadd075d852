"""Refuses a join after which the etcd members could not reach each other by their names."""

import asyncio

import msgspec

from agent.base.errors import Conflict
from agent.cluster.join.protocol import JoinRequest, JoinResponse
from agent.heads.clock_findings import PEER_TIMEOUT
from agent.heads.name_findings import (
    WrongName,
    advise_wrong_names,
    describe_wrong_names,
    filter_running,
    look_up_wrong_names,
)
from agent.tls.cluster_members import Head


async def check_cluster_names(request: JoinRequest, cluster: JoinResponse, answered_by: str) -> None:
    """Raise Conflict if the name of a running head of the cluster is certainly wrong on the joining head.

    `answered_by` is the uid of the head that has sent `cluster`.
    """
    # A record with the uid or the URL of the joining head is that of its predecessor.
    records = {
        uid: head for uid, head in cluster.heads.items() if uid != request.uid and head.get("url") != request.url
    }
    heads = msgspec.convert(records, dict[str, Head])
    certain = [one for one in await look_up_wrong_names(list(heads.values())) if one.is_certain]
    up = [head for uid, head in heads.items() if uid == answered_by]
    deadline = asyncio.get_running_loop().time() + PEER_TIMEOUT
    if wrong := await filter_running(certain, up, [*heads.values(), _as_head(request)], deadline):
        raise Conflict(f"cannot join: {_explain(wrong)}")


async def check_joining_name(request: JoinRequest, *, answers: bool) -> None:
    """Raise Conflict if the name of the joining head is wrong here. `answers`: its agent has answered at that name."""
    wrong = await look_up_wrong_names([_as_head(request)])
    if any(one.is_certain or not answers for one in wrong):
        raise Conflict(_explain(wrong))


def _as_head(request: JoinRequest) -> Head:
    # Its peer URL will have the host of its URL.
    return Head(request.ssh_public, addresses=request.addresses, peer_url=request.url)


def _explain(wrong: list[WrongName]) -> str:
    return f"{describe_wrong_names(wrong)}. Before you join again, {advise_wrong_names(wrong)}"
