"""Lays out tables and lines for a terminal, with rich. Import it only for a terminal: rich takes time to load.

All text reaches rich as `Text`, so rich never reads it as markup.
"""

from __future__ import annotations

import io
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from rich.cells import cell_len, set_cell_size
from rich.console import Console
from rich.table import Table as RichTable
from rich.text import Text

from agent.ctl.display.prose import split_commands, with_ages
from agent.ctl.screen import Command, Extra, Prose, Table, Time, UserText, Variant, Verbatim, format_age, sanitize

_COLOURS = {
    "green": "up ok ready done +",
    "red": "down failed unhealthy no-process crashing broken not-installed missing damaged X",
    "yellow": "suspect unknown warning starting unchecked stopping maintenance skipped ~ ?",
}
_STYLES = {word: colour for colour, words in _COLOURS.items() for word in words.split()}
_GAP = 2
_LEAST_PROSE, _LEAST_EXTRA, _LEAST_WHOLE = 24, 12, 8
"""The widths below which a column is of no use."""
_WORD = re.compile(r"( *)((?:`[^`]{1,60}`|\d (?=(?:[KMGT]iB|B|s|min|h|%)(?!\w))|[^ ])+)")
"""A word with the spaces before it. A number with its unit, and a short text in backquotes, count as one word."""
_LABEL = re.compile(r" *(?:->|\|) |.{0,22}?\S {2,}| *")
"""The beginning of a line, below which its other lines stay empty: an arrow, a bar, a label, or the indentation."""


@dataclass(frozen=True)
class Terminal:
    """The properties of a terminal, and of the moment, on which the layout depends."""

    width: int
    now: float
    coloured: bool = False
    encoding: str = "utf-8"
    name_heads: Callable[[str], str] = str
    """Replaces the uids of heads in a text by their names."""

    def render(self, blocks: Iterable[str | Table]) -> list[str]:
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

    def _blocks(self, blocks: Iterable[str | Table]) -> Iterator[Text | RichTable]:
        for block in blocks:
            if isinstance(block, Variant):
                yield from self._blocks(block.on_screen)
            else:
                yield from self._table(block) if isinstance(block, Table) else self._line(block)

    def _command(self, command: str, indent: str) -> Text:
        """A long command is indented only as far as it fits."""
        command = self._printable(self.name_heads(Command(command)))
        return Text.assemble(indent[: max(self.width - cell_len(command), 0)], (command, "bold"))

    def _printable(self, text: str) -> str:
        return sanitize(text).encode(self.encoding, "replace").decode(self.encoding)

    def _line(self, line: str) -> Iterator[Text]:
        """Wrap a line between words, and give each command in it a line of its own."""
        if isinstance(line, Command):
            yield self._command(line.lstrip(" "), line.removesuffix(line.lstrip(" ")))
            return
        if type(line) is Verbatim:
            yield Text(self._printable(line))
            return
        is_ours, line = not isinstance(line, UserText), self._printable(line)
        label = next(_LABEL.finditer(line))[0]
        margin, level = " " * cell_len(label), label.rstrip()
        for number, part in enumerate(split_commands(line) if is_ours else [line]):
            if isinstance(part, Command):
                yield self._command(part, f"{margin}  ")
            elif part.strip() != "->":
                text = part if number else part[len(label) :]
                wrapped = self._wrap(self._for_people(text) if is_ours else text, len(margin))
                if not number:
                    yield Text.assemble((level, _STYLES.get(level, "")), label[len(level) :], wrapped.pop(0))
                yield from (Text(margin + one) for one in wrapped)

    def _for_people(self, text: str) -> str:
        return self.name_heads(with_ages(text, self.now))

    def _wrap(self, text: str, margin: int) -> list[str]:
        """Wrap between words. rich would cut a long word, and textwrap does not know wide characters."""
        lines = [""]
        for space, word in _WORD.findall(text):
            if lines[-1] and margin + cell_len(lines[-1] + space + word) > self.width:
                lines.append(word)
            else:
                lines[-1] += space + word
        return lines

    def _cell(self, column: str, value: Any) -> str:
        text = format_age(value, self.now) if isinstance(value, Time) else "-" if value is None else str(value)
        if isinstance(column, Prose) and split_commands(text) == [text]:
            text = self._for_people(text)
        return self._printable(self.name_heads(text) if column in ("head", "heads") else text)

    def _table(self, table: Table) -> Iterator[Text | RichTable]:
        """Yield the table. A value that does not fit its column gets a line of its own, as in df(1)."""
        if not table.rows:
            return
        columns = table.columns
        titles = [self._printable(name if isinstance(name, Verbatim) else name.upper()) for name in columns]
        rows = [[self._cell(*pair) for pair in zip(columns, row, strict=True)] for row in table.rows]
        if (
            table.narrow
            and sum(max(map(cell_len, one)) + _GAP for one in zip(titles, *rows, strict=True)) > self.width + _GAP
        ):
            yield from self._blocks(table.narrow)
            return
        widths = _fit(columns, titles, rows, self.width)
        grid = _grid(widths)
        grid.add_row(*(Text(title, "bold") for title, width in zip(titles, widths, strict=True) if width))
        for row in rows:
            before, cells, after = _place(columns, row, widths)
            if before:
                yield grid
                yield Text(before)
                grid = _grid(widths)
            grid.add_row(*cells)
            if after:
                yield grid
                yield from (part for line in after for part in self._line(line))
                grid = _grid(widths)
        yield grid


