"""Decodes the answers about services. Those of an older or a newer agent get today's fields first."""

from __future__ import annotations

import shlex
from dataclasses import asdict
from functools import reduce
from itertools import groupby
from typing import Any

from msgspec import Struct

from agent.base.text.advice import Command, Message, command
from agent.ctl.client.api import decode
from agent.doctor.finding import Level
from agent.services.wire import Service, ServiceDetails, ServiceResult

_STATES = {"activating": "starting", "deactivating": "stopping", "failed": "failed", "inactive": "stopped"}


class ReceivedRow(Struct, frozen=True):
    """A row of GET /head/services or of an event. It is decoded on demand, so that --json can pass on any row."""

    raw: dict[str, Any]

    @property
    def name(self) -> str:
        """The name of the service."""
        return str(self.raw["name"])

    @property
    def unit(self) -> str:
        """The name of its unit."""
        return str(self.raw["unit"])

    @property
    def is_gone(self) -> bool:
        """Whether the service was removed. Such a row has only the two names, and cannot be decoded."""
        return "active_state" not in self.raw

    @property
    def has_state(self) -> bool:
        """Whether the agent has assessed the service. An agent of 0.2 sends only systemd's states."""
        return "state" in self.raw

    def decode(self) -> Service:
        """Return the service. Raises ValueError if the row has another form."""
        return to_service(self.raw)


class ReceivedDetails(Struct, frozen=True):
    """The data of GET /head/service/NAME. It is decoded on demand: `show` and `logs` work with any form of it."""

    raw: dict[str, Any]

    @property
    def row(self) -> ReceivedRow:
        """The service as the list has it."""
        return ReceivedRow(self.raw["service"])

    def decode(self) -> ServiceDetails:
        """Return the details. Raises ValueError if they have another form."""
        return to_details(self.raw)


def to_service(row: dict[str, Any]) -> Service:
    """Decode a row of GET /head/services."""
    return decode(_complete(row), Service)


def to_details(details: dict[str, Any]) -> ServiceDetails:
    """Decode the data of GET /head/service/NAME."""
    row = ReceivedDetails(details).row
    service = _complete(row.raw)
    if not row.has_state:
        if service["sub_state"].startswith("auto-restart"):
            service["state"] = "crashing"
        elif service["state"] == "stopped" and details["triggers"]:
            service["state"] = "idle"
    return decode({"journal": (), **details, "service": service}, ServiceDetails)


def to_results(data: list[dict[str, Any]]) -> list[ServiceResult]:
    """Decode the data of POST /head/services. An agent of 0.2 does not report what has changed."""
    results = []
    for service in data:
        actions = [{"changed": step["result"] != "skipped", **step} for step in service["actions"]]
        results.append({"changed": True, **service, "actions": actions})
    return decode(results, list[ServiceResult])


def _complete(row: dict[str, Any]) -> dict[str, Any]:
    if not ReceivedRow(row).has_state:
        return _assess(row)
    if row["command"] and "command_steps" not in row:  # 0.3.0. --head and --dev must adapt its command, too.
        parts = groupby(shlex.split(row["command"]), "&&".__eq__)
        line = reduce(Command.then, [command(*words) for is_operator, words in parts if not is_operator])
        row = {**row, "command": str(line), "command_steps": list(map(asdict, Message.of(line).steps))}
    if row["level"] not in list(Level):  # A level of a newer agent.
        row = {**row, "level": "warning"}
    return row


def _assess(row: dict[str, Any]) -> dict[str, Any]:
    """Derive the state of a service from systemd's, for an agent of 0.2."""
    is_up = row["status"] == "up"
    should_run = row.get("should_run", False)
    active_state = row["active_state"]
    if row.get("starting"):
        state = "starting"
    elif active_state in _STATES:
        state = _STATES[active_state]
    elif is_up:
        state = "ready"
    else:
        state = "unknown"
    return {
        "type": "",
        "starting": False,
        "should_run": should_run,
        **row,
        "state": state,
        "reason": f"systemd calls it {active_state}; an agent of 0.2 reports no more",
        "level": "failed" if should_run and not is_up else "ok",
        "command": None,
        "expected": is_up or should_run,
        "possible_actions": (),
    }
