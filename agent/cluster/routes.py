"""The membership of this head: join a cluster (on both sides), form one, leave it, and recover."""

from collections.abc import Callable

import msgspec.structs

from agent import __version__
from agent.base.disks.disks import Disks
from agent.base.errors import Forbidden
from agent.base.text.forms import normalize_url
from agent.cluster.etcd_member.supervisor import MemberSupervisor
from agent.cluster.join.client import JoinParameters
from agent.cluster.join.protocol import ADD_HEAD, SHOW_CLUSTER, ClusterInfo, JoinResponse
from agent.cluster.join.server import JoinServer
from agent.cluster.lifecycle.manager import MembershipManager
from agent.cluster.wire import (
    ABORT_JOIN,
    FORM_CLUSTER,
    JOIN,
    JOIN_PROGRESS,
    LEAVE,
    PLAN_RECOVERY,
    RECOVER,
    SHOW_PEER_URL,
    JoinResult,
    LeaveResult,
    MigrationResult,
    RecoveryPlan,
    RecoveryResult,
    Step,
)
from agent.config import LiveConfig
from agent.database.backups import BackupManager
from agent.database.wire import MAKE_BACKUP
from agent.heads.routes import NEW_HEAD
from agent.heads.service import HeadService
from agent.heads.sole_files import FindSoleFiles, sole_files_meta, try_find_sole_files
from agent.peers.head_registry import HeadRegistry
from agent.records.record_store import RecordStore
from agent.records.wire import Backup
from agent.tls.identity import HeadIdentity
from agent.tokens.wire import tokens_meta
from agent.web.request.audit import Audit
from agent.web.request.context import RequestContext, Result, invalid_field
from agent.web.router import Route, RouteAccess


@Route(SHOW_PEER_URL.described_as(data=ClusterInfo), RouteAccess.PUBLIC, parameters=("uid",))
async def show_peer_url(
    request: RequestContext,
    disks: Disks,
    etcd: MemberSupervisor | None,
    store: RecordStore,
    identity: Callable[[], HeadIdentity],
    registry: HeadRegistry,
    run_id: str,
    live: LiveConfig,
) -> Result:
    """Show what a head must know before it joins. Nothing here is secret.

    With `uid`, the answer has this head's signature of that head's CA, and what it knows about that head's membership.
    Heads ask here because they may not trust each other's CA yet, or any more.
    """
    own, uid = identity(), request.query_param("uid")
    signature = await disks.state.run(etcd.answers.cross_sign_ca, uid) if etcd is not None and uid else None
    return Result(
        ClusterInfo(
            uid=own.uid,
            cluster=registry.members.cluster,
            store=store.backend,
            version=__version__,
            ca_pem=own.ca_pem,
            run=run_id,
            peer_url=live.config.peer_url or own.url,
            etcd_peer_url=etcd.peer_url if etcd is not None else None,
            signature=signature,
            signed_by=tuple(etcd.answers.accepted_by) if etcd is not None else (),
            membership=await registry.report_membership(uid) if uid else None,
        )
    )


@Route(SHOW_CLUSTER, RouteAccess.TOKEN, "HeadsJoin")
async def show_join_info(request: RequestContext, join_server: JoinServer) -> Result[JoinResponse]:
    """List the heads of the cluster, for a head that is about to join."""
    return Result(join_server.describe_cluster())


@Route(ADD_HEAD, RouteAccess.TOKEN, "HeadsJoin", audit=Audit("add", "added", f"{NEW_HEAD} to the cluster"))
async def add_head(request: RequestContext, join_server: JoinServer) -> Result[JoinResponse]:
    """Add a head to the cluster. The request is idempotent."""
    if request.caller.local and not request.caller.has_root_rights:  # The new head's keys open every head.
        raise Forbidden(f"only root may add a head, not uid {request.caller.uid}. Use sudo", code="root-only")
    body = await request.body_as(ADD_HEAD.body)
    request.audit_fields["head_uid"] = body.uid
    before = join_server.describe_cluster().heads.get(body.uid)
    cluster = await join_server.add_head(body, request.caller.claims)
    request.record_outcome(changed=cluster.heads.get(body.uid) != before)
    return Result(cluster)


