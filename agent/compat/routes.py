"""Query parameters and a route that only programs for the first build of 0.2.0 use.

A request without these parameters gets its handler's answer unchanged.
"""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Callable, Sequence
from typing import Annotated, TypedDict

from msgspec import Meta, Struct

from agent.base.api.endpoint import Endpoint
from agent.base.errors import InvalidValue
from agent.files.references.service import References
from agent.files.wire import FileReferrer
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess

_MAX_PAGE = 10_000
_PAGE_PARAMETERS = {
    "after": "Turns `data` from objects into sorted file names, and returns those after this one.",
    "limit": f"Turns `data` from objects into sorted file names, and returns at most so many: 1 to {_MAX_PAGE}.",
}


class FilenamesRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """Paths in the file store."""

    filenames: frozenset[str]


class PageMeta(TypedDict):
    """With `after` or `limit`: the number of names in this page."""

    files: Annotated[int, Meta(extra_json_schema={"deprecated": True})]


def with_old_names(routes: Sequence[Route], references: References) -> list[Route]:
    """Return the routes with their former parameters, and the route that only old programs use."""
    extended = []
    for route in routes:
        extend = _EXTENSIONS.get((route.method, route.path))
        extended.append(extend(route) if extend else route)
    return [*extended, filter_referenced.bind(references)]


@Route(
    Endpoint("POST", "/head/files/references", list[str], body=FilenamesRequest),
    RouteAccess.KNOWN_HEAD,
    read_only=True,
    is_deprecated=True,
)
async def filter_referenced(request: RequestContext, references: References) -> Result:
    """List which of the given files are referenced. Deprecated: use GET with `filename`."""
    body = await request.body_as(FilenamesRequest)
    if not body.filenames:
        return Result([])
    search = await references.search(body.filenames)
    return Result(sorted(await asyncio.to_thread(search.filter_referenced, body.filenames)))


def _with_pages_of_names(route: Route) -> Route:
    async def handler(request: RequestContext) -> Result:
        if not _PAGE_PARAMETERS.keys() & request.http.query.keys():
            return await route.handler(request)
        after, limit = request.query_param("after").split("/"), request.query_param("limit", str(_MAX_PAGE))
        if not (limit.isascii() and limit.isdigit() and len(limit) < 10 and 1 <= int(limit) <= _MAX_PAGE):
            raise InvalidValue(f"?limit={limit[:20]} must be a number from 1 to {_MAX_PAGE}")
        uses = (await route.handler(request)).data
        paths = await asyncio.to_thread(lambda: sorted({tuple(use.filename.split("/")) for use in uses}))
        names = ["/".join(path) for path in paths if path > tuple(after)][: int(limit)]
        return Result(names, meta=PageMeta(files=len(names)))

    parameters = (*route.parameters, *_PAGE_PARAMETERS)
    endpoint = route.endpoint.described_as(data=list[FileReferrer | str], meta=PageMeta)
    return dataclasses.replace(
        route, endpoint=endpoint, parameters=parameters, deprecated_parameters=_PAGE_PARAMETERS, handler=handler
    )


def _with_ignored_force(route: Route) -> Route:
    return dataclasses.replace(route, flags=(*route.flags, "force"), deprecated_parameters={"force": "Has no effect."})


_EXTENSIONS: dict[tuple[str, str], Callable[[Route], Route]] = {
    ("GET", "/head/files/references"): _with_pages_of_names,
    ("DELETE", "/head/{uid}"): _with_ignored_force,
}
