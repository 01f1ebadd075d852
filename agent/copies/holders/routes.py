"""Which head has which file: what heads tell each other, the answers of all, and what this head lacks."""

import asyncio

from agent.copies.holders.inventory import READ_INVENTORY, InventoryAnswer, OwnInventory
from agent.copies.holders.surveyor import HolderSurveyor
from agent.copies.wire import LIST_HOLDERS, LIST_MISSING, FileHolders, HoldersMeta
from agent.files.missing_files import MissingFiles
from agent.files.wire import MissingFile, MissingMeta
from agent.web.cluster.forwarding import OPERATOR_HEADER
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess


@Route(READ_INVENTORY, RouteAccess.OTHER_HEAD, parameters=("known",), has_transient_refusals=True)
async def read_inventory(request: RequestContext, own: OwnInventory) -> Result[InventoryAnswer]:
    """Tell another head which of the files that objects name this head has."""
    return Result(await own.answer(request.query_param("known")))


@Route(LIST_HOLDERS, RouteAccess.TOKEN, "ImagesRead")
async def list_holders(request: RequestContext, surveyor: HolderSurveyor) -> Result[list[FileHolders]]:
    """List the referenced files, each with the heads that have it, lack it, or could not be asked."""
    view = await surveyor.survey()
    if not request.caller.local and request.caller.authenticated_by != "certificate":
        view = await asyncio.to_thread(view.without_outside)
    return Result(await asyncio.to_thread(list, view), meta=HoldersMeta(self=view.self_uid, heads=dict(view.heads)))


@Route(LIST_MISSING, RouteAccess.KNOWN_HEAD)
async def list_missing(
    request: RequestContext, missing: MissingFiles, surveyor: HolderSurveyor
) -> Result[list[MissingFile]]:
    """List the referenced files that are missing or incomplete in this head's store."""
    is_operator = request.caller.local or OPERATOR_HEADER in request.http.headers
    # Other agents call this route to compare, at each check of their status.
    await missing.refresh(cached=not is_operator and request.caller.authenticated_by == "certificate")
    if is_operator and missing.on_this_head:
        await surveyor.refresh()
    view = surveyor.last
    meta: MissingMeta = {
        "referenced": missing.referenced_count,
        "missing": len(missing.on_this_head),
        "missing_everywhere": sum(map(view.is_lost, missing.on_this_head)),
        "incomplete": len(missing.incomplete),
        "missing_objects": list(missing.objects),
    }
    unknown = sum(1 for name in missing.on_this_head if not view.is_lost(name) and not view.is_elsewhere(name))
    if unknown:
        meta["unknown_elsewhere"] = unknown
    if is_operator and (damaged := await surveyor.list_damaged()):
        meta["damaged"] = sorted(damaged)
    return Result(list(missing.uses), meta=meta)


def routes(own: OwnInventory, surveyor: HolderSurveyor, missing: MissingFiles) -> list[Route]:
    """Return the routes about the holders of files."""
    return [read_inventory.bind(own), list_holders.bind(surveyor), list_missing.bind(missing, surveyor)]
