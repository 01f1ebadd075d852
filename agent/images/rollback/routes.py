"""The routes of the history and the rollback, and the one with which another head looks for a former file."""

from agent.base.errors import InvalidValue
from agent.images.rollback.former_files import FormerFileFinder
from agent.images.rollback.service import RollbackService
from agent.images.validation.change_reporter import CHANGES
from agent.images.validation.file_fields import check_filename
from agent.images.wire import FIND_FILE, LIST_VERSIONS, ROLL_BACK, BootVersion, Rollback
from agent.web.request.audit import Audit
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess


@Route(
    ROLL_BACK,
    RouteAccess.TOKEN,
    "BootConfigsWrite",
    flags=("dry_run",),
    parameters=("to",),
    has_etag=True,
    audit=Audit("roll back", "rolled back", f"the boot configuration <{{name}}|{{object}}>{CHANGES}"),
)
async def roll_back(request: RequestContext, rollbacks: RollbackService) -> Result[Rollback]:
    """Roll back a boot configuration's kernel, initramfs, image and cmdline: by one change, or `to` a version."""
    return await rollbacks.roll_back(request)


@Route(LIST_VERSIONS, RouteAccess.TOKEN, "BootConfigsRead")
async def list_versions(request: RequestContext, rollbacks: RollbackService) -> Result[list[BootVersion]]:
    """List the last versions of a boot configuration. Former command lines and authors need `BootConfigsWrite` too."""
    return Result(await rollbacks.list_versions(request))


@Route(FIND_FILE, RouteAccess.OTHER_HEAD, read_only=True)
async def find_file(request: RequestContext, former: FormerFileFinder) -> Result[bool]:
    """Tell another head whether this head has a file with this content, in its store or its trash."""
    file = await request.body_as(FIND_FILE.body)
    try:
        check_filename(file.filename)
    except ValueError as err:
        raise InvalidValue(str(err)) from err
    return Result(await former.find_here(file) is not None)


def routes(rollbacks: RollbackService, former: FormerFileFinder) -> list[Route]:
    """Return the routes of the rollback."""
    return [roll_back.bind(rollbacks), list_versions.bind(rollbacks), find_file.bind(former)]
