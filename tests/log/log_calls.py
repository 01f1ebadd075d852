"""Finds all log calls in the source of the agent: events, levels, and fields."""

import ast
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple, TypeGuard

from agent.log.facts import WORDING

AGENT = Path(__file__).parents[2] / "agent"
LEVELS = {"debug", "info", "warning", "error", "critical", "exception"}
"""The methods of a logger."""


class LogCall(NamedTuple):
    """One log call."""

    where: str
    level: str
    events: frozenset[str]
    """Empty if the event is not a constant."""
    fields: frozenset[str]
    todo: ast.expr | None


def log_calls() -> list[LogCall]:
    """Return all calls of `log.<level>(...)` and `journald.build_fields(...)`."""
    return [call for path in _files_that_log() for call in _of_file(path)]


def lent_loggers() -> list[str]:
    """Return all places where the method of a logger is used without a call."""
    found = []
    for path in _files_that_log():
        nodes = list(ast.walk(ast.parse(path.read_text())))
        called = {id(node.func) for node in nodes if isinstance(node, ast.Call)}
        found += [f"{path}:{node.lineno}" for node in nodes if _is_logger_method(node) and id(node) not in called]
    return found


def _files_that_log() -> list[Path]:
    """Return the files that may have a log call. Parsing all files would take a second."""
    return [path for path in sorted(AGENT.rglob("*.py")) if re.search(r"log\.|\.log\(|build_fields", path.read_text())]


def _of_file(path: Path) -> Iterator[LogCall]:
    tree = ast.parse(path.read_text())
    named = {
        target.id: node.value.value
        for node in tree.body
        if isinstance(node, ast.Assign) and isinstance(node.value, ast.Constant)
        for target in node.targets
        if isinstance(target, ast.Name)
    }
    for node in ast.walk(tree):
        if not (isinstance(node, ast.Call) and getattr(node.func, "attr", "") in (*LEVELS, "build_fields", "log")):
            continue
        where = f"{path.relative_to(AGENT.parent)}:{node.lineno}"
        if _is_logger_method(node.func):
            level, events = node.func.attr, node.args[:1]
        elif ast.unparse(node.func) == "journald.build_fields" and isinstance(node.args[0], ast.Name):
            if node.args[0].id not in named:
                continue  # The renderer.
            level, events = "warning", node.args[:1]
        elif ast.unparse(node.func) == "structlog.get_logger().log":
            level, events = "warning", node.args[1:2]
        else:
            continue
        fields = {keyword.arg for keyword in node.keywords if keyword.arg is not None}
        if len(fields) < len(node.keywords) or ast.unparse(node.func) == "journald.build_fields":
            fields |= _keys(tree)  # Facts from a dictionary in this file.
        todo = next((keyword.value for keyword in node.keywords if keyword.arg == "todo"), None)
        if isinstance(todo, ast.Name) and todo.id in named:
            todo = ast.Constant(named[todo.id])
        yield LogCall(where, level, frozenset(_texts(events[0], named)), frozenset(fields - {WORDING}), todo)


def _is_logger_method(node: ast.AST) -> TypeGuard[ast.Attribute]:
    return isinstance(node, ast.Attribute) and node.attr in LEVELS and ast.unparse(node.value) == "log"


def _keys(tree: ast.AST) -> set[str]:
    """Return the keys of all dictionaries in a file."""
    found = {
        key.value
        for node in ast.walk(tree)
        if isinstance(node, ast.Dict)
        for key in node.keys
        if isinstance(key, ast.Constant) and isinstance(key.value, str)
    }
    return found | {
        keyword.arg
        for node in ast.walk(tree)
        if isinstance(node, ast.Call) and ast.unparse(node.func) == "dict"
        for keyword in node.keywords
        if keyword.arg is not None
    }


def _texts(node: ast.expr, named: Mapping[str, object]) -> Iterator[str]:
    """Yield the texts that an expression can have."""
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        yield node.value
    elif isinstance(node, ast.Name) and isinstance(text := named.get(node.id), str):
        yield text
    elif isinstance(node, ast.IfExp):
        yield from _texts(node.body, named)
        yield from _texts(node.orelse, named)
