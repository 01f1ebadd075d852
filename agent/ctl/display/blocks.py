"""The blocks that a view returns: lines and tables, before their layout."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, cast

from agent.base.text.advice import Command, Message, Part, Text, moment
from agent.ctl.display.formats import sanitize


@dataclass(frozen=True)
class Verbatim:
    """A line that is never wrapped, such as a line of a journal, or the name of a column that keeps its letter case."""

    text: str


@dataclass(frozen=True)
class Prose:
    """A column of sentences. They are wrapped, or stand below their row if there is no room."""

    name: str


@dataclass(frozen=True)
class Extra:
    """A column that people can do without. It is left out if there is no room; sentences are cut first."""

    name: str


Column = str | Prose | Extra | Verbatim


@dataclass(frozen=True)
class Labelled:
    """A line that a terminal wraps beside its label. The label includes the spaces around it."""

    label: str
    text: Text | Command
    may_cut: bool = False
    """A terminal leaves out the words that do not fit one line."""


@dataclass(frozen=True, init=False)
class Variant:
    """A line for which a terminal shows other lines, or none. Without `in_pipe`, only a terminal shows something."""

    in_pipe: Line | None
    on_screen: tuple[Line, ...]

    def __init__(self, in_pipe: Line | None, *on_screen: Line) -> None:
        object.__setattr__(self, "in_pipe", in_pipe)
        object.__setattr__(self, "on_screen", on_screen)


@dataclass(frozen=True)
class Diagnostic:
    """A line that goes to standard error if the output is a pipe, where a script would take it for a row."""

    line: Line


Line = str | Message | Command | Verbatim | Labelled | Variant | Diagnostic
"""A terminal wraps a string, and reads nothing into it."""


@dataclass(frozen=True)
class Table:
    """A table. A cell is never cut or wrapped, unless its column is `Prose` or `Extra`."""

    columns: Sequence[Column]
    rows: Sequence[Sequence[Any]]
    narrow: Sequence[Block] = ()
    """What a terminal shows in its place, if the table is too wide."""


Block = Line | Table


def title(column: Column) -> str:
    """Return the heading of a column."""
    if isinstance(column, Verbatim):
        return sanitize(column.text)
    if isinstance(column, str):
        return column.upper()
    return column.name.upper()


def in_pipe(lines: Iterable[Line]) -> Iterator[Message]:
    """Yield the lines that a pipe gets."""
    for line in lines:
        if isinstance(line, Variant):
            if line.in_pipe is not None:
                yield from in_pipe([line.in_pipe])
        elif isinstance(line, Labelled):
            yield Message.of(line.label, line.text)
        elif isinstance(line, Verbatim):
            yield Message.of(line.text)
        elif not isinstance(line, Diagnostic):
            yield Message.of(line)


def select_diagnostics(blocks: Iterable[Block]) -> list[Line]:
    """Return the lines that standard error gets if the output is a pipe."""
    return [block.line for block in blocks if isinstance(block, Diagnostic)]


def on_screen(lines: Iterable[Line]) -> Iterator[Line]:
    """Yield the lines that a terminal gets."""
    for line in lines:
        if isinstance(line, Variant):
            yield from on_screen(line.on_screen)
        elif isinstance(line, Diagnostic):
            yield from on_screen([line.line])
        else:
            yield line


def map_messages[T](block: T, change: Callable[[Message], Message]) -> T:
    """Return a line, a table, a cell or a list of those, with each of its messages and commands changed."""
    changed: object = block
    match block:
        case Command():
            message = change(Message.of(block))
            changed = message.parts[0] if len(message.parts) == 1 else message
        case Message():
            changed = change(block)
        case Labelled():
            changed = replace(block, text=map_messages(block.text, change))
        case Variant():
            changed = Variant(map_messages(block.in_pipe, change), *map_messages(block.on_screen, change))
        case Diagnostic(line):
            changed = Diagnostic(map_messages(line, change))
        case Table():
            changed = replace(block, rows=map_messages(block.rows, change), narrow=map_messages(block.narrow, change))
        case list() | tuple():
            changed = [map_messages(one, change) for one in block]
        case _:
            pass
    return cast("T", changed)


def age(time: str | None) -> Part | None:
    """Return the cell for a time of the API. A terminal shows its age."""
    return moment(time) if time else None
