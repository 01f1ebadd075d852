"""Finds the units that the names and patterns of a request select. Pure."""

from collections.abc import Mapping, Sequence
from typing import Any

from agent.base.errors import FieldError, InvalidValue
from agent.base.text.advice import Message, Text
from agent.base.text.service_names import describe_unknown, find_units, full_name, is_pattern

_MAX_ERRORS = 20
"""The most errors in one answer."""
_MAX_PATTERNS = 100
_MAX_UNKNOWN_NAMES = 500
"""The most names that systemd is asked about. It loads each of these units."""


class _UnknownName(FieldError):
    """The error for a name that no service has. Its message is a whole sentence, which needs no field name."""

    def __init__(self, field: str, message: Text) -> None:
        super().__init__(field, str(message))
        self.message = message


def parse_services(services: Sequence[str], names: Mapping[str, str]) -> list[str]:
    """Return the units that names and patterns select. Raises InvalidValue with all errors."""
    errors: list[FieldError] = []
    units = select_units(list(services), names, errors)
    raise_for_errors(errors)
    return list(units)


def select_units(services: Any, names: Mapping[str, str], errors: list[FieldError]) -> dict[str, bool]:
    """Return the selected units, each with whether it is named. The others only match a pattern.

    `services` is unchecked JSON. `names` maps all names of units to their primary names. Appends to `errors`.
    """
    if not isinstance(services, list) or not services:
        errors.append(FieldError("services", "must be a list of at least one service of this head"))
        return {}
    patterns = [name for name in services if isinstance(name, str) and is_pattern(name)]
    if len(patterns) > _MAX_PATTERNS:
        errors.append(FieldError("services", f"has more than {_MAX_PATTERNS} patterns"))
        return {}
    is_named: dict[str, bool] = {}
    for position, name in enumerate(services):
        field = f"services[{position}]"
        if len(errors) >= _MAX_ERRORS:  # Each suggestion costs a comparison with all names.
            break
        if not isinstance(name, str):
            errors.append(FieldError(field, "must be text: the name of a service"))
        elif not (units := find_units(name, names)):
            errors.append(_UnknownName(field, describe_unknown(name, names)))
        elif is_pattern(name):
            for unit in units:
                is_named.setdefault(unit, False)
        else:
            is_named[units[0]] = True
    return is_named


def unknown_names(services: Any, names: Mapping[str, str]) -> list[str]:
    """Return the requested names that `names` does not contain, with their suffix. systemd may know them."""
    if not isinstance(services, list):
        return []
    requested = [name for name in services if isinstance(name, str)]
    unknown = [full_name(name) for name in requested if full_name(name) not in names and not is_pattern(name)]
    return unknown[:_MAX_UNKNOWN_NAMES]


def raise_for_errors(errors: list[FieldError]) -> None:
    """Raise InvalidValue if a request has errors. Its message names the first."""
    if errors:
        errors.sort(key=lambda error: error.field)
        first = errors[0]
        reason = first.message if isinstance(first, _UnknownName) else str(first)
        raise InvalidValue(Message(t"cannot do that: {reason}"), fields=errors[:_MAX_ERRORS])
