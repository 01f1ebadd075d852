"""Reads the samples and the tables of the page about the specification's endpoints."""

import json
import re
from collections.abc import Iterable
from typing import Any, NamedTuple

from tests.support.documents import ROOT

PAGE = ROOT / "docs/reference/head-node-endpoints.md"
SECTIONS: dict[str, str] = dict(re.findall(r"(?ms)^## (.*?)\n(.*?)(?=^## |\Z)", PAGE.read_text()))
"""The text below each heading."""
ENDPOINTS = [heading for heading in SECTIONS if " /" in heading]


class Sample(NamedTuple):
    """A command line, and the response below it."""

    command: str
    response: Any


def read_samples(heading: str) -> list[Sample]:
    """Return the requests of a section."""
    found = re.findall(r"(?m)^    head\d[#$] (curl(?:.*\\\n)*.*)\n((?:    .*\n)+)", SECTIONS[heading])
    return [Sample(command, json.loads(response)) for command, response in found]


def read_rows(heading: str, first_column: str) -> list[list[str]]:
    """Return the cells of the section's tables that begin with this column."""
    tables = re.findall(rf"(?m)^\| {first_column} \|.*\n.*\n((?:\|.*\n)+)", SECTIONS[heading])
    return [row.strip("| ").split(" | ") for table in tables for row in table.splitlines()]


def read_fields(endpoint: str) -> dict[str, set[str]]:
    """Return the JSON types of the section's fields, by a path such as `data[].name`."""
    rows = read_rows(endpoint, "field")
    return {path: set(types.split(" or ")) for paths, types, _ in rows for path in re.findall("`(.*?)`", paths)}


def find_unlisted(endpoint: str, paths: Iterable[str]) -> set[str]:
    """Return the fields that the page omits. A section may refer to its GET, and describe an object as a whole."""
    listed = {"success", *read_fields(endpoint)}
    reading = f"GET {endpoint.split()[1]}"
    if f"[{reading}]" in SECTIONS[endpoint]:
        listed |= read_fields(reading).keys()
    parents = {parent for path in listed for parent in _list_parents(path)}
    whole = listed - parents
    return {path for path in paths if path not in listed | parents and whole.isdisjoint(_list_parents(path))}


def _list_parents(path: str) -> list[str]:
    return [path[: separator.start()] for separator in re.finditer(r"(\[\])?\.", path)]
