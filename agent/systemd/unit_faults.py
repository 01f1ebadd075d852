"""Reads the faults that the signals of a service do not carry: its failed parts, and its unmet conditions."""

from __future__ import annotations

import asyncio
from collections.abc import Container, Mapping
from dataclasses import dataclass, field
from typing import Any

from agent.systemd.bus import CLOSED, NO_REPLY, BusError
from agent.systemd.dbus_interface import UNIT_INTERFACE, UnitFields, unit_path
from agent.systemd.proxy import SystemdProxy
from agent.systemd.unit_details import MAX_UNITS, failed_conditions
from agent.systemd.units import Unit


@dataclass(frozen=True, slots=True)
class UnitFaults:
    """The values of two fields of Unit, by the name of the unit."""

    failed_parts: Mapping[str, tuple[Unit, ...]] = field(default_factory=dict)
    unmet_conditions: Mapping[str, tuple[str, ...]] = field(default_factory=dict)

    def fields_of(self, name: str) -> UnitFields:
        """Return the fields of one unit."""
        return {
            "failed_parts": self.failed_parts.get(name, ()),
            "unmet_conditions": self.unmet_conditions.get(name, ()),
        }

    def has_part(self, name: str) -> bool:
        """Return whether a unit is among the failed parts."""
        return any(part.name == name for parts in self.failed_parts.values() for part in parts)


async def read_faults(systemd: SystemdProxy, units: Mapping[str, Unit]) -> UnitFaults:
    """Read the faults of the units that the agent follows. Raises BusError."""
    skipped = [name for name, unit in units.items() if not unit.condition_met]
    conditions = await _read_lists(systemd, skipped, "Conditions")
    unmet = {name: failed_conditions(found) for name, found in conditions.items()}
    return UnitFaults(await _read_failed_parts(systemd, units), unmet)


async def _read_failed_parts(systemd: SystemdProxy, followed: Container[str]) -> dict[str, tuple[Unit, ...]]:
    (rows,) = await systemd.call_manager("ListUnitsByPatterns", "(asas)", ["failed"], ["*.service"])
    groups = await _read_lists(systemd, [row[0] for row in rows if row[0] not in followed], "PartOf")
    parts = await systemd.read_loaded(groups, {})
    found: dict[str, tuple[Unit, ...]] = {}
    for name, part in sorted(parts.items()):
        if part.active_state == "failed":  # It may have started since the listing.
            for group in await _add_outer_groups(systemd, set(groups[name]), followed):
                found[group] = (*found.get(group, ()), part)
    return found


async def _add_outer_groups(systemd: SystemdProxy, groups: set[str], followed: Container[str]) -> set[str]:
    """Follow PartOf= through nested groups, up to the first ones that the agent follows."""
    new = groups
    while new and len(groups) < MAX_UNITS:
        outer = await _read_lists(systemd, [name for name in new if name not in followed], "PartOf")
        new = {name for names in outer.values() for name in names} - groups
        groups = groups | new
    return groups


async def _read_lists(systemd: SystemdProxy, units: list[str], name: str) -> dict[str, Any]:
    """Read a property of several units. Omit the units for which it is empty."""

    async def read(unit: str) -> Any:
        try:
            return await systemd.get(unit_path(unit), UNIT_INTERFACE, name)
        except BusError as err:
            if err.name in (CLOSED, NO_REPLY):
                raise
            return ()  # The unit is gone.

    values = await asyncio.gather(*map(read, units))
    return {unit: value for unit, value in zip(units, values, strict=True) if value}
