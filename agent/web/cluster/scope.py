"""`?scope=cluster`: every head answers the request for itself, and this head collects the answers."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, TypedDict
from uuid import uuid4

from msgspec import Raw

from agent.base.api.wire import SEARCH_ID_HEADER
from agent.base.errors import AgentError, Forbidden, InvalidValue
from agent.base.text.advice import Message, head
from agent.peers.head_status import HeadState
from agent.peers.messages import MAX_RELAYED_BYTES, PeerClient
from agent.web.cluster.forwarding import operator_headers
from agent.web.request.context import RequestContext, Result
from agent.web.router import API_PREFIX, SCOPE, Route

SCOPES = ("head", "cluster")
_CONCURRENT_READS = 4
_READ_TIMEOUT = 120.0
"""Seconds for the answer of another head, which may scan its store."""
_WRITE_TIMEOUT = 900.0
"""Seconds for a change on another head."""

ListHeads = Callable[[], Awaitable[Mapping[str, Mapping[str, Any]]]]
"""Returns the heads by uid, each with its `state`. Raises Unavailable."""


class ClusterScopeMeta(TypedDict):
    """With `scope=cluster`: the number of heads, and the uids of those whose answer is an error."""

    scope: str
    heads: int
    failed: list[str]


async def answer_in_scope(
    route: Route, request: RequestContext, peers: PeerClient, list_heads: ListHeads, self_uid: str
) -> Result:
    """Answer for this head, or for all heads by uid. If this head fails, its error is raised and no other is asked."""
    scope = request.query_param(SCOPE, "head")
    if scope not in SCOPES:
        raise InvalidValue(f"?{SCOPE}={scope[:20]} must be head or cluster")
    if scope == "head":
        return await route.handler(request)
    if request.caller.authenticated_by == "address":
        # The other heads would see this head's certificate, and their `[access] addresses` would not apply.
        raise Forbidden(
            f"?{SCOPE}=cluster needs a head's certificate, and the client is known by its address alone. "
            "Send the request to each head, or to the Unix socket",
            code="not-a-known-head",
        )
    heads, headers = await list_heads(), operator_headers(request, self_uid)
    headers[SEARCH_ID_HEADER] = uuid4().hex
    own = await route.handler(request)
    # A change takes the cluster's maintenance lock, so the heads make it one after the other.
    turn = asyncio.Semaphore(1 if route.is_write else _CONCURRENT_READS)

    async def ask(uid: str) -> dict[str, Any]:
        if heads[uid]["state"] == HeadState.DOWN:
            return _failure(AgentError(Message(t"{head(uid, 'head ')} is down"), code="down"))
        async with turn:
            return await _ask_head(request, peers, uid, headers, _WRITE_TIMEOUT if route.is_write else _READ_TIMEOUT)

    others = sorted(heads.keys() - {self_uid})
    answers = dict(zip(others, await asyncio.gather(*map(ask, others)), strict=True))
    failed = [uid for uid, answer in answers.items() if "code" in answer]
    data = {self_uid: {"data": own.data, **own.extra_fields, "meta": own.meta}, **answers}
    return Result(data, meta=ClusterScopeMeta(scope=scope, heads=len(data), failed=failed))


async def _ask_head(
    request: RequestContext, peers: PeerClient, uid: str, headers: Mapping[str, str], timeout: float
) -> dict[str, Any]:
    """Return another head's envelope without `success`. An error keeps `data` only if that lists what was done."""
    path = request.http.rel_url.without_query_params(SCOPE).raw_path_qs.removeprefix(API_PREFIX)
    try:
        response = await peers.request(
            uid,
            "GET" if request.http.method == "HEAD" else request.http.method,
            path,
            timeout=timeout,
            headers=headers,
            largest=MAX_RELAYED_BYTES,
            is_relayed=True,
        )
    except AgentError as err:
        return _failure(err)
    if response.status < 400 and "data" in response.envelope:
        return {name: value for name, value in response.envelope.items() if name != "success"}
    done = {"data": response.data} if isinstance(response.data, list | Raw) else {}
    return done | _failure(AgentError(response.message, code=response.code or "failed"))


def _failure(err: AgentError) -> dict[str, Any]:
    return {"reason": err.reason, "code": err.code} | ({} if err.message.is_plain else {"steps": err.message.steps})
