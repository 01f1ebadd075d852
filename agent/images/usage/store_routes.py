"""The routes that show what occupies the store's disk."""

from agent.base.disks.disks import Disks
from agent.config import LiveConfig
from agent.files.typed_names import resolve_typed_directory
from agent.files.wire import MEASURE_DIRECTORY, DirectoryUsage
from agent.images.usage.store_usage import StoreUsageMeter
from agent.images.wire import MEASURE_STORE, StoreUsage
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess


@Route(MEASURE_STORE, RouteAccess.KNOWN_HEAD)
async def show_store_usage(request: RequestContext, meter: StoreUsageMeter) -> Result[StoreUsage]:
    """Show the store's disk usage: booted files, unused images, unused files, kept files, and the trash."""
    usage, meta = await meter.report()
    return Result(usage, meta=meta)


@Route(MEASURE_DIRECTORY, RouteAccess.KNOWN_HEAD, parameters=("directory",))
async def show_directory_usage(
    request: RequestContext, disks: Disks, meter: StoreUsageMeter, live: LiveConfig
) -> Result[DirectoryUsage]:
    """List the largest entries of `directory`, or of the store, with their needed, guessed and unused bytes."""
    directory = await resolve_typed_directory(disks, request.query_param("directory"), live.config.files.root)
    return Result(await meter.measure_directory(directory))


def routes(disks: Disks, meter: StoreUsageMeter, live: LiveConfig) -> list[Route]:
    """Return the routes."""
    return [show_store_usage.bind(meter), show_directory_usage.bind(disks, meter, live)]
