"""Writes the table of endpoints in the manual from the route table: `python -m tests.documents.endpoint_table`."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from agent.web.router import SCOPE, Route, RouteAccess
from tests.support.web.routes import ROUTES

DOCUMENT = Path(__file__).parents[2] / "docs" / "reference" / "endpoints.md"
BEGIN, END = "<!-- endpoints: begin -->", "<!-- endpoints: end -->"

_WHO = {
    RouteAccess.PUBLIC: "anyone",
    RouteAccess.KNOWN_HEAD: "known head",
    RouteAccess.OTHER_HEAD: "another head",
    RouteAccess.LOCAL: "local",
    RouteAccess.ROOT: "local, root",
}


def table(routes: Sequence[Route]) -> str:
    """The table in Markdown."""
    lines = ["| endpoint | who | what |", "|---|---|---|"]
    for route in routes:
        query = "".join(f" `?{switch}=1`" for switch in route.flags)
        query += "".join(" `?scope=cluster`" if name == SCOPE else f" `?{name}=TEXT`" for name in route.parameters)
        who = f"token `{route.permission}`" if route.access is RouteAccess.TOKEN else _WHO[route.access]
        lines.append(f"| `{route.method} {route.path}`{query} | {who} | {route.summary} |")
    return "\n".join(lines)


def written(text: str, routes: Sequence[Route]) -> str:
    """The document with the table put in its place."""
    before, _, rest = text.partition(BEGIN)
    return f"{before}{BEGIN}\n{table(routes)}\n{END}{rest.partition(END)[2]}"


if __name__ == "__main__":
    DOCUMENT.write_text(written(DOCUMENT.read_text(), ROUTES))
