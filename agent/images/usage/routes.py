"""The use of the images and of the store's disk, and the pruning of unused images."""

from __future__ import annotations

import asyncio

from agent.config.values import duration
from agent.images.prune.pruner import Pruner
from agent.images.usage.service import UsageService
from agent.images.wire import (
    LIST_NEEDED,
    LIST_UNUSED_IMAGES,
    LIST_USAGE,
    MEASURE_STORE,
    PRUNE,
    UNDO_PRUNE,
    ImageUsage,
    PruneResult,
    StoreUsage,
    UndoResult,
)
from agent.web.request_context import RequestContext, Result, parse_duration
from agent.web.router import Route, RouteAccess


@Route(LIST_USAGE, RouteAccess.TOKEN, "ImagesRead")
async def list_usage(request: RequestContext, usage: UsageService) -> Result[list[ImageUsage]]:
    """List all images, also those of the platform, with the objects that use them."""
    return Result(list((await usage.survey()).images))


@Route(LIST_UNUSED_IMAGES, RouteAccess.TOKEN, "ImagesRead")
async def list_unused_images(request: RequestContext, usage: UsageService) -> Result[list[ImageUsage]]:
    """List the unused images, also those of the platform, with the space that each would free."""
    survey = await usage.survey()
    freed = await asyncio.to_thread(survey.freed_by, survey.unused)
    return Result(survey.unused, meta={"images": len(survey.unused), "bytes": freed})


@Route(PRUNE, RouteAccess.TOKEN, "ImagesWrite", flags=("dry_run",))
async def prune_images(request: RequestContext, pruner: Pruner) -> Result[PruneResult]:
    """Delete the images that have been unused for `older_than`, but not their files. With `images`, only those."""
    body = await request.body_as(PRUNE.body)
    older_than = parse_duration("older_than", body.older_than, duration())
    result = await pruner.prune(older_than, body.images, dry_run=request.flag("dry_run"))
    request.audit_fields |= {"images": len(result.images), "prune": result.prune}
    return Result(result)


@Route(UNDO_PRUNE, RouteAccess.TOKEN, "ImagesWrite")
async def restore_images(request: RequestContext, pruner: Pruner) -> Result[UndoResult]:
    """Undo a prune of this head: restore its images and their files."""
    body = await request.body_as(UNDO_PRUNE.body)
    request.audit_fields["prune"] = body.prune
    return Result(await pruner.restore(body.prune))


@Route(LIST_NEEDED, RouteAccess.OTHER_HEAD)
async def list_needed_images(request: RequestContext, pruner: Pruner) -> Result[dict[str, str]]:
    """Tell another head why images are needed here, by uid, before it prunes."""
    return Result(await pruner.list_needed())


@Route(MEASURE_STORE, RouteAccess.KNOWN_HEAD)
async def show_store_usage(request: RequestContext, usage: UsageService) -> Result[StoreUsage]:
    """Show the store's disk usage: booted files, unused images, unused files, kept files, and the trash."""
    return Result(await usage.measure_store())


def routes(usage: UsageService, pruner: Pruner) -> list[Route]:
    """Return the routes."""
    return [
        list_usage.bind(usage),
        list_unused_images.bind(usage),
        prune_images.bind(pruner),
        restore_images.bind(pruner),
        list_needed_images.bind(pruner),
        show_store_usage.bind(usage),
    ]
