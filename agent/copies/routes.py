"""The route that sends a file to another head, and those of `files sync` and `files verify`."""

from agent.base.text.forms import MIN_RATE
from agent.config.values import duration
from agent.copies.fetch.spare_copies import SpareFinder
from agent.copies.jobs import DEFAULT_WAIT, CopyJobs
from agent.copies.service import CopyService
from agent.copies.wire import (
    CANCEL_JOB,
    LIST_SPARES,
    READ_CONTENT,
    SHOW_JOB,
    SYNC,
    VERIFY,
    JobStatus,
    SpareCopy,
    SyncMeta,
)
from agent.web.request.audit import Audit
from agent.web.request.context import RequestContext, Result, invalid_field, parse_duration
from agent.web.router import Route, RouteAccess
from agent.web.transfer.file_response import FILE_TYPE, send_file

WAIT = duration(0, 20)


@Route(
    READ_CONTENT,
    RouteAccess.OTHER_HEAD,
    parameters=("filename", "spare"),
    media_types=(FILE_TYPE,),
    has_transient_refusals=True,
)
async def send_copy(request: RequestContext, copies: CopyService, spares: SpareFinder) -> Result:
    """Send a file that an object names, or a `spare` copy of it, to another head. Supports Range."""
    filename = request.query_param("filename")
    if spare_id := request.query_param("spare"):
        copies.check_has_store()
        opening = spares.open(filename, spare_id)
    else:
        opening = copies.open_to_send(filename)
    async with opening as file:
        modified = int(file.status.st_ctime)  # Unlike the mtime, it never goes back.
        return await send_file(request, file, modified, is_private=await file.is_private())


@Route(LIST_SPARES, RouteAccess.OTHER_HEAD, parameters=("filename",), has_transient_refusals=True)
async def list_spares(request: RequestContext, copies: CopyService, spares: SpareFinder) -> Result[list[SpareCopy]]:
    """Tell another head which files, also in the trash, may have the bytes of a file that an object names."""
    copies.check_has_store()
    return Result(await spares.list_copies(request.query_param("filename")))


@Route(
    VERIFY,
    RouteAccess.KNOWN_HEAD,
    body_optional=True,
    status=202,
    audit=Audit("start", "started", "a verification of the files"),
)
async def start_verify(request: RequestContext, copies: CopyService, jobs: CopyJobs) -> Result[JobStatus]:
    """Start a job that verifies the checksums of this head's files."""
    body = await request.body_as(VERIFY.body, optional=True)
    job = await copies.verify_job(body.filenames, body.read)
    return Result(await jobs.start(job), status=202)


@Route(
    SYNC,
    RouteAccess.KNOWN_HEAD,
    flags=("dry_run",),
    body_optional=True,
    status=202,
    audit=Audit("start", "started", "a sync of the files<, to repair {filename}>"),
)
async def start_sync(request: RequestContext, copies: CopyService, jobs: CopyJobs) -> Result[JobStatus]:
    """Start a job that fetches missing files from other heads, and repairs the named ones."""
    body = await request.body_as(SYNC.body, optional=True)
    if body.rate and body.rate < MIN_RATE:
        raise invalid_field("rate", f"must be at least {MIN_RATE} bytes a second, or 0 for no limit")
    if body.repair:
        request.audit_fields["filename"] = list(body.repair)
    keep_rebuilt = bool(body.keep_rebuilt) or not (body.filenames or body.repair)
    job = await copies.sync_job(
        body.filenames, body.repair, body.rate, dry_run=request.flag("dry_run"), keep_rebuilt=keep_rebuilt
    )
    return Result(await jobs.start(job), status=202, meta=SyncMeta(keep_rebuilt=keep_rebuilt))


@Route(SHOW_JOB, RouteAccess.KNOWN_HEAD, parameters=("wait",))
async def show_job(request: RequestContext, jobs: CopyJobs) -> Result[JobStatus]:
    """Poll a sync or a verification for its progress or result. `wait` is the long-poll timeout in seconds."""
    wait = parse_duration("wait", request.query_param("wait") or DEFAULT_WAIT, WAIT)
    return Result(await jobs.status(request.path_param("job"), wait))


@Route(CANCEL_JOB, RouteAccess.KNOWN_HEAD, audit=Audit("cancel", "cancelled", "a sync or a verification"))
async def cancel_job(request: RequestContext, jobs: CopyJobs) -> Result[JobStatus]:
    """Cancel a sync or a verification. A later sync resumes its transfer."""
    job_id = request.path_param("job")
    request.record_outcome(changed=jobs.cancel(job_id))
    return Result(await jobs.status(job_id))


def routes(copies: CopyService, jobs: CopyJobs, spares: SpareFinder) -> list[Route]:
    """Return the routes about this head's copies."""
    return [
        send_copy.bind(copies, spares),
        list_spares.bind(copies, spares),
        start_verify.bind(copies, jobs),
        start_sync.bind(copies, jobs),
        show_job.bind(jobs),
        cancel_job.bind(jobs),
    ]
