"""Parameters, fields and routes that only programs for the first build of 0.2.0 use. The manual lists them."""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Callable, Sequence
from functools import cache, partial
from typing import Annotated, Any, TypedDict

import msgspec
from msgspec import Meta, Struct
from typing_extensions import override

from agent.base.api.endpoint import Endpoint
from agent.base.errors import Conflict, InvalidValue
from agent.base.text.advice import Message, ctl
from agent.compat.shared_ca import is_shared_ca
from agent.files.references.service import References
from agent.files.wire import FileReferrer, KeptFile
from agent.heads.routes import HEADS_BY_UID
from agent.heads.wire import WarningsMeta
from agent.peers.head_record import HEADS
from agent.tls.cluster_members import ClusterMembers, Head
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess

_DEPRECATED = Meta(extra_json_schema={"deprecated": True})
_HEAD_CONSTANTS: dict[str, Any] = {"generation": 1, "edition": 0, "joined_with": ()}
_HEAD_CONSTANT_TYPES = {"generation": int, "edition": int, "joined_with": tuple[str, ...]}
_PEER_URL_IGNORED = "peer_url is ignored: the agent of that head sets it"
_MAX_PAGE = 10_000


class FilenamesRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """Paths in the file store."""

    filenames: frozenset[str]


class PageMeta(TypedDict):
    """With `after` or `limit`: the number of names in this page."""

    files: int


def with_old_names(
    routes: Sequence[Route], references: References, members: Callable[[], ClusterMembers]
) -> list[Route]:
    """Return the routes with their former parameters and fields, and the routes that only old programs use."""
    extensions: dict[tuple[str, str], Callable[[Route], Route]] = {
        **_EXTENSIONS,
        ("POST", "/database/leave"): partial(_with_never_joined, members),
    }
    extended = []
    for route in routes:
        if route.endpoint.data == HEADS_BY_UID:
            route = _with_head_constants(members, route)
        extend = extensions.get((route.method, route.path))
        extended.append(extend(route) if extend else route)
    return [*extended, filter_referenced.bind(references)]


