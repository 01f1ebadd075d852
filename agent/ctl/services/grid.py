"""The services of all heads as one grid, for `cw-headctl status`."""

from __future__ import annotations

import string
from collections.abc import Mapping, Sequence

from agent.ctl.agent_client import AgentEndpoint, request
from agent.ctl.parallel import run_in_parallel
from agent.ctl.result import CliError
from agent.ctl.screen import Line, Table, Verbatim
from agent.ctl.services.compat import to_service
from agent.ctl.version_skew import explain_unknown_format
from agent.services.wire import (
    LIST_SERVICES,
    Service,
)

_TIMEOUT = 3.0
"""Seconds for the answer of a head."""
_LETTERS = string.ascii_uppercase + string.ascii_lowercase
_SIGNS = {"+": "ready", "~": "changing", "X": "needs attention", "o": "off", "-": "not there", "?": "unknown"}
_ALWAYS_BAD = ("failed", "unhealthy", "no-process", "crashing", "broken", "not-installed")
"""Other states get a mark if they are a problem, such as `stopped` for a service that should run."""

Services = Sequence[Service]


def ask_heads(agent: AgentEndpoint, uids: Sequence[str], own_uid: str) -> dict[str, Services]:
    """Return the services of the heads that answer, by uid. `own_uid` is the head of `agent`."""

    def ask(uid: str) -> Services | None:
        head = agent if uid == own_uid else agent.on(uid)
        doing = "list the services"
        try:
            with explain_unknown_format(head, doing):
                return [to_service(row) for row in request(head, LIST_SERVICES, doing=doing, timeout=_TIMEOUT).raw_data]
        except CliError:
            return None

    return {uid: services for uid, services in run_in_parallel(ask, uids).items() if services is not None}


def find_troubled(found: Mapping[str, Services]) -> list[str]:
    """Return the heads on which a service needs attention."""
    return sorted(uid for uid, services in found.items() if any(service.level != "ok" for service in services))


def format_grid(names: Mapping[str, str], found: Mapping[str, Services]) -> list[Line | Table]:
    """Return a column for each head in `names`, and a row for each service that should run on one of them.

    If the names and the states are too wide for a terminal, it shows letters and signs.
    """
    states = {uid: {service.name: _describe(service) for service in services} for uid, services in found.items()}
    shown = {one.name for services in found.values() for one in services if one.expected or one.level != "ok"}
    words, signs = [], []
    for service in sorted(shown):
        cells = [states[uid].get(service, ("-", "-")) if uid in states else ("unknown", "?") for uid in names]
        words.append((service, *(word for word, _ in cells)))
        signs.append((service, *(sign for _, sign in cells)))
    letters = [Verbatim(_LETTERS[number % len(_LETTERS)]) for number in range(len(names))]
    used = {sign for row in signs for sign in row[1:]}
    narrow: list[Line | Table] = [
        Table(("service", *letters), signs),
        " ".join(f"{letter.text}={name}" for letter, name in zip(letters, names.values(), strict=True)),
        ", ".join(f"{sign} {meaning}" for sign, meaning in _SIGNS.items() if sign in used),
    ]
    grid: list[Line | Table] = [Table(("service", *map(Verbatim, names.values())), words, narrow)] if words else []
    if silent := [name for uid, name in names.items() if uid not in found]:
        grid.append(f"Could not ask {', '.join(silent)} for the services.")
    return grid


def _describe(service: Service) -> tuple[str, str]:
    """Return the word and the sign for the state of a service."""
    state = service.state
    if state == "unknown":
        return state, "?"
    if service.level != "ok":
        return f"{state}{'' if state in _ALWAYS_BAD else ' !'}", "X"
    if state in ("starting", "unchecked", "stopping"):
        return state, "~"
    return state, "+" if state in ("ready", "idle", "finished") else "o"
