"""Every command that takes --all-heads, when the heads answer differently. The routes' types give the answers."""

import json
import re
from argparse import ArgumentParser
from collections.abc import Iterator, Mapping
from functools import cache, partial
from itertools import pairwise
from typing import Any, Literal

import msgspec
import pytest
from msgspec import inspect

from agent.ctl.cli.command_tree import walk
from agent.ctl.cli.help import own_arguments
from agent.ctl.cli.parser import build_parser
from agent.ctl.commands.shared.declaration import name_of
from agent.ctl.display.errors import ExitStatus
from tests.ctl.snapshots.recording import Answer, Case
from tests.ctl.snapshots.server import Request
from tests.ctl.snapshots.session import fixed_clock, run_case
from tests.support.ctl.running import ONE, THREE, THREE_HEADS, TWO, Done, head, heads_answer
from tests.support.ctl.scripted_agent import Envelope, ok, refused
from tests.support.web.routes import ROUTES

pytestmark = pytest.mark.release

Kind = Literal["empty", "plain", "full", "failed"]
"""`plain` has one item in each list, and no optional field. `full` has each item twice, and every field."""

FOUR = "4" * 32
KINDS: dict[str, Kind] = {ONE: "empty", TWO: "full", THREE: "plain", FOUR: "failed"}
ROSTER = heads_answer({**THREE_HEADS, FOUR: head(FOUR, "rack-d")}, self="5" * 32)
"""It lacks the head that is asked, so that `doctor` does not examine this machine."""
TEXT = "2026-11-24T00:00:00.000Z"
"""Valid both as a name and as a time."""
PLAN: dict[str, object] = {"max_plan_bytes": 2**20}
"""Every dry run has this optional field."""
FIXED: dict[str, dict[str, object]] = {
    "HeadsMeta": {"self": ONE},
    **dict.fromkeys(("RemovalMeta", "TrashMeta"), PLAN),
    "JobStatus": {"running": False, "reason": None},
}
"""By type, the fields in which another value would fail the command, or keep it waiting."""
type_info = cache(inspect.type_info)


def make_value(info: inspect.Type, kind: Kind) -> Any:
    count = {"empty": 0, "plain": 1, "full": 2}[kind]
    match info:
        case inspect.Metadata():
            return make_value(info.type, kind)
        case inspect.UnionType():
            return None if info.includes_none and kind != "full" else make_value(info.types[0], kind)
        case inspect.StructType() | inspect.DataclassType() | inspect.TypedDictType():
            fields = [field for field in info.fields if field.required or kind == "full"]
            values = {field.encode_name: make_value(field.type, kind) for field in fields}
            return values | FIXED.get(info.cls.__name__, {})
        case inspect.CollectionType():
            return [make_value(info.item_type, kind)] * count
        case inspect.DictType():
            return {make_value(info.key_type, kind): make_value(info.value_type, kind)} if count else {}
        case inspect.EnumType():
            return next(iter(info.cls)).value
        case inspect.LiteralType():
            return info.values[0]
        case inspect.BoolType():
            return kind == "full"
        case inspect.IntType() | inspect.FloatType():
            return count
        case inspect.NoneType():
            return None
    return TEXT


@cache
def make_answer(method: str, target: str, kind: Kind) -> Envelope:
    if kind == "failed":
        return refused(500, "the disk is on fire")
    path, _, query = target.removeprefix("/api/v1").partition("?")
    routes = sorted((route for route in ROUTES if route.method == method), key=lambda route: "{" in route.path)
    route = next(route for route in routes if re.fullmatch(re.sub(r"\{.*?\}", "[^/]+", route.path), path))
    types = {"data": route.endpoint.data, "meta": route.endpoint.meta, **route.extra_fields}
    if "dry_run=1" in query and route.dry_run_data:
        types["data"] = route.dry_run_data
    fields = {name: make_value(type_info(form), kind) for name, form in types.items() if form}
    if route.path in ("/heads", "/head/{uid}"):  # Each head knows at least one.
        fields["data"] = {ONE: make_value(type_info(route.endpoint.data).value_type, kind)}
    return ok(**fields)


def respond(kinds: Mapping[str, Kind], request: Request) -> Answer:
    status, envelope = ROSTER
    if uid := request.headers.get("X-Head"):
        status, envelope = make_answer(request.method, request.path, kinds.get(uid, "failed"))
    return Answer(request.name, status, envelope=msgspec.to_builtins(envelope))


def run(line: str, form: str, kinds: Mapping[str, Kind] = KINDS) -> Done:
    with fixed_clock(1.8e9):
        done = run_case(Case(f"--all-heads --yes {line}"), form, partial(respond, kinds))
    streams = ("".join(text for name, text in done.writes if name == stream) for stream in ("stdout", "stderr"))
    return Done(done.status, *streams)


def list_lines(command: ArgumentParser) -> Iterator[str]:
    """Yield the command with the arguments that it needs, and then with each that selects another view."""
    needed = [name_of(command)]
    optional = []
    for action in own_arguments(command):
        if action.dest == "dry_run":
            optional.append("--dry-run")
        elif action.dest == "force":
            needed.append("--force")
        elif action.option_strings:
            needed += [action.option_strings[0], "1h"] if action.required else []
        elif action.nargs == "+" or action.metavar == "SERVICE":
            needed.append(TEXT)
        else:
            optional.append(ONE if action.metavar == "HEAD" else TEXT)
    yield " ".join(needed)
    yield from (" ".join([*needed, word]) for word in optional)


def read_rows(output: str) -> list[list[tuple[int, str, str]]]:
    """Return the position, the column and the value of each cell that has a value."""
    if not output.startswith("HEAD  "):
        return []
    header, *lines = output.splitlines()
    starts = [match.start() for match in re.finditer(r"\S+( \S+)*", header)]
    spans = [slice(*pair) for pair in pairwise([*starts, None])]
    return [
        [(n, header[span].strip(), cell) for n, span in enumerate(spans) if (cell := line[span].strip()) != "-"]
        for line in lines
        if re.match(r"rack-.  ", line)
    ]


COMMANDS = [
    command
    for command in walk(build_parser())
    if command.get_default("scope") == "all heads" and not command.get_default("visits_heads")
]
"""`logs` has no result for each head, but one stream. tests/ctl/test_booted_all_heads.py has its failures."""


@pytest.mark.parametrize("line", [line for command in COMMANDS for line in list_lines(command)])
def test_no_head_disturbs_the_result_of_another(line: str) -> None:
    results = {form: run(line, form) for form in ("terminal", "pipe", "json")}
    for done in results.values():
        assert "Traceback" not in done.stderr, done.stderr
        assert "fire" in done.stderr
        assert done.returncode == ExitStatus.DEGRADED, done.stderr
    entries = json.loads(results["json"].stdout)
    assert entries.keys() == KINDS.keys()
    assert [uid for uid, entry in entries.items() if not entry["ok"]] == [FOUR], results["json"].stderr
    assert "rack-b" in results["terminal"].stdout
    alone = [row for uid in (ONE, TWO, THREE) for row in read_rows(run(line, "pipe", {uid: KINDS[uid]}).stdout)]
    assert read_rows(results["pipe"].stdout) == alone
