"""Reads the sockets, timers and paths that start services."""

import asyncio
from collections.abc import Container, Iterable
from typing import Any

from agent.systemd.bus import CLOSED, NO_REPLY, BusError
from agent.systemd.dbus_interface import SYSTEMD_NAME, UNIT_INTERFACE
from agent.systemd.proxy import SystemdProxy
from agent.systemd.units import Trigger

_SUFFIXES = (".socket", ".timer", ".path")


def is_trigger(unit: str) -> bool:
    """Return whether a unit is of a type that starts services."""
    return unit.endswith(_SUFFIXES)


async def read_triggers(
    systemd: SystemdProxy, services: Container[str], selection: Container[str], names: Iterable[str] | None = None
) -> tuple[Trigger, ...]:
    """Read the loaded triggers that start one of `services`, or that are named like a service of the selection.

    `names` limits the search. systemd keeps a trigger loaded while it is enabled or has failed. Raises BusError.
    """
    if names is None:
        (rows,) = await systemd.call_manager("ListUnitsByPatterns", "(asas)", [], [f"*{end}" for end in _SUFFIXES])
    else:
        rows = await systemd.list_loaded(names)
    found = await asyncio.gather(*(_read_trigger(systemd, row, services, selection) for row in rows))
    return tuple(sorted(filter(None, found), key=lambda trigger: trigger.name))


async def _read_trigger(
    systemd: SystemdProxy, row: Any, services: Container[str], selection: Container[str]
) -> Trigger | None:
    name, _description, load_state, active_state, _sub_state, _following, path, job_id, *_ = row
    stem, _, kind = name.rpartition(".")
    try:
        starts = tuple(await systemd.get(path, UNIT_INTERFACE, "Triggers"))
        if f"{stem}.service" not in selection and not any(unit in services for unit in starts):
            return None
        result, refuses_start, tested, met, file_state = await asyncio.gather(
            systemd.get(path, f"{SYSTEMD_NAME}.{kind.capitalize()}", "Result"),
            systemd.get(path, UNIT_INTERFACE, "RefuseManualStart"),
            systemd.get(path, UNIT_INTERFACE, "ConditionTimestamp"),
            systemd.get(path, UNIT_INTERFACE, "ConditionResult"),
            systemd.file_state(name),
        )
    except BusError as err:
        if err.name in (CLOSED, NO_REPLY):
            raise
        return None  # It is gone.
    if job_id and active_state != "active":
        active_state = "activating"
    return Trigger(name, starts, load_state, active_state, file_state, result, refuses_start, not tested or met)
