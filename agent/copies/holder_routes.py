"""Which head has which file: the route on which heads tell each other, and the one with the answers of all."""

from __future__ import annotations

import asyncio

from agent.copies.copy_inventory import INVENTORY_PATH, CopyInventory
from agent.copies.inventory import InventoryAnswer, OwnFiles
from agent.copies.wire import FileHolders, HoldersMeta
from agent.web.request_context import RequestContext, Result
from agent.web.router import Route, RouteAccess


@Route(
    "GET",
    INVENTORY_PATH,
    RouteAccess.OTHER_HEAD,
    parameters=("known",),
    data=InventoryAnswer,
    has_transient_refusals=True,
)
async def read_inventory(request: RequestContext, own: OwnFiles) -> Result:
    """Tell another head which of the files that objects name this head has."""
    return Result(await own.answer(request.query_param("known")))


@Route("GET", "/images/holders", RouteAccess.TOKEN, "ImagesRead", data=list[FileHolders], meta=HoldersMeta)
async def list_holders(request: RequestContext, copy_inventory: CopyInventory) -> Result:
    """List the files that objects name, each with the heads that have it, lack it, or could not be asked."""
    view = await copy_inventory.survey()
    if not request.caller.local and request.caller.authenticated_by != "certificate":
        view = await asyncio.to_thread(view.without_outside)
    return Result(await asyncio.to_thread(list, view), meta=HoldersMeta(self=view.self_uid, heads=dict(view.heads)))


def routes(own: OwnFiles, copy_inventory: CopyInventory) -> list[Route]:
    """Return the routes about the holders of files."""
    return [read_inventory.bind(own), list_holders.bind(copy_inventory)]
