"""Heads that stop or go. A removal names the files that only this head has, and may need a recovery."""

from collections.abc import Collection

from msgspec.structs import replace

from agent.base.api.wire import steps_of
from agent.base.errors import Forbidden
from agent.cluster.lifecycle.down_heads import evict_down_heads
from agent.cluster.lifecycle.manager import MembershipManager
from agent.cluster.provider_survey import SurveyProviders
from agent.heads.routes import cluster_view_meta
from agent.heads.service import HeadService
from agent.heads.sole_files import FindSoleFiles, SoleFiles, sole_files_meta, try_find_sole_files
from agent.heads.wire import (
    CHECK_STOP,
    EVICT_DOWN,
    EVICT_HEAD,
    EVICT_PLANNED,
    LIST_SOLE_FILES,
    DownHead,
    KeptHead,
    StopCheck,
)
from agent.tokens.wire import tokens_meta
from agent.web.request.audit import Audit
from agent.web.request.context import RequestContext, Result
from agent.web.request.plans import plan_meta
from agent.web.request.token_claims import ADMIN_PERMISSION
from agent.web.router import Route, RouteAccess

_EVICT_DOWN_AUDIT = Audit(
    "evict", "evicted", "<{forwarded_to:if}heads that are down|{head_uid:uid}|the heads that are down>"
)
"""In a forwarded request, `head_uid` is the head that was asked."""


@Route(
    EVICT_DOWN,
    RouteAccess.TOKEN,
    "HeadsWrite",
    flags=("dry_run", "force"),
    extra_fields={"kept": list[KeptHead]},
    audit=_EVICT_DOWN_AUDIT,
)
async def delete_down_heads(
    request: RequestContext, heads: HeadService, membership: MembershipManager, find: FindSoleFiles
) -> Result[list[DownHead]]:
    """Remove the heads that are down from the cluster.

    In a cluster of two whose other head is down, `force` makes this head continue alone. The agent restarts for this.
    """
    return await _evict(request, heads, membership, find, None)


@Route(
    EVICT_PLANNED,
    RouteAccess.TOKEN,
    "HeadsWrite",
    flags=("force",),
    extra_fields={"kept": list[KeptHead]},
    audit=_EVICT_DOWN_AUDIT,
)
async def evict_planned(
    request: RequestContext, heads: HeadService, membership: MembershipManager, find: FindSoleFiles
) -> Result[list[DownHead]]:
    """Remove only those heads that a plan names, if they are still down."""
    return await _evict(request, heads, membership, find, (await request.body_as(EVICT_PLANNED.body)).plan)


async def _evict(
    request: RequestContext,
    heads: HeadService,
    membership: MembershipManager,
    find: FindSoleFiles,
    plan: Collection[str] | None,
) -> Result:
    dry_run = request.flag("dry_run")
    force = request.flag("force")
    if force and not request.caller.has_root_rights:
        raise Forbidden("?force=1 needs root on this head's Unix socket. Use sudo", code="root-only")
    down = [head.uid for head in heads.list_down()]
    sole_files = await try_find_sole_files(find, [uid for uid in down if plan is None or uid in plan])
    tokens = await heads.list_tokens([heads.self_uid, *down])
    removed, kept, alone, recovered_from = await evict_down_heads(heads, membership, plan, dry_run=dry_run, force=force)
    uids = [head.uid for head in removed]
    request.audit_fields["head_uid"] = uids
    skipped = kept if plan is None else set(plan).difference(uids)
    request.record_outcome(changed=bool(removed) and not dry_run, kept=len(skipped))
    recovery = {"records": recovered_from} if recovered_from else {}
    meta = {"dry_run": dry_run, "alone": alone, **recovery, **cluster_view_meta(heads.cluster_view())}
    meta |= sole_files_meta({uid: sole for uid, sole in sole_files.items() if uid in uids})
    # A head that continues alone begins a new cluster, in which no token is valid.
    meta |= tokens_meta({token_id: token for token_id, token in tokens.items() if alone or token.issuer in uids})
    return Result(removed, extra_fields={"kept": kept}, meta={**meta, **(plan_meta(request) if dry_run else {})})


@Route(EVICT_HEAD, RouteAccess.TOKEN, "HeadsWrite", has_etag=True, audit=Audit("evict", "evicted", "{head_uid:uid}"))
async def delete_head(request: RequestContext, heads: HeadService, find: FindSoleFiles) -> Result[str]:
    """Remove another head from the cluster, whether it is up or down."""
    uid, expect = heads.resolve_uid(request.path_param("uid")), request.if_match
    sole_files = await try_find_sole_files(find, [uid])
    meta = sole_files_meta(sole_files) | tokens_meta(await heads.list_tokens([uid]))
    return Result((await heads.remove(uid, expect)).uid, meta=meta or None)


@Route(CHECK_STOP, RouteAccess.TOKEN, "HeadsRead")
async def check_stop(
    request: RequestContext, heads: HeadService, find: FindSoleFiles, survey_providers: SurveyProviders
) -> Result[StopCheck]:
    """Check whether the other heads still accept changes and serve the nodes if this head is shut down now."""
    uid = heads.resolve_uid(request.path_param("uid"))
    sole_files = await try_find_sole_files(find, [uid])  # First, because it takes time and the verdict must be current.
    obstacle, shutting_down = await survey_providers(uid)
    check = replace(await heads.check_stop(uid, shutting_down), sole_files=sole_files[uid])
    if check.ok and obstacle:  # It must not hide one of the quorum: some clients wait only for those.
        reason = obstacle.reason
        check = replace(check, ok=False, obstacle=obstacle.kind, reason=str(reason), steps=steps_of(reason))
    return Result(check)


@Route(LIST_SOLE_FILES, RouteAccess.TOKEN, "HeadsRead")
async def list_sole_files(
    request: RequestContext, heads: HeadService, find: FindSoleFiles
) -> Result[dict[str, SoleFiles]]:
    """List the referenced files that only this head has.

    A caller who may remove the head also gets the tokens that would end with it.
    """
    uid = (await heads.get(request.path_param("uid"))).uid
    claims = request.caller.claims
    tokens = {}
    if request.caller.local or (claims and ADMIN_PERMISSION in claims.permissions):
        tokens = await heads.list_tokens([uid])
    return Result(dict(await try_find_sole_files(find, [uid])), meta=tokens_meta(tokens) or None)


def routes(
    heads: HeadService, membership: MembershipManager, find_sole_files: FindSoleFiles, survey_providers: SurveyProviders
) -> list[Route]:
    """Return the routes that remove heads, and those that tell what a head's absence would cost."""
    return [
        delete_down_heads.bind(heads, membership, find_sole_files),
        evict_planned.bind(heads, membership, find_sole_files),
        delete_head.bind(heads, find_sole_files),
        check_stop.bind(heads, find_sole_files, survey_providers),
        list_sole_files.bind(heads, find_sole_files),
    ]
