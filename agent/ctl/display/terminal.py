"""Lays out tables and lines for a terminal, with rich. Import it only for a terminal: rich takes time to load.

All text reaches rich as `Text`, so rich never reads it as markup.
"""

import io
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from rich.cells import cell_len, set_cell_size
from rich.console import Console
from rich.table import Table as RichTable
from rich.text import Text

from agent.base.text.advice import CTL, Command, Message, Part, trim
from agent.ctl.display.blocks import (
    Block,
    Column,
    Diagnostic,
    Extra,
    Labelled,
    Line,
    Prose,
    Table,
    Variant,
    Verbatim,
    title,
)
from agent.ctl.display.column_widths import GAP, fit_columns, measure_table
from agent.ctl.display.formats import format_age, sanitize
from agent.ctl.display.head_naming import name_part
from agent.ctl.display.sudo import add_sudo

_COLOURS = {
    "green": "up ok ready done +",
    "red": "down failed unhealthy no-process crashing broken not-installed missing damaged X",
    "yellow": "suspect unknown warning starting unchecked stopping maintenance skipped ~ ?",
}
_STYLES = {word: colour for colour, words in _COLOURS.items() for word in words.split()}
_HEAD_POSITIONS = {(CTL, "--head"): 2, (CTL, "heads"): 3}
"""The index of the word that names a head, by the first words of a command."""
_CUT = " ..."
_WORD = re.compile(r"( *)((?:`[^`]{1,60}`|\d (?=(?:[KMGT]iB|B|s|min|h|%)(?!\w))|[^ ])+)")
"""A word with the spaces before it. A number with its unit, and a short text in backquotes, count as one word."""


@dataclass(frozen=True)
class Terminal:
    """The properties of a terminal, and of the moment, on which the layout depends."""

    width: int
    now: float
    coloured: bool = False
    encoding: str = "utf-8"
    name_head: Callable[[str], str] = str
    """Returns the name of a head for its uid. Any other text is returned as it is."""
    uses_sudo: bool = False
    """The reader came through sudo."""

    def render(self, blocks: Iterable[Block]) -> list[str]:
        """Return the lines. Only a command or another value that must stay whole can make one too long."""
        output = io.StringIO()
        console = Console(
            file=output,
            width=self.width,
            height=25,
            color_system="standard" if self.coloured else None,
            force_terminal=self.coloured,
        )
        for part in self._blocks(blocks):
            console.print(part, soft_wrap=isinstance(part, Text))
        return [line.rstrip(" ") for line in output.getvalue().split("\n")[:-1]]

    def _blocks(self, blocks: Iterable[Block]) -> Iterator[Text | RichTable]:
        for block in blocks:
            if isinstance(block, Variant):
                yield from self._blocks(block.on_screen)
            elif isinstance(block, Diagnostic):
                yield from self._blocks([block.line])
            elif isinstance(block, Table):
                yield from self._table(block)
            elif isinstance(block, Verbatim):
                yield Text(self._printable(block.text))
            elif isinstance(block, Labelled):
                yield from self._line(block)
            else:
                yield from self._line(Labelled("", block))

    def _command(self, command: Command, indent: str) -> Text:
        """A long command is indented only as far as it fits."""
        line = self._printable(self._for_people(command.rewrite(self._name_operand)))
        return Text.assemble(indent[: max(self.width - cell_len(line), 0)], (line, "bold"))

    def _name_operand(self, words: Sequence[str]) -> Sequence[str]:
        """Name the head after --head, and after a subcommand of `heads`."""
        named = list(words)
        for start, index in _HEAD_POSITIONS.items():
            if tuple(words[:2]) == start and index < len(words):
                named[index] = self.name_head(words[index])
        return named

    def _printable(self, text: str) -> str:
        return sanitize(text).encode(self.encoding, "replace").decode(self.encoding)

    def _line(self, line: Labelled) -> Iterator[Text]:
        """Wrap a line between words, and give each of its commands a line of its own."""
        label = self._printable(line.label)
        if isinstance(line.text, Command) and not label.strip():
            yield self._command(line.text, label)
            return
        if line.may_cut:
            first, *rest = self._wrap(self._sentence(Message.of(line.text).parts), cell_len(label + _CUT))
            yield Text(label + first + (_CUT if rest else ""))
            return
        steps = list(Message.of(line.text).split()) or [((), None)]
        for index, (parts, command) in enumerate(steps):
            is_first = index == 0
            text = self._sentence(trim(parts, start=not is_first, end=command is not None))
            if is_first:  # An indented line is wrapped below its first word.
                label += text.removesuffix(text.lstrip(" "))
                text = text.lstrip(" ")
            margin = " " * cell_len(label)
            needs_label = is_first and (command is None or bool(label.strip(" ->")))
            if text.strip("() ") or needs_label:
                if command and text.strip("( "):
                    text += ":"
                wrapped = self._wrap(text, len(margin))
                if is_first:
                    level = label.rstrip()
                    yield Text.assemble((level, _STYLES.get(level, "")), label[len(level) :], wrapped.pop(0))
                yield from (Text(margin + rest) for rest in wrapped)
            if command:
                yield self._command(command, f"{margin}  ")

    def _sentence(self, parts: Iterable[Part | Command]) -> str:
        return self._printable("".join(map(self._for_people, parts)))

    def _for_people(self, part: Part | Command) -> str:
        """Return a head by its name, a time as an age, and a command as this reader must type it."""
        if isinstance(part, Command) and self.uses_sudo:
            return str(add_sudo(part))
        if isinstance(part, Command) or part.value is None:
            return str(part)
        if part.kind == "head":
            return name_part(self.name_head, part)
        span = format_age(part.value, self.now)
        if span == part.value:  # It is not a valid time.
            return part.text
        return _phrase_age(part.prefix, span)

    def _wrap(self, text: str, margin: int) -> list[str]:
        """Wrap between words. rich would cut a long word, and textwrap does not know wide characters."""
        lines = [""]
        for space, word in _WORD.findall(text):
            if lines[-1] and margin + cell_len(lines[-1] + space + word) > self.width:
                lines.append(word)
            else:
                lines[-1] += space + word
        return lines

    def _cell(self, column: Column, value: Any) -> str:
        if isinstance(value, Part) and value.kind == "time":
            return self._printable(format_age(value.text, self.now))
        if column == "head" and isinstance(value, str):
            return self._printable(self.name_head(value))
        if value is None:
            return "-"
        return self._sentence(Message.of(value).parts)

    def _table(self, table: Table) -> Iterator[Text | RichTable]:
        """Yield the table. A value that does not fit its column gets a line of its own, as in df(1)."""
        if not table.rows:
            return
        columns = table.columns
        titles = [self._printable(title(column)) for column in columns]
        rows = [[self._cell(*pair) for pair in zip(columns, row, strict=True)] for row in table.rows]
        if table.narrow and measure_table(titles, rows) > self.width:
            yield from self._blocks(table.narrow)
            return
        widths = fit_columns(columns, titles, rows, self.width)
        grid = _grid(widths)
        grid.add_row(*(Text(text, "bold") for text, width in zip(titles, widths, strict=True) if width))
        for row, values in zip(rows, table.rows, strict=True):
            before, cells, after = _place(columns, row, values, widths)
            if before:
                yield grid
                yield Text(before)
                grid = _grid(widths)
            grid.add_row(*cells)
            if after:
                yield grid
                yield from self._blocks(after)
                grid = _grid(widths)
        yield grid


