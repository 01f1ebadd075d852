"""The table in docs/developers/architecture.md leads from each endpoint of the specification to its handler."""

import re
from importlib import import_module

from tests.support.documents import ROOT

SPECIFIED = {
    "/heads/down": ("GET", "DELETE"),
    "/head/services": ("GET", "POST"),
    "/head/peerurl": ("GET",),
    "/head/files/unused": ("GET", "DELETE"),
    "/database/clean": ("GET", "POST"),
    "/database/leave": ("POST",),
}
_ROW = re.compile(r"^\| `([A-Z]+) (/\S+)` \| `(\S+)\.py:(\w+)` \|$", re.MULTILINE)


def test_each_endpoint_leads_to_its_handler():
    rows = _ROW.findall((ROOT / "docs/developers/architecture.md").read_text())
    assert [row[:2] for row in rows] == [(method, path) for path in SPECIFIED for method in SPECIFIED[path]]
    for method, path, file, name in rows:
        module = file.replace("/", ".")
        unbound = getattr(import_module(module), name)
        assert (unbound.route.method, unbound.route.path, unbound.handler.__module__) == (method, path, module)
