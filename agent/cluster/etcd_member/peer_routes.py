"""Routes for the agents of other heads: requests to this head's etcd member.

The etcd member accepts connections only from this agent. The agent checks the other head's certificate at each request,
so a removed head is refused at once.
"""

from collections.abc import AsyncGenerator
from typing import Any

from agent.base.api.endpoint import Endpoint
from agent.base.errors import Unavailable
from agent.cluster.etcd_member.supervisor import MemberSupervisor
from agent.peers.messages import MAX_LIST_RESPONSE_BYTES
from agent.records.record_store import RecordStore
from agent.web.request.context import RequestContext, Result, read_body
from agent.web.router import Route, RouteAccess

ETCD_PREFIX = "/database/etcd"
ETCD_PATHS = (
    "v3/kv/range",
    "v3/kv/txn",
    "v3/watch",
    "v3/cluster/member/list",
    "v3/kv/compaction",
    "v3/maintenance/status",
    "v3/maintenance/alarm",
    "v3/maintenance/defragment",
    "v3/maintenance/transfer-leadership",
)
"""Requests for records, for a clean of the database, and for the lead. No request changes the etcd members."""


async def forward_to_etcd(request: RequestContext, etcd: MemberSupervisor | None, store: RecordStore) -> Result:
    """Forward a request of another head to this head's etcd member."""
    if etcd is None or not store.has_quorum:
        raise Unavailable("this head has no connection to the quorum of the database", code="no-member")
    path = request.http.path.rpartition(f"{ETCD_PREFIX}/v3/")[2]
    body = await read_body(request.http, MAX_LIST_RESPONSE_BYTES)

    async with etcd.cluster.forward(path, body) as (status, parts):
        if path != "watch":
            answer = b"".join([part async for part in parts])
            # Sent even if the request removed the other head from the cluster. Otherwise that head would repeat it.
            return Result(body=answer, status=status)

        async def chunks() -> AsyncGenerator[bytes]:
            async for part in parts:
                yield part

        return await request.stream(chunks(), "application/json", status)


def _etcd_route(path: str, etcd: MemberSupervisor | None, store: RecordStore) -> Route:
    # The other head logs what it changed, and for whom. So this head does not log the request as a change.
    route = Route(
        Endpoint("POST", f"{ETCD_PREFIX}/{path}", dict[str, Any]),
        RouteAccess.OTHER_HEAD,
        media_types=("application/json",),
        read_only=True,
        has_transient_refusals=True,
    )
    return route(forward_to_etcd).bind(etcd, store)


def routes(etcd: MemberSupervisor | None, store: RecordStore) -> list[Route]:
    """Return a route for each of `ETCD_PATHS`. `etcd` is None on a single head, and if the site runs etcd."""
    return [_etcd_route(path, etcd, store) for path in ETCD_PATHS]
