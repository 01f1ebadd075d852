"""The route that shows what occupies the store's disk."""

from __future__ import annotations

from agent.images.usage.store_usage import StoreUsageMeter
from agent.images.wire import (
    MEASURE_STORE,
    StoreUsage,
)
from agent.web.request_context import RequestContext, Result
from agent.web.router import Route, RouteAccess


@Route(MEASURE_STORE, RouteAccess.KNOWN_HEAD)
async def show_store_usage(request: RequestContext, meter: StoreUsageMeter) -> Result[StoreUsage]:
    """Show the store's disk usage: booted files, unused images, unused files, kept files, and the trash."""
    return Result(await meter.measure())


def routes(meter: StoreUsageMeter) -> list[Route]:
    """Return the routes."""
    return [show_store_usage.bind(meter)]
