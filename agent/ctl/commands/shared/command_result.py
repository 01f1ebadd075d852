"""Adapts a command that builds its table and its lines itself to `Result`. A new command does not use it."""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Hashable, Sequence
from dataclasses import dataclass, field
from typing import Any

from agent.base.advice import Text
from agent.ctl.display.blocks import Column, Line, Table
from agent.ctl.display.errors import ExitStatus
from agent.ctl.display.result import AnyResult, Result


@dataclass
class CommandResult:
    """The result of a command: `data` for --json, a table and lines for people."""

    data: Any
    columns: Sequence[Column] = ()
    rows: Sequence[Sequence[Any]] = ()
    lines: Sequence[Line] = ()
    exit_status: ExitStatus = ExitStatus.OK
    changed: bool | None = field(default=None, kw_only=True)
    """Whether something has really changed. A command in WATCHABLE and a --dry-run can leave it out."""
    to_confirm: frozenset[Hashable] = field(default=frozenset(), kw_only=True)
    """The items of a plan that need consent. The plan of a command that works on all heads must name them."""
    is_keyed: bool = field(default=False, kw_only=True)
    """The keys of `data` are uids or names, not fields. So --json does not add `changed` to them."""
    screen: Table | None = None
    """The table for a terminal, if that needs other columns than a pipe."""


def as_result(result: CommandResult | AnyResult) -> AnyResult:
    """Return either kind of result as a `Result`."""
    if isinstance(result, Result):
        return result
    table = Table(result.columns, result.rows)
    return Result(
        result,
        lambda built: [table, *built.lines],
        lambda built: [built.screen or table, *built.lines],
        json=result.data,
        exit_status=result.exit_status,
        changed=result.changed,
        is_keyed=result.is_keyed,
        to_confirm=result.to_confirm,
    )


def confirm(arguments: Namespace, action: Text, plan: CommandResult, word: str = "") -> None:
    """Call `Display.confirm` with the plan."""
    arguments.display.confirm(action, as_result(plan), word)
