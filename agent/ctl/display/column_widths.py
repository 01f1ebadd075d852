"""Fits the columns of a table into the width of a terminal."""

from collections.abc import Sequence

from rich.cells import cell_len

from agent.ctl.display.blocks import Column, Extra, Prose

GAP = 2
"""The spaces between two columns."""

# Below these widths, a column of each kind is of no use.
_MIN_PROSE = 24
_MIN_EXTRA = 12
_MIN_FIXED = 8


def measure_table(titles: Sequence[str], rows: Sequence[Sequence[str]]) -> int:
    """Return the width of the table if no cell is wrapped or cut."""
    return sum(max(map(cell_len, cells)) + GAP for cells in zip(titles, *rows, strict=True)) - GAP


def fit_columns(
    columns: Sequence[Column], titles: Sequence[str], rows: Sequence[Sequence[str]], room: int
) -> list[int]:
    """Return the width of each column, 0 for one that has no room. Fixed columns come first, then Prose, then Extra."""
    sizes = [set(map(cell_len, cells)) for cells in zip(titles, *rows, strict=True)]
    flexible = [index for kind in (Prose, Extra) for index, column in enumerate(columns) if isinstance(column, kind)]
    widths = [max(cell_sizes) for cell_sizes in sizes]
    for index in flexible:
        widths[index] = 0
    while _used(widths) - GAP > room:
        _shrink(widths, titles, sizes)
    for index in flexible:
        spare = room - _used(widths)
        wanted = max(sizes[index])
        if isinstance(columns[index], Prose):
            minimum = _MIN_PROSE
        elif any(" " in row[index] for row in rows):
            minimum = _MIN_EXTRA
        else:
            minimum = wanted  # A part of a name is of no use.
        if spare >= min(minimum, wanted):
            widths[index] = min(spare, wanted)
    return widths


def _used(widths: Sequence[int]) -> int:
    return sum(width + GAP for width in widths if width)


def _shrink(widths: list[int], titles: Sequence[str], sizes: Sequence[set[int]]) -> None:
    """Narrow the widest column to its next shorter cell. If all have their minimum, drop the last one."""
    minimums = [max(cell_len(text), _MIN_FIXED) for text in titles]
    reducible = [index for index, width in enumerate(widths) if width > minimums[index]]
    if not reducible:
        last = max(index for index, width in enumerate(widths) if width)
        widths[last] = 0
        return
    widest = max(reducible, key=widths.__getitem__)
    shorter = [size for size in sizes[widest] if size < widths[widest]]
    widths[widest] = max([minimums[widest], *shorter])
