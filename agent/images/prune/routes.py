"""The routes of a prune and of its undo, and the one that a pruning head calls on the others."""

from agent.config.values import duration
from agent.images.prune.pruner import Pruner
from agent.images.wire import (
    LIST_NEEDED,
    PRUNE,
    UNDO_PRUNE,
    PruneResult,
    UndoResult,
)
from agent.web.request.audit import Audit
from agent.web.request.context import RequestContext, Result, parse_duration
from agent.web.router import Route, RouteAccess


@Route(
    PRUNE,
    RouteAccess.TOKEN,
    "ImagesWrite",
    flags=("dry_run", "nowait"),
    audit=Audit("prune", "pruned", "<{images:if}{images:#image}|images>"),
)
async def prune_images(request: RequestContext, pruner: Pruner) -> Result[PruneResult]:
    """Delete the images that have been unused for `older_than`, but not their files. With `images`, only those."""
    body = await request.body_as(PRUNE.body)
    older_than = parse_duration("older_than", body.older_than, duration())
    result = await pruner.prune(older_than, body.images, dry_run=request.flag("dry_run"), nowait=request.flag("nowait"))
    request.audit_fields |= {"images": len(result.images), "prune": result.prune}
    request.record_outcome(changed=result.prune is not None, kept=len(result.kept))
    return Result(result)


@Route(
    UNDO_PRUNE,
    RouteAccess.TOKEN,
    "ImagesWrite",
    audit=Audit("undo", "undid", "a prune of images", remainder="not restored"),
)
async def restore_images(request: RequestContext, pruner: Pruner) -> Result[UndoResult]:
    """Undo a prune of this head: restore its images and their files."""
    body = await request.body_as(UNDO_PRUNE.body)
    request.audit_fields["prune"] = body.prune
    result = await pruner.restore(body.prune)
    request.record_outcome(changed=bool(result.images or result.files), kept=len(result.kept))
    return Result(result)


@Route(LIST_NEEDED, RouteAccess.OTHER_HEAD)
async def list_needed_images(request: RequestContext, pruner: Pruner) -> Result[dict[str, str]]:
    """Tell another head why images are needed here, by uid, before it prunes."""
    return Result(await pruner.list_needed())


def routes(pruner: Pruner) -> list[Route]:
    """Return the routes."""
    return [prune_images.bind(pruner), restore_images.bind(pruner), list_needed_images.bind(pruner)]
