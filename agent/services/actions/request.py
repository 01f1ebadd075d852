"""Parses and checks the body of POST /head/services. Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from itertools import groupby
from typing import Any

from msgspec import Struct

from agent.base.advice import Message, Text
from agent.base.errors import FieldError, InvalidValue
from agent.base.forms import split_list
from agent.base.service_names import describe_unknown, find_units, full_name, is_pattern, short_name
from agent.config.system_files import ETCD_UNIT
from agent.services.state.unit_status import ONE_SHOT, OWN_UNIT
from agent.services.wire import ServiceAction
from agent.systemd.units import Unit

_MAX_ERRORS = 20
"""The most errors in one answer."""
_MAX_QUOTED_LENGTH = 80
_MAX_ACTIONS = 100
_MAX_PATTERNS = 100
_MAX_UNKNOWN_NAMES = 500
"""The most names that systemd is asked about. It loads each of these units."""


OWN_ACTIONS = frozenset({ServiceAction.START, ServiceAction.RESTART, ServiceAction.RELOAD})
"""The actions that are allowed on the agent's own unit. After others, no agent would be there to undo them."""


class ActionRequest(Struct, frozen=True):
    """Actions to run one after the other on each unit."""

    actions: tuple[ServiceAction, ...]
    units: tuple[str, ...]
    left_out: Mapping[str, str] = {}
    """The units that a pattern matches and that get no action, each with the reason."""

    @property
    def includes_agent(self) -> bool:
        """Return whether the agent's own unit is one of the units."""
        return OWN_UNIT in self.units

    @property
    def own_jobs(self) -> tuple[ServiceAction, ...]:
        """The actions to run on the agent's own unit. A start needs no job: the agent runs."""
        return tuple(action for action in self.actions if self.includes_agent and action is not ServiceAction.START)


def parse_request(
    body: Mapping[str, Any], names: Mapping[str, str], find: Callable[[str], Unit | None] = lambda _: None
) -> ActionRequest:
    """Parse a body. Raises InvalidValue with all errors.

    `names` maps all names of units to their primary names. `find` returns the state of a unit.
    """
    errors = [
        FieldError(key[:_MAX_QUOTED_LENGTH], "is unknown. Allowed are status and services")
        for key in body.keys() - _FIELDS
    ]
    actions = _parse_actions(body.get("status"), errors)
    found = _parse_units(body.get("services"), names, errors)
    refused = [action for action in actions if action not in OWN_ACTIONS]
    if refused and found.get(OWN_UNIT):
        refusal = f"{short_name(OWN_UNIT)} allows only start, restart and reload, not {refused[0]}"
        errors.append(FieldError("status", refusal))
    _raise_for_errors(errors)
    matched = [find(unit) or Unit(unit) for unit, is_named in found.items() if not is_named]
    left_out = {unit.name: reason for unit in matched if (reason := _reason_to_leave_out(unit, actions))}
    return ActionRequest(tuple(actions), tuple(unit for unit in found if unit not in left_out), left_out)


def parse_services(services: Sequence[str], names: Mapping[str, str]) -> list[str]:
    """The units that names and patterns mean. Raises InvalidValue with all errors."""
    errors: list[FieldError] = []
    units = _parse_units(list(services), names, errors)
    _raise_for_errors(errors)
    return list(units)


def _raise_for_errors(errors: list[FieldError]) -> None:
    if errors:
        errors.sort(key=lambda error: error.field)
        first = errors[0]
        reason = first.message if isinstance(first, _UnknownName) else str(first)
        raise InvalidValue(Message("cannot do that: {}", reason), fields=errors[:_MAX_ERRORS])


def _reason_to_leave_out(unit: Unit, actions: Sequence[ServiceAction]) -> str | None:
    """Why a pattern does not select a unit that it matches."""
    if unit.name in (OWN_UNIT, ETCD_UNIT):
        return "a pattern leaves out the agent's own units"
    job = next((action for action in actions if action not in (ServiceAction.ENABLE, ServiceAction.DISABLE)), None)
    if job is ServiceAction.RELOAD and not unit.is_active:
        return "it does not run"
    has_crashed = unit.active_state == "failed" and not unit.stop_requested and unit.type != ONE_SHOT
    if job is ServiceAction.RESTART and unit.active_state in ("inactive", "deactivating", "failed") and not has_crashed:
        return "it is stopped"
    return None


def unknown_names(services: Any, names: Mapping[str, str]) -> list[str]:
    """The requested names that `names` does not contain, with their suffix. systemd may know them."""
    requested = [name for name in services if isinstance(name, str)] if isinstance(services, list) else []
    unknown = [full_name(name) for name in requested if full_name(name) not in names and not is_pattern(name)]
    return unknown[:_MAX_UNKNOWN_NAMES]


_FIELDS = frozenset({"status", "services"})


class _UnknownName(FieldError):
    """Its reason is a whole sentence."""

    def __init__(self, field: str, message: Text) -> None:
        super().__init__(field, str(message))
        self.message = message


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


def _parse_units(services: Any, names: Mapping[str, str], errors: list[FieldError]) -> dict[str, bool]:
    """The units, each with whether it is named. The others only match a pattern. A repeated unit counts once."""
    if not isinstance(services, list) or not services:
        errors.append(FieldError("services", "must be a list of at least one service of this head"))
        return {}
    if sum(isinstance(name, str) and is_pattern(name) for name in services) > _MAX_PATTERNS:
        errors.append(FieldError("services", f"has more than {_MAX_PATTERNS} patterns"))
        return {}
    found: dict[str, bool] = {}
    for position, name in enumerate(services):
        field = f"services[{position}]"
        if len(errors) >= _MAX_ERRORS:  # Each suggestion costs a comparison with all names.
            break
        if not isinstance(name, str):
            errors.append(FieldError(field, "must be text: the name of a service"))
        elif not (units := find_units(name, names)):
            errors.append(_UnknownName(field, describe_unknown(name, names)))
        elif is_pattern(name):
            found |= {unit: False for unit in units if unit not in found}
        else:
            found[units[0]] = True
    return found
