"""The documented endpoints are those of the route table."""

import re

from agent.web.router import RouteAccess
from tests.documents.endpoint_table import DOCUMENT, written
from tests.support.documents import ROOT
from tests.support.web.routes import ROUTES

GUIDE = "docs/how-to/call-the-api.md"


def test_documented_endpoints_are_those_of_the_route_table() -> None:
    text = DOCUMENT.read_text()
    assert text == written(text, ROUTES), "run: python -m tests.documents.endpoint_table"


def test_the_readme_and_the_guide_have_the_endpoints_of_the_specification() -> None:
    rows = re.findall(r"(?m)^\| \[`([A-Z]+) (\S+)`\]\S+ \| (.*?) \|", (ROOT / "README.md").read_text())
    routes = {(route.method, route.path): route for route in ROUTES}
    for method, path, who in rows:
        route = routes[method, path]
        of_heads = "another head" if method == "GET" else "a head, with its certificate"
        callers = {RouteAccess.PUBLIC: "anyone", RouteAccess.KNOWN_HEAD: of_heads}
        assert who == callers.get(route.access, f"a token with `{route.permission}`")
    calls = re.findall(r"\$api .*?(?:-X (\w+) )?https://\S+:52390(\S+)( -d)?", (ROOT / GUIDE).read_text())
    called = [(method or ("POST" if has_body else "GET"), path) for method, path, has_body in calls]
    assert sorted(called) == sorted(row[:2] for row in rows)
    assert len(rows) == 10