@Route(
    Endpoint("POST", "/head/files/references", list[str], body=FilenamesRequest), RouteAccess.KNOWN_HEAD, read_only=True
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
        if not {"after", "limit"} & request.http.query.keys():
            return await route.handler(request)
        after, limit = request.query_param("after").split("/"), request.query_param("limit", str(_MAX_PAGE))
        if not (limit.isascii() and limit.isdigit() and len(limit) < 10 and 1 <= int(limit) <= _MAX_PAGE):
            raise InvalidValue(f"?limit={limit[:20]} must be a number from 1 to {_MAX_PAGE}")
        uses = (await route.handler(request)).data
        paths = await asyncio.to_thread(lambda: sorted({tuple(use.filename.split("/")) for use in uses}))
        names = ["/".join(path) for path in paths if path > tuple(after)][: int(limit)]
        return Result(names, meta=PageMeta(files=len(names)))

    parameters = (*route.parameters, "after", "limit")
    endpoint = route.endpoint.described_as(data=list[FileReferrer | str], meta=PageMeta)
    return dataclasses.replace(route, endpoint=endpoint, parameters=parameters, handler=handler)


def _with_kept(route: Route) -> Route:
    async def handler(request: RequestContext) -> Result:
        result = await route.handler(request)
        result.extra_fields = {**result.extra_fields, "kept": (result.meta or {})["kept"]}
        return result

    return dataclasses.replace(route, extra_fields={**route.extra_fields, "kept": list[KeptFile]}, handler=handler)


def _with_ignored_force(route: Route) -> Route:
    return dataclasses.replace(route, flags=(*route.flags, "force"))


def _with_head_constants(members: Callable[[], ClusterMembers], route: Route) -> Route:
    async def handler(request: RequestContext) -> Result:
        result = await route.handler(request)
        if not any(map(_refuses_constants, members().heads.values())):
            result.data = {uid: {**head, **_HEAD_CONSTANTS} for uid, head in result.data.items()}
        return result

    return dataclasses.replace(
        route, endpoint=route.endpoint.described_as(data=_heads_with_constants()), handler=handler
    )


def _refuses_constants(head: Head) -> bool:
    """The second build of 0.2.0 refuses a PUT that has them. Unlike the first one, it gives a head a CA of its own."""
    return head.version == "0.2.0" and not is_shared_ca(head.ca_pem)


@cache
def _heads_with_constants() -> Any:
    fields = [
        (name, Annotated[kind, _DEPRECATED], _HEAD_CONSTANTS[name]) for name, kind in _HEAD_CONSTANT_TYPES.items()
    ]
    head = msgspec.defstruct(HEADS.response_type.__name__, fields, bases=(HEADS.response_type,))
    return dict[str, head]  # type: ignore[valid-type]


def _with_described_constants(route: Route) -> Route:
    async def handler(request: RequestContext) -> Result:
        result = await route.handler(request)
        for name, kind in _HEAD_CONSTANT_TYPES.items():
            schema = msgspec.json.schema(Annotated[kind, _DEPRECATED])
            result.data[name] = {**schema, "required": False, "read_only": True, "default": _HEAD_CONSTANTS[name]}
        return result

    return dataclasses.replace(route, handler=handler)


class _HeadRequest(RequestContext):
    """A request whose body has lost the former fields of a head. `peer_url` is the value that the client sent."""

    peer_url: object = None

    @override
    async def body(self) -> dict[str, Any]:
        body = await super().body()
        self.peer_url = body.pop("peer_url", None)
        return {name: value for name, value in body.items() if name not in _HEAD_CONSTANTS}


def _with_ignored_head_fields(route: Route) -> Route:
    async def handler(request: RequestContext) -> Result:
        old = _HeadRequest(**{field.name: getattr(request, field.name) for field in dataclasses.fields(request)})
        result = await route.handler(old)
        stored = [head["peer_url"] for head in result.data.values()] if isinstance(result.data, dict) else []
        if old.peer_url not in (None, *stored):
            meta = result.meta or {}
            result.meta = {**meta, **WarningsMeta(warnings=[*meta.get("warnings", ()), _PEER_URL_IGNORED])}
        return result

    assert route.endpoint.body is not None
    field = ("peer_url", Annotated[str | None, _DEPRECATED], None)
    namespace = {"__doc__": route.endpoint.body.__doc__}
    body = msgspec.defstruct(
        route.endpoint.body.__name__, [field], bases=(route.endpoint.body,), namespace=namespace, kw_only=True
    )
    return dataclasses.replace(route, endpoint=route.endpoint.described_as(body=body), handler=handler)


def _with_tombstone_count(route: Route) -> Route:
    async def handler(request: RequestContext) -> Result:
        result = await route.handler(request)
        result.data.records.setdefault("tombstone", 0)
        return result

    return dataclasses.replace(route, handler=handler)


def _with_never_joined(members: Callable[[], ClusterMembers], route: Route) -> Route:
    async def handler(request: RequestContext) -> Result:
        try:
            return await route.handler(request)
        except Conflict as err:
            if err.code != "alone" or len(members().heads) < 2:
                raise
            raise Conflict(
                Message(
                    "cannot leave: this head shares no database with the other heads in its list. Remove them with "
                    "`heads evict`. To list them: {}",
                    ctl("heads"),
                ),
                code="never-joined",
            ) from err

    return dataclasses.replace(route, handler=handler)


_EXTENSIONS: dict[tuple[str, str], Callable[[Route], Route]] = {
    ("GET", "/head/files/references"): _with_pages_of_names,
    ("DELETE", "/head/files/unused"): _with_kept,
    ("POST", "/head/files/remove"): _with_kept,
    ("DELETE", "/head/{uid}"): _with_ignored_force,
    ("GET", "/heads/meta"): _with_described_constants,
    ("POST", "/heads"): _with_ignored_head_fields,
    ("PUT", "/head/{uid}"): _with_ignored_head_fields,
    ("PATCH", "/head/{uid}"): _with_ignored_head_fields,
    ("GET", "/database/check"): _with_tombstone_count,
}