def _phrase_age(prefix: str, span: str) -> str:
    """Return the words that replace a time and the word before it, such as `for 3 min` for `since ...`."""
    if span.startswith("in "):
        if prefix == "until ":
            return f"for another {span.removeprefix('in ')}"
        return span
    if prefix == "since ":
        return f"for {span}"
    if prefix == "until ":
        return f"until {span} ago"
    return f"{span} ago"


def _style_of_state(cell: str) -> str:
    if cell.endswith(" !"):
        return "red"
    return _STYLES.get(cell.partition(" ")[0], "")


def _grid(widths: Sequence[int]) -> RichTable:
    grid = RichTable.grid(padding=(0, GAP, 0, 0))
    for width in filter(None, widths):
        grid.add_column(width=width, overflow="fold")
    return grid


def _place(
    columns: Sequence[Column], row: Sequence[str], values: Sequence[Any], widths: Sequence[int]
) -> tuple[str, list[Text], list[Line]]:
    """Return the line before a row, its cells, and the lines after it. `row` has the texts of the `values`."""
    before = ""
    cells: list[Text] = []
    after: list[Line] = []
    for number, (column, value, width) in enumerate(zip(columns, row, widths, strict=True)):
        shown = value
        if isinstance(column, Extra):
            if cell_len(value) > width:
                shown = f"{set_cell_size(value, max(width - 3, 0))}..."
        elif isinstance(column, Prose):
            if max(map(cell_len, value.split(" "))) > width or Message.of(values[number]).commands:
                shown = ""
                if value not in ("", "-"):
                    after.append(Labelled("  ", Message.of(values[number])))
        elif cell_len(value) > width:
            shown = ""
            if number:
                after.append(Verbatim(f"  {column.text if isinstance(column, Verbatim) else column}: {value}"))
            else:
                before = value
        if width:
            style = ""
            if number and isinstance(column, str | Verbatim):  # A name or a sentence is not a state.
                style = _style_of_state(shown)
            cells.append(Text.assemble((shown, style)))
    return before, cells, after
