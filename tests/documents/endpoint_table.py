"""Writes the tables of endpoints in the manual from the route table: `python -m tests.documents.endpoint_table`."""

import re
from collections.abc import Sequence
from pathlib import Path

from agent.web.router import SCOPE, Route, RouteAccess
from tests.support.web.routes import ROUTES

DOCUMENT = Path(__file__).parents[2] / "docs" / "reference" / "api.md"
BEGIN, END = "<!-- endpoints: begin -->", "<!-- endpoints: end -->"

_CALLERS = {
    RouteAccess.PUBLIC: "Anyone",
    RouteAccess.KNOWN_HEAD: "Known head",
    RouteAccess.HEAD_CERTIFICATE: "Known head, with its certificate",
    RouteAccess.LOCAL: "Local",
    RouteAccess.ROOT: "Local, root",
}
_OBJECT_PATH = re.compile(
    r"/(image|bootconfig|repo)(s(/meta|/upload)?|/\{uid\}(/upload|/(content|kernel|initramfs|iso)(/stat)?)?)"
)
"""The paths that all kinds of objects have. The page explains them once."""
_OBJECTS = """\
Images, boot configurations and repositories have the same routes. `PUT` replaces all fields, and
`DELETE` leaves the files in the store. `/meta` describes the fields, and `/stat` a file. The other
routes [upload and download](images.md#upload-and-download)."""


def tables(routes: Sequence[Route]) -> str:
    """Return a section of Markdown for each kind of client, and one for the objects."""
    objects = [route for route in routes if _OBJECT_PATH.fullmatch(route.path)]
    by_caller: dict[str, list[Route]] = {}
    for route in routes:
        if route.access is not RouteAccess.OTHER_HEAD and route not in objects:
            by_caller.setdefault(_caller(route), []).append(route)
    sections = [_caller_section(caller, by_caller[caller]) for caller in sorted(by_caller)]
    return "\n\n".join([*sections, _objects_section(objects)])


def _caller(route: Route) -> str:
    return f"Token with {route.permission}" if route.access is RouteAccess.TOKEN else _CALLERS[route.access]


def _caller_section(caller: str, routes: Sequence[Route]) -> str:
    rows = [f"| {_endpoint(route)} | {route.summary} |" for route in routes]
    return "\n".join([f"### {caller}", "", "| endpoint | what |", "|---|---|", *rows])


def _objects_section(routes: Sequence[Route]) -> str:
    by_permission: dict[str, list[str]] = {}
    for route in routes:
        by_permission.setdefault(f"{route.permission}", []).append(_endpoint(route))
    rows = [f"| `{permission}` | {', '.join(endpoints)} |" for permission, endpoints in by_permission.items()]
    return "\n".join(["### Objects", "", _OBJECTS, "", "| token with | endpoints |", "|---|---|", *rows])


def _endpoint(route: Route) -> str:
    values = dict.fromkeys(route.flags, "1")
    values |= {name: "cluster" if name == SCOPE else "TEXT" for name in route.parameters}
    query = "".join(f" `?{name}={value}`" for name, value in values.items())
    return f"`{route.method} {route.path}`{query}"


def written(text: str, routes: Sequence[Route]) -> str:
    """The document with current tables."""
    before, _, rest = text.partition(BEGIN)
    return f"{before}{BEGIN}\n{tables(routes)}\n{END}{rest.partition(END)[2]}"


if __name__ == "__main__":
    DOCUMENT.write_text(written(DOCUMENT.read_text(), ROUTES))
