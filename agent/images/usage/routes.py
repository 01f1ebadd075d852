"""The routes that list the images with their usage."""

import asyncio

from agent.images.usage.served_images import ServedImages
from agent.images.usage.service import UsageService
from agent.images.wire import (
    LIST_SERVED,
    LIST_UNUSED_IMAGES,
    LIST_USAGE,
    ImageUsage,
    ServedNames,
)
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess


@Route(LIST_USAGE, RouteAccess.TOKEN, "ImagesRead")
async def list_usage(request: RequestContext, usage: UsageService) -> Result[list[ImageUsage]]:
    """List all images, also those of the platform, with the objects that use them."""
    report = await usage.report()
    return Result(list(report.images))


@Route(LIST_UNUSED_IMAGES, RouteAccess.TOKEN, "ImagesRead")
async def list_unused_images(request: RequestContext, usage: UsageService) -> Result[list[ImageUsage]]:
    """List the unused images, also those of the platform, with the space that each would free."""
    report = await usage.report()
    freed = await asyncio.to_thread(report.freed_by, report.unused)
    prunable = await asyncio.to_thread(report.freed_by, (image for image in report.unused if image.is_prunable))
    return Result(report.unused, meta={"images": len(report.unused), "bytes": freed, "prunable_bytes": prunable})


@Route(LIST_SERVED, RouteAccess.OTHER_HEAD, has_transient_refusals=True)
async def list_served_images(request: RequestContext, served: ServedImages) -> Result[ServedNames]:
    """Tell another head which images this head's active boot sets have, by uid."""
    return Result(await served.list_here())


def routes(usage: UsageService, served: ServedImages) -> list[Route]:
    """Return the routes."""
    return [list_usage.bind(usage), list_unused_images.bind(usage), list_served_images.bind(served)]
