"""Parses and checks the body of POST /head/services. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from itertools import groupby
from typing import Any

from msgspec import Struct

from agent.base.errors import FieldError, InvalidValue
from agent.base.forms import split_list
from agent.services.unit_status import OWN_UNIT, full_name, short_name

_MAX_ERRORS = 20
"""The most errors in one answer."""
_MAX_QUOTED_LENGTH = 80
_MAX_ACTIONS = 100
_MAX_UNKNOWN_NAMES = 500
"""The most names that systemd is asked about. It loads each of these units."""


class ServiceAction(StrEnum):
    """The actions of a request, as in the API reference of the platform."""

    START = "start"
    STOP = "stop"
    RESTART = "restart"
    ENABLE = "enable"
    DISABLE = "disable"
    RELOAD = "reload"


OWN_ACTIONS = frozenset({ServiceAction.RESTART, ServiceAction.RELOAD})
"""The actions that are allowed on the agent's own unit. After others, no agent would be there to undo them."""


class ActionRequest(Struct, frozen=True):
    """Actions to run one after the other on each unit."""

    actions: tuple[ServiceAction, ...]
    units: tuple[str, ...]

    @property
    def includes_agent(self) -> bool:
        """Return whether the agent's own unit is one of the units."""
        return OWN_UNIT in self.units


def parse_request(body: Mapping[str, Any], names: Mapping[str, str]) -> ActionRequest:
    """Parse a body. `names` maps all names of units to their primary names. Raises InvalidValue with all errors."""
    errors = [
        FieldError(key[:_MAX_QUOTED_LENGTH], "is unknown. Allowed are status and services")
        for key in body.keys() - _FIELDS
    ]
    actions = _parse_actions(body.get("status"), errors)
    units = _parse_units(body.get("services"), names, errors)
    refused = [action for action in actions if action not in OWN_ACTIONS]
    if refused and OWN_UNIT in units:
        errors.append(FieldError("status", f"{short_name(OWN_UNIT)} allows only restart and reload, not {refused[0]}"))
    if errors:
        errors.sort(key=lambda error: error.field)
        first = errors[0]
        raise InvalidValue(f"cannot do that: {first.field}: {first.reason}", fields=errors[:_MAX_ERRORS])
    return ActionRequest(tuple(actions), tuple(units))


def unknown_names(services: Any, names: Mapping[str, str]) -> list[str]:
    """The requested names that `names` does not contain, with their suffix. systemd may know them."""
    requested = services if isinstance(services, list) else []
    unknown = [full_name(name) for name in requested if isinstance(name, str) and full_name(name) not in names]
    return unknown[:_MAX_UNKNOWN_NAMES]


_FIELDS = frozenset({"status", "services"})


def _parse_actions(status: Any, errors: list[FieldError]) -> list[ServiceAction]:
    if not isinstance(status, str):
        errors.append(
            FieldError("status", f"must be text such as {'enable,start'!r}; allowed actions are {_allowed_actions()}")
        )
        return []
    found: list[ServiceAction] = []
    for word, _ in groupby(split_list(status.lower()) or [""]):  # An action right after itself runs once.
        try:
            found.append(ServiceAction(word))
        except ValueError:
            errors.append(FieldError("status", f"{word[:_MAX_QUOTED_LENGTH]!r} is not one of {_allowed_actions()}"))
    if len(found) > _MAX_ACTIONS:
        errors.append(FieldError("status", f"has {len(found)} actions; at most {_MAX_ACTIONS} are allowed"))
    return found


def _allowed_actions() -> str:
    return ", ".join(ServiceAction)


def _parse_units(services: Any, names: Mapping[str, str], errors: list[FieldError]) -> list[str]:
    if not isinstance(services, list) or not services:
        errors.append(FieldError("services", "must be a list of at least one service of this head"))
        return []
    found: dict[str, None] = {}
    for position, name in enumerate(services):
        field = f"services[{position}]"
        if not isinstance(name, str):
            errors.append(FieldError(field, "must be text: the name of a service"))
        elif (unit := names.get(full_name(name))) is None:
            errors.append(FieldError(field, f"{name[:_MAX_QUOTED_LENGTH]!r} is not a service of this head"))
        elif unit in found:
            errors.append(FieldError(field, f"{name[:_MAX_QUOTED_LENGTH]!r} is named twice"))
        else:
            found[unit] = None
    return list(found)
