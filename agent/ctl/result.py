"""Results and failures of commands, and their exit statuses."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from enum import IntEnum
from typing import Any

from agent.base.advice import Message, Text
from agent.ctl.screen import Column, Line, Table, map_messages


class ExitStatus(IntEnum):
    """The exit statuses of cw-headctl."""

    OK = 0
    FAILED = 1
    USAGE = 2
    DEGRADED = 3
    UNREACHABLE = 4
    DENIED = 5


def degraded_if(problem: object) -> ExitStatus:
    """Return DEGRADED if `problem` is true, otherwise OK."""
    return ExitStatus.DEGRADED if problem else ExitStatus.OK


class CliError(Exception):
    """A command failed. The text is one line: what failed, why, and the next command."""

    def __init__(
        self,
        reason: Text,
        exit_status: ExitStatus = ExitStatus.FAILED,
        http_status: int = 0,
        code: str = "",
        hint: Text = "",
    ) -> None:
        super().__init__()
        self.reason = Message.of(reason)
        self.hint = Message.of(hint)
        """The next command, unless the reason names it."""
        self.http_status = http_status
        self.code = code
        """The code of the agent's error."""
        self.exit_status = exit_status
        self.changed = False
        """Whether the command changed something before it failed."""

    @property
    def lacks_route(self) -> bool:
        """The agent does not know the path or its method, so it has another version. A missing object is no sign."""
        return self.code in ("no-such-path", "method-not-allowed")

    @property
    def message(self) -> Message:
        """The reason and the hint."""
        return Message.of(self.reason, self.hint)

    def __str__(self) -> str:  # type: ignore[explicit-override]
        return str(self.message)


@contextmanager
def after_changes(changes: object = True) -> Iterator[None]:  # noqa: FBT002
    """Mark a failure in the block as one after a change, if `changes` is true at the time of the failure."""
    try:
        yield
    except CliError as err:
        err.changed = err.changed or bool(changes)
        raise


@dataclass
class CommandResult:
    """The result of a command: `data` for --json, a table and lines for people."""

    data: Any
    columns: Sequence[Column] = ()
    rows: Sequence[Sequence[Any]] = ()
    lines: Sequence[Line] = ()
    exit_status: ExitStatus = ExitStatus.OK
    header_lines: Sequence[Line] = ()
    changed: bool | None = field(default=None, kw_only=True)
    """Whether something has really changed. A command in WATCHABLE and a --dry-run can leave it out."""
    to_confirm: frozenset[Hashable] = field(default=frozenset(), kw_only=True)
    """The items of a plan that need consent. The plan of a command that works on all heads must name them."""
    is_keyed: bool = field(default=False, kw_only=True)
    """The keys of `data` are uids or names, not fields. So --json does not add `changed` to them."""
    screen: Table | None = None
    """The table for a terminal, if that needs other columns than a pipe."""
    footer: Sequence[Line | Table] = ()
    """More lines and tables, below `lines`."""
    summary: Sequence[Line] = ()
    """Lines that must not scroll out of sight. A terminal shows them last, and a pipe above the table."""

    def map_messages(self, change: Callable[[Message], Message]) -> CommandResult:
        """Return the result with each message changed that people see. `data` stays as it is."""
        shown = ("rows", "lines", "header_lines", "screen", "footer", "summary")
        return replace(self, **{name: map_messages(getattr(self, name), change) for name in shown})

    def with_summary_first(self) -> CommandResult:
        """Return the result for a reader who sees its beginning."""
        return replace(self, header_lines=[*self.header_lines, *self.summary, ""], summary=()) if self.summary else self