def _grid(widths: Sequence[int]) -> RichTable:
    grid = RichTable.grid(padding=(0, _GAP, 0, 0))
    for width in filter(None, widths):
        grid.add_column(width=width, overflow="fold")
    return grid


def _place(columns: Sequence[str], row: Sequence[str], widths: Sequence[int]) -> tuple[str, list[Text], list[str]]:
    """Return the line before a row, its cells, and the lines after it."""
    before = ""
    cells: list[Text] = []
    after: list[str] = []
    for number, (column, value, width) in enumerate(zip(columns, row, widths, strict=True)):
        shown = value
        if isinstance(column, Extra):
            shown = value if cell_len(value) <= width else f"{set_cell_size(value, max(width - 3, 0))}..."
        elif isinstance(column, Prose):
            if max(map(cell_len, value.split(" "))) > width or split_commands(value) != [value]:
                shown = ""
                after += [f"  {value}"] if value not in ("", "-") else []
        elif cell_len(value) > width:
            shown = ""
            if number:
                after.append(Verbatim(f"  {sanitize(column)}: {value}"))
            else:
                before = value
        if width:
            style = "red" if shown.endswith(" !") else _STYLES.get(shown.partition(" ")[0], "")
            cells.append(Text.assemble((shown, style if number and type(column) in (str, Verbatim) else "")))
    return before, cells, after


def _fit(columns: Sequence[str], titles: Sequence[str], rows: Sequence[Sequence[str]], room: int) -> list[int]:
    """Return the width of each column, 0 for one that has no room."""
    sizes = [sorted({cell_len(cell) for cell in column}) for column in zip(titles, *rows, strict=True)]
    flexible = [number for number, name in enumerate(columns) if isinstance(name, Prose)]
    flexible += [number for number, name in enumerate(columns) if isinstance(name, Extra)]
    widths = [0 if number in flexible else size[-1] for number, size in enumerate(sizes)]

    def spare() -> int:
        return room + _GAP - sum(width + _GAP for width in widths if width)

    while spare() < 0:
        least = [max(cell_len(title), _LEAST_WHOLE) for title in titles]
        if reducible := [number for number, width in enumerate(widths) if width > least[number]]:
            widest = max(reducible, key=widths.__getitem__)
            widths[widest] = max(least[widest], *(size * (size < widths[widest]) for size in sizes[widest]))
        else:
            widths[max(number for number, width in enumerate(widths) if width)] = 0
    for number in flexible:
        least_width = _LEAST_PROSE if isinstance(columns[number], Prose) else _LEAST_EXTRA
        if isinstance(columns[number], Extra) and not any(" " in row[number] for row in rows):
            least_width = sizes[number][-1]  # A part of a name is of no use.
        if spare() - _GAP >= min(least_width, sizes[number][-1]):
            widths[number] = min(spare() - _GAP, sizes[number][-1])
    return widths