@Route(JOIN, RouteAccess.ROOT, audit=Audit("make", "made", "the head join a cluster"))
async def join(request: RequestContext, membership: MembershipManager) -> Result[JoinResult]:
    """Join a cluster. If this fails, nothing is changed."""
    body = await request.body_as(JOIN.body)
    body = msgspec.structs.replace(body, url=normalize_url(body.url))
    if not body.url.startswith("https://"):
        raise invalid_field("url", "must be the URL of a head of the cluster, such as https://10.0.0.1:52390")
    if "@" in body.url:
        raise invalid_field("url", "must not contain a user or password: the journal shows it, and the token suffices")
    result = await membership.join(JoinParameters(**msgspec.structs.asdict(body)))
    request.record_outcome(changed=not result.already)
    return Result(result)


@Route(JOIN_PROGRESS, RouteAccess.LOCAL)
async def show_join_progress(request: RequestContext, membership: MembershipManager) -> Result[list[Step] | None]:
    """Show the steps of a running join, or null."""
    return Result(membership.steps)


@Route(ABORT_JOIN, RouteAccess.ROOT, audit=Audit("abort", "aborted", "a join"))
async def abort_join(request: RequestContext, membership: MembershipManager) -> Result[bool]:
    """Abort a pending join."""
    was_pending = await membership.abort_join()
    request.record_outcome(changed=was_pending)
    return Result(was_pending)


@Route(LEAVE, RouteAccess.KNOWN_HEAD, audit=Audit("make", "made", "the head leave its cluster"))
async def leave(
    request: RequestContext, membership: MembershipManager, heads: HeadService, find: FindSoleFiles
) -> Result[LeaveResult]:
    """Leave the cluster. This head continues alone with a copy of the records."""
    sole_files = await try_find_sole_files(find, [heads.self_uid])
    meta = sole_files_meta(sole_files) | tokens_meta(await heads.list_tokens([heads.self_uid]))
    return Result(await membership.leave(), meta=meta or None)


@Route(FORM_CLUSTER, RouteAccess.ROOT, audit=Audit("form", "formed", "a cluster"))
async def migrate(request: RequestContext, membership: MembershipManager) -> Result[MigrationResult]:
    """Form a cluster: move the records of a single head from SQLite to etcd. Writes a backup first."""
    result = await membership.form_cluster()
    request.record_outcome(changed=result.backup is not None)
    return Result(result)


@Route(PLAN_RECOVERY, RouteAccess.ROOT)
async def plan_recovery(request: RequestContext, membership: MembershipManager) -> Result[RecoveryPlan]:
    """Show whether this head would continue with the records of its etcd member, or with the agent's copy."""
    return Result(await membership.plan_recovery())


@Route(RECOVER, RouteAccess.ROOT, audit=Audit("recover", "recovered", "the database"))
async def recover(request: RequestContext, membership: MembershipManager) -> Result[RecoveryResult]:
    """Continue alone with this head's newest records after the other heads are lost. Writes a backup first."""
    return Result(await membership.recover())


@Route(MAKE_BACKUP, RouteAccess.LOCAL, status=201, audit=Audit("make", "made", "a backup"))
async def make_backup(
    request: RequestContext, backups: BackupManager, membership: MembershipManager, store: RecordStore
) -> Result[Backup]:
    """Make a backup."""
    if not store.has_quorum:
        await membership.load_newest_records()
    return Result(await backups.create(), status=201)


def routes(
    disks: Disks,
    membership: MembershipManager,
    heads: HeadService,
    join_server: JoinServer,
    etcd: MemberSupervisor | None,
    store: RecordStore,
    identity: Callable[[], HeadIdentity],
    registry: HeadRegistry,
    run_id: str,
    live: LiveConfig,
    find_sole_files: FindSoleFiles,
    backups: BackupManager,
) -> list[Route]:
    """Return the routes of the membership. `run_id` identifies this run of the agent."""
    return [
        show_peer_url.bind(disks, etcd, store, identity, registry, run_id, live),
        show_join_info.bind(join_server),
        add_head.bind(join_server),
        join.bind(membership),
        show_join_progress.bind(membership),
        abort_join.bind(membership),
        leave.bind(membership, heads, find_sole_files),
        migrate.bind(membership),
        plan_recovery.bind(membership),
        recover.bind(membership),
        make_backup.bind(backups, membership, store),
    ]
