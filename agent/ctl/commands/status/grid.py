"""The services of all heads as one grid."""

import string
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from agent.ctl.display.blocks import Block, Table, Verbatim
from agent.services.wire import Service

_LETTERS = string.ascii_uppercase + string.ascii_lowercase
_SIGNS = {"+": "ready", "~": "changing", "X": "needs attention", "o": "off", "-": "not there", "?": "unknown"}
_ALWAYS_BAD = ("failed", "unhealthy", "no-process", "crashing", "broken", "not-installed")
"""Other states get a mark if they are a problem, such as `stopped` for a service that should run."""


class _Cell(NamedTuple):
    """The state of a service on a head, for a wide and for a narrow grid."""

    word: str
    sign: str


def format_grid(names: Mapping[str, str], by_head: Mapping[str, Sequence[Service] | None]) -> Iterator[Block]:
    """Render a column for each head, and a row for each service that should run on one of them."""
    services = [service for listed in by_head.values() for service in listed or ()]
    shown = sorted({service.name for service in services if service.expected or service.level != "ok"})
    rows = {name: [_find_cell(name, listed) for listed in by_head.values()] for name in shown}
    if rows:
        titles = [names[uid] for uid in by_head]
        words = [(name, *(cell.word for cell in cells)) for name, cells in rows.items()]
        yield Table(("service", *map(Verbatim, titles)), words, narrow=_format_narrow(titles, rows))
    if silent := [names[uid] for uid, listed in by_head.items() if listed is None]:
        yield f"Could not ask {', '.join(silent)} for the services."


def _format_narrow(titles: Sequence[str], rows: Mapping[str, Sequence[_Cell]]) -> list[Block]:
    """Return the grid with letters for the heads and signs for the states, and its legend."""
    letters = [_LETTERS[index % len(_LETTERS)] for index in range(len(titles))]
    signs = [(name, *(cell.sign for cell in cells)) for name, cells in rows.items()]
    used = {cell.sign for cells in rows.values() for cell in cells}
    return [
        Table(("service", *map(Verbatim, letters)), signs),
        " ".join(f"{letter}={name}" for letter, name in zip(letters, titles, strict=True)),
        ", ".join(f"{sign} {meaning}" for sign, meaning in _SIGNS.items() if sign in used),
    ]


def _find_cell(name: str, services: Sequence[Service] | None) -> _Cell:
    if services is None:
        return _Cell("unknown", "?")
    for service in services:
        if service.name == name:
            return _describe(service)
    return _Cell("-", "-")


def _describe(service: Service) -> _Cell:
    state = service.state
    if state == "unknown":
        return _Cell(state, "?")
    if service.level != "ok":
        if state in _ALWAYS_BAD:
            return _Cell(state, "X")
        return _Cell(f"{state} !", "X")
    if state in ("starting", "unchecked", "stopping"):
        return _Cell(state, "~")
    if state in ("ready", "idle", "finished"):
        return _Cell(state, "+")
    return _Cell(state, "o")
