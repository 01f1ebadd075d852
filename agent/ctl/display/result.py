"""The result of a command: a typed value, the views that render it, and the exit status."""

from collections.abc import Callable, Hashable, Iterable
from dataclasses import KW_ONLY, dataclass, replace
from typing import Any

from agent.base.text.advice import Message
from agent.ctl.display.blocks import Block, map_messages
from agent.ctl.display.errors import ExitStatus

type View[T] = Callable[[T], Iterable[Block]]
"""Renders a value. It sends no request and prints nothing."""


@dataclass(frozen=True)
class Result[T]:
    """What a command has found or done, or its plan."""

    value: T
    view: View[T]
    """The view for a pipe, whose columns scripts rely on. Without a `terminal_view`, a terminal shows it too."""
    terminal_view: View[T] | None = None
    _: KW_ONLY
    json: object
    """The output of --json. Build it from `raw_data`, which has the fields of a newer agent too."""
    exit_status: ExitStatus = ExitStatus.OK
    changed: bool | None = None
    """Whether something has really changed. A command in WATCHABLE and a --dry-run can leave it out."""
    is_keyed: bool = False
    """The keys of `json` are uids or names, so the field `changed` is not added to them."""
    to_confirm: frozenset[Hashable] = frozenset()
    """The items of a plan that need consent. The plan of a command that works on all heads must name them."""

    def for_pipe(self) -> list[Block]:
        """Render the value for a pipe."""
        return list(self.view(self.value))

    def for_terminal(self) -> list[Block]:
        """Render the value for a terminal."""
        view = self.terminal_view or self.view
        return list(view(self.value))

    def rendered(self, rewrite: Callable[[Message], Message] | None = None) -> Result[T]:
        """Run both views now, and return a result that shows their blocks. `rewrite` changes each message."""
        pipe = self.for_pipe()
        if rewrite:
            pipe = map_messages(pipe, rewrite)
        terminal = pipe  # A single view runs only once: it may render every file of the store.
        if self.terminal_view:
            terminal = self.for_terminal()
            if rewrite:
                terminal = map_messages(terminal, rewrite)
        return replace(self, view=lambda _: pipe, terminal_view=lambda _: terminal)


AnyResult = Result[Any]


def notice(*blocks: Block) -> AnyResult:
    """Return a result that is only text, such as the sentences before a question."""
    return Result(blocks, list, json=None)
