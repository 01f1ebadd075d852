"""The database: check, clean, backups, and this head's membership of a cluster."""

from __future__ import annotations

import asyncio

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from agent.base.model import Progress
from agent.cluster.results import LeaveResult, MigrationResult, RecoveryPlan, RecoveryResult
from agent.database.backups import RestorePlan, RestoreResult
from agent.database.checker import CheckResult
from agent.database.cleaner import CleanPlan, CleanResult
from agent.database.load_plan import LoadPlan, SavedRecords
from agent.database.record_transfer import LoadResult
from agent.peers.messages import MAX_LIST_RESPONSE_BYTES
from agent.records.backup_directory import Backup
from agent.web.request_context import RequestContext, Result, convert_body, parse_object, read_body
from agent.web.router import Route, RouteAccess


class CleanRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """`plan` is the digest that GET /database/clean returned."""

    plan: str | None = None


class RestoreBackupRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """`name` as GET /database/backups lists it."""

    name: str


class LoadRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """`saved` is what GET /database/records returned, `plan` the digest that a dry run returned."""

    saved: SavedRecords
    plan: str | None = None


@Route("GET", "/database/clean", RouteAccess.TOKEN, "HeadsRead", data=CleanPlan)
async def plan_clean(request: RequestContext) -> Result:
    """Show what a clean of the database would do. Nothing is changed."""
    return Result(await request.ctx.database_cleaner.plan())


@Route(
    "POST", "/database/clean", RouteAccess.TOKEN, "HeadsWrite", body=CleanRequest, body_optional=True, data=CleanResult
)
async def clean(request: RequestContext) -> Result:
    """Clean the database. With `plan`, nothing is changed if the plan is no longer the same."""
    body = await request.body_as(CleanRequest, optional=True)
    result = await request.ctx.database_cleaner.clean(body.plan)
    if result.backup is not None and not request.caller.local:  # Only the Unix socket shows paths.
        result = replace(result, backup=replace(result.backup, path=""))
    return Result(result)


@Route("GET", "/database/check", RouteAccess.LOCAL, data=CheckResult)
async def check(request: RequestContext) -> Result:
    """Check the database engine, every record and its references. Nothing is changed."""
    return Result(await request.ctx.database_checker.check())


@Route("GET", "/database/progress", RouteAccess.LOCAL, data=Progress | None)
async def show_progress(request: RequestContext) -> Result:
    """Show the progress of a running clean, or null."""
    return Result(request.ctx.database_cleaner.progress)


@Route("POST", "/database/leave", RouteAccess.KNOWN_HEAD, data=LeaveResult)
async def leave(request: RequestContext) -> Result:
    """Leave the cluster. This head continues alone with a copy of the records."""
    return Result(await request.ctx.membership.leave())


@Route("POST", "/database/migrate", RouteAccess.ROOT, data=MigrationResult)
async def migrate(request: RequestContext) -> Result:
    """Form a cluster: move the records of a single head from SQLite to etcd. Writes a backup first."""
    return Result(await request.ctx.membership.form_cluster())


@Route("GET", "/database/recover", RouteAccess.ROOT, data=RecoveryPlan)
async def plan_recovery(request: RequestContext) -> Result:
    """Show whether this head would continue with the records of its etcd member, or with the agent's copy."""
    return Result(await request.ctx.membership.plan_recovery())


@Route("POST", "/database/recover", RouteAccess.ROOT, data=RecoveryResult)
async def recover(request: RequestContext) -> Result:
    """Continue alone with this head's newest records after the other heads are lost. Writes a backup first."""
    return Result(await request.ctx.membership.recover())


@Route("GET", "/database/backups", RouteAccess.LOCAL, data=list[Backup])
async def list_backups(request: RequestContext) -> Result:
    """List the backups, the newest first."""
    return Result(await request.ctx.backups.list_backups())


@Route("POST", "/database/backups", RouteAccess.LOCAL, data=Backup, status=201)
async def make_backup(request: RequestContext) -> Result:
    """Make a backup."""
    if request.ctx.staleness() is not None:
        await request.ctx.membership.load_newest_records()
    return Result(await request.ctx.backups.create(), status=201)


@Route("DELETE", "/database/backups/{name}", RouteAccess.LOCAL, flags=("force",), data=Backup)
async def remove_backup(request: RequestContext) -> Result:
    """Remove a backup. `force` also removes the only valid one."""
    name = request.path_param("name")
    request.audit_fields["backup"] = name
    return Result(await request.ctx.backups.remove(name, force=request.flag("force")))


@Route(
    "POST",
    "/database/restore",
    RouteAccess.ROOT,
    flags=("dry_run",),
    body=RestoreBackupRequest,
    data=RestoreResult,
    dry_run_data=RestorePlan,
)
async def restore_backup(request: RequestContext) -> Result:
    """Replace the database, which may be damaged, by a backup. The replaced database is kept beside it."""
    body = await request.body_as(RestoreBackupRequest)
    return await _restore(request, body.name, None)


@Route(
    "PUT",
    "/database/restore/{name}",
    RouteAccess.ROOT,
    flags=("dry_run",),
    body=bytes,
    data=RestoreResult,
    dry_run_data=RestorePlan,
)
async def restore_uploaded_backup(request: RequestContext) -> Result:
    """Replace the database by the backup file in the body."""
    content = await read_body(request.http, MAX_LIST_RESPONSE_BYTES, "the limit for backups")
    return await _restore(request, request.path_param("name"), content)


async def _restore(request: RequestContext, name: str, content: bytes | None) -> Result:
    request.audit_fields["backup"] = name
    backups = request.ctx.backups
    return Result(await (backups.plan_restore if request.flag("dry_run") else backups.restore)(name, content))


@Route("GET", "/database/records", RouteAccess.LOCAL, data=SavedRecords)
async def save_records(request: RequestContext) -> Result:
    """Show the cluster, its heads and all objects as one document."""
    saved = await request.ctx.record_transfer.save()
    return Result(body=await asyncio.to_thread(msgspec.json.encode, {"success": True, "data": saved}))


@Route(
    "POST",
    "/database/load",
    RouteAccess.ROOT,
    flags=("dry_run",),
    body=LoadRequest,
    data=LoadResult,
    dry_run_data=LoadPlan,
)
async def load_records(request: RequestContext) -> Result:
    """Add and change objects as such a document has them. None is removed. Writes a backup first."""
    raw = await read_body(request.http, MAX_LIST_RESPONSE_BYTES, "the limit for saved records")
    body = await asyncio.to_thread(lambda: convert_body(parse_object(raw), LoadRequest))
    transfer = request.ctx.record_transfer
    return Result(
        await (transfer.plan(body.saved) if request.flag("dry_run") else transfer.load(body.saved, body.plan))
    )
