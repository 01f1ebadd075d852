"""Detects that a cluster has split. After `database recover`, the other heads may return and accept writes too."""

import asyncio
from collections.abc import Collection, Mapping
from datetime import datetime, timedelta
from typing import Any

from agent.base.errors import AgentError
from agent.base.text.formatting import rfc3339
from agent.peers.pinned_ca_client import PinnedCaClient
from agent.records.cluster_records import CLUSTER_RECORD_UID
from agent.records.record import Kind
from agent.records.record_store import RecordStore
from agent.tls.cluster_members import ClusterMembers

LOST_HEADS_TTL = timedelta(days=30)
"""A recovered head looks for the lost heads for this time."""
_TIMEOUT = 0.5
"""Seconds. Most of the asked heads are switched off, and an operator waits."""


def standalone_cluster(
    cluster_id: str, former: ClusterMembers, now: datetime, lost: Collection[str] = ()
) -> dict[str, Any]:
    """Return the cluster record of a head that continues alone. The heads in `lost` do not know about that."""
    return {"id": cluster_id, "made": rfc3339(now), "former": former.cluster, "lost": _endpoints(former, lost)}


async def find_split_heads(
    store: RecordStore, client: PinnedCaClient, members: ClusterMembers, down: Collection[str], now: datetime
) -> tuple[list[str], list[str]]:
    """Return the heads of `down` that run in another cluster, and the lost heads that run in the former one."""
    record = await store.get(Kind.CLUSTER, CLUSTER_RECORD_UID)
    cluster = record.body if record else {}
    is_recent = cluster.get("made", "") > rfc3339(now - LOST_HEADS_TTL)
    lost = {uid: one for uid, one in cluster.get("lost", {}).items() if is_recent and uid not in members.heads}
    asked = _endpoints(members, down) | lost
    answers = await asyncio.gather(*(_cluster_of(client, uid, endpoint) for uid, endpoint in asked.items()))
    clusters = dict(zip(asked, answers, strict=True))
    return (
        [uid for uid in down if clusters.get(uid) not in (None, members.cluster)],
        [uid for uid in lost if clusters[uid] == cluster["former"]],
    )


def _endpoints(members: ClusterMembers, uids: Collection[str]) -> dict[str, dict[str, str]]:
    return {
        uid: {"url": head.url, "ca_pem": head.ca_pem}
        for uid, head in members.heads.items()
        if uid in uids and head.url and head.ca_pem
    }


async def _cluster_of(client: PinnedCaClient, uid: str, endpoint: Mapping[str, str]) -> str | None:
    """Ask a head for the id of its cluster. Returns None if it does not answer."""
    try:
        answer = await client.request(
            endpoint["url"], endpoint["ca_pem"], None, "GET", "/head/peerurl", head=uid, timeout=_TIMEOUT
        )
    except AgentError:
        return None
    return answer.data.get("cluster") if isinstance(answer.data, dict) else None
