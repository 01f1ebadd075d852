"""The services of all heads as one grid, for `cw-headctl status`."""

from __future__ import annotations

import contextlib
import string
import threading
from collections.abc import Mapping, Sequence
from typing import Any

from agent.ctl.agent_client import AgentEndpoint, request
from agent.ctl.result import CliError
from agent.ctl.screen import Table, Verbatim

_TIMEOUT = 3.0
"""Seconds for the answer of a head."""
_NOT_ASKED = "?"
_SIGNS = {"+": "ready", "~": "starting", "X": "needs attention", "o": "need not run", "-": "not on that head"}

Services = Sequence[Mapping[str, Any]]


def ask_heads(agent: AgentEndpoint, uids: Sequence[str], own_uid: str) -> dict[str, Services]:
    """Return the services of the heads that answer, by uid. `own_uid` is the head of `agent`."""
    found: dict[str, Services] = {}

    def ask(uid: str) -> None:
        with contextlib.suppress(CliError):
            head = agent if uid == own_uid else agent.on(uid)
            found[uid] = request(head, "GET", "/head/services", doing="list the services", timeout=_TIMEOUT).data

    threads = [threading.Thread(target=ask, args=(uid,), daemon=True) for uid in uids]  # Ctrl-C does not wait.
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return found


def format_grid(names: Mapping[str, str], found: Mapping[str, Services]) -> list[str | Table]:
    """Return a row for each service, and a column for each head in `names`. Many heads get letters and signs."""
    states = {uid: {service["name"]: _describe(service) for service in found[uid]} for uid in names if uid in found}
    words, signs = [], []
    for service in sorted({name for of_head in states.values() for name in of_head}):
        cells = [states[uid].get(service, ("-", "-")) if uid in states else (_NOT_ASKED,) * 2 for uid in names]
        words.append((service, *(word for word, _ in cells)))
        signs.append((service, *(sign for _, sign in cells)))
    notes = []
    if silent := [name for uid, name in names.items() if uid not in found]:
        notes.append(f"{_NOT_ASKED} could not be asked: {', '.join(silent)}")
    if not words:
        return [f"The services could not be listed on {', '.join(silent)}."] if silent else []
    letters = [Verbatim(letter) for letter, _ in zip(string.ascii_uppercase + string.ascii_lowercase, names)]  # noqa: B905
    used = {sign for row in signs for sign in row[1:]}
    narrow: list[str | Table] = [
        Table(("service", *letters), [row[: len(letters) + 1] for row in signs]),
        " ".join(f"{letter}={name}" for letter, name in zip(letters, names.values(), strict=False)),
        ", ".join(f"{sign} {meaning}" for sign, meaning in _SIGNS.items() if sign in used),
    ]
    return [Table(("service", *map(Verbatim, names.values())), words, narrow), *notes]


def _describe(service: Mapping[str, Any]) -> tuple[str, str]:
    """Return the word and the sign for the state of a service."""
    if service["starting"]:
        return "starting", "~"
    if service["status"] == "up":
        return "up", "+"
    return ("down", "X") if service["should_run"] else ("stopped", "o")
