"""Joining a cluster, on both sides."""

from __future__ import annotations

import asyncio
from typing import Annotated

import msgspec.structs
from msgspec import Meta, Struct
from typing_extensions import override

from agent import __version__
from agent.base.forms import normalize_url
from agent.cluster.join_client import JoinParameters
from agent.cluster.join_protocol import ClusterInfo, JoinRequest, JoinResponse
from agent.cluster.results import JoinResult, Step
from agent.web.request_context import RequestContext, Result, invalid_field
from agent.web.router import Route, RouteAccess


class JoinBody(Struct, frozen=True, forbid_unknown_fields=True):
    """The output of `cw-headctl token --join` on a head of the cluster."""

    url: Annotated[str, Meta(max_length=2048, description="URL of a head of the cluster")]
    token: Annotated[str, Meta(max_length=8192, description="A token of the cluster with HeadsJoin")]
    ca_sha256: Annotated[str, Meta(max_length=200, description="SHA-256 of that head's CA in DER")]
    force: Annotated[bool, Meta(description="Replace this head's own objects by those of the cluster")] = False
    witness: Annotated[bool, Meta(description="Only add a vote to the database, without becoming a head")] = False

    @override
    def __repr__(self) -> str:
        """Leave out the token."""
        return f"JoinBody({self.url!r})"


@Route("GET", "/head/peerurl", RouteAccess.PUBLIC, parameters=("uid",), data=ClusterInfo)
async def show_cluster_info(request: RequestContext) -> Result:
    """Show what a head must know before it joins. Nothing here is secret.

    With `uid`, the answer has this head's signature of that head's CA. Heads request it here because they may not trust
    each other's CA yet.
    """
    ctx = request.ctx
    identity, etcd, uid = ctx.identity(), ctx.etcd, request.query_param("uid")
    signature = await asyncio.to_thread(etcd.cross_sign_ca, uid) if etcd is not None and uid else None
    return Result(
        ClusterInfo(
            uid=identity.uid,
            cluster=ctx.members().cluster,
            store=ctx.store.backend,
            version=__version__,
            ca_pem=identity.ca_pem,
            run=ctx.run_id,
            peer_url=ctx.live.config.peer_url or identity.url,
            etcd_peer_url=etcd.peer_url if etcd is not None else None,
            signature=signature,
            signed_by=tuple(etcd.accepted_by) if etcd is not None else (),
        )
    )


@Route("GET", "/heads/join", RouteAccess.TOKEN, "HeadsJoin", data=JoinResponse)
async def show_join_info(request: RequestContext) -> Result:
    """List the heads of the cluster, for a head that is about to join."""
    return Result(request.ctx.join_server.describe_cluster())


@Route("POST", "/heads/join", RouteAccess.TOKEN, "HeadsJoin", body=JoinRequest, data=JoinResponse)
async def add_head(request: RequestContext) -> Result:
    """Add a head to the cluster. The same request again returns the same answer."""
    body = await request.body_as(JoinRequest)
    request.audit_fields["head_uid"] = body.uid
    return Result(await request.ctx.join_server.add_head(body, request.caller.claims))


@Route("POST", "/head/join", RouteAccess.ROOT, body=JoinBody, data=JoinResult)
async def join(request: RequestContext) -> Result:
    """Join a cluster. If this fails, nothing is changed."""
    body = await request.body_as(JoinBody)
    body = msgspec.structs.replace(body, url=normalize_url(body.url))
    if not body.url.startswith("https://"):
        raise invalid_field("url", "must be the URL of a head of the cluster, such as https://10.0.0.1:52390")
    if "@" in body.url:
        raise invalid_field("url", "must not contain a user or password: the journal shows it, and the token suffices")
    return Result(await request.ctx.membership.join(JoinParameters(**msgspec.structs.asdict(body))))


@Route("GET", "/head/join", RouteAccess.LOCAL, data=list[Step] | None)
async def show_join_progress(request: RequestContext) -> Result:
    """Show the steps of a running join, or null."""
    return Result(request.ctx.membership.steps)


@Route("DELETE", "/head/join", RouteAccess.ROOT, data=bool)
async def abort_join(request: RequestContext) -> Result:
    """Abort a join that has no answer yet."""
    return Result(await request.ctx.membership.abort_join())
