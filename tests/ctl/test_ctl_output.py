"""Output of cw-headctl: tables, colours, and nothing that changes the terminal."""

from __future__ import annotations

import pytest

from agent.base.formatting import format_bytes
from agent.ctl.output import format_result
from agent.ctl.result import CommandResult

HOSTILE = "a\x1b[2Jb\x9b31mc\x07\u202ed\nx"
UID = "u" * 32


def test_columns_of_a_table_are_aligned() -> None:
    lines = format_result(CommandResult(None, ("name", "size"), [("a", 1), ("longer", None)], ["Sum."]), None)
    assert lines == ["NAME    SIZE", "a       1", "longer  -", "Sum."]


@pytest.mark.parametrize(
    ("width", "line"),
    [(None, f"{UID}  up     {'d' * 50}"), (45, f"{UID}  up     ddd…"), (20, f"{UID}…")],
)
def test_lines_end_at_the_terminal_and_first_cells_stay_whole(width: int | None, line: str) -> None:
    result = CommandResult(None, ("uid", "state", "description"), [(UID, "up", "d" * 50)])
    assert format_result(result, width)[1] == line


@pytest.mark.parametrize("coloured", [False, True])
def test_control_characters_are_replaced(coloured: bool) -> None:  # noqa: FBT001
    result = CommandResult(None, ("name", "x"), [(HOSTILE, HOSTILE)], [HOSTILE])
    lines = format_result(result, 40, coloured=coloured)
    assert all(line.isprintable() for line in lines)
    assert lines[-1] == "a?[2Jb?31mc??d?x"


def test_states_and_levels_are_coloured() -> None:
    result = CommandResult(None, ("uid", "state", "note"), [("a", "up", "down")], ["failed   clock, head: off"])
    assert format_result(result, None, coloured=True)[1:] == [
        "a    \x1b[32mup\x1b[0m     down",
        "\x1b[31mfailed\x1b[0m   clock, head: off",
    ]


@pytest.mark.parametrize(
    ("size", "text"), [(0, "0 B"), (1023, "1023 B"), (1024, "1.0 KiB"), (5 * 2**30, "5.0 GiB"), (3 * 2**40, "3.0 TiB")]
)
def test_sizes_have_a_readable_unit(size: int, text: str) -> None:
    assert format_bytes(size) == text
