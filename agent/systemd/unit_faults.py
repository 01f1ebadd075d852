"""Keeps the faults that the signals of a service do not carry: its failed parts, and its unmet conditions."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import replace

from agent.systemd.dbus_interface import UnitFields
from agent.systemd.groups import Group, read_groups
from agent.systemd.proxy import SystemdProxy
from agent.systemd.unit_details import failed_conditions
from agent.systemd.units import Unit


class UnitFaults:
    """The source of the fields of Unit that describe its parts and its conditions."""

    def __init__(self) -> None:
        self.groups: dict[str, Group] = {}
        self._parts: dict[str, Unit] = {}
        """The loaded parts of all groups. Only a failed one has more fields than its state."""
        self._unmet_conditions: dict[str, tuple[str, ...]] = {}
        self._states_during_read: dict[str, UnitFields] | None = None
        """The states that were signalled during the current read. They are newer than its result."""

    def fields_of(self, name: str) -> UnitFields:
        """Return the fields of one unit."""
        failed = self._find_failed_parts(name)
        return {
            "failed_parts": failed,
            "required_parts": frozenset(part.name for part in failed if part.name in self.groups[name].required),
            "has_running_part": bool(failed) and self._has_running_part(name),
            "unmet_conditions": self._unmet_conditions.get(name, ()),
        }

    async def read(self, systemd: SystemdProxy, units: Mapping[str, Unit]) -> None:
        """Read the faults of the units that the agent follows. Raises BusError."""
        signalled: dict[str, UnitFields] = {}
        self._states_during_read = signalled
        try:
            unmet_conditions = await _read_unmet_conditions(systemd, units)
            # To ask an unloaded unit for its parts would load it. It has none, or they would keep it loaded.
            loaded = await systemd.active_states(name for name, unit in units.items() if unit.is_group)
            groups = await read_groups(systemd, loaded, units)
            parts = await systemd.read_states(name for group in groups.values() for name in group.parts)
            parts |= await systemd.read_loaded([name for name in parts if parts[name].active_state == "failed"], {})
        finally:
            self._states_during_read = None
        self.groups = groups
        self._parts = parts
        self._unmet_conditions = unmet_conditions
        for name, state in signalled.items():
            self.apply_state(name, state)

    def apply_state(self, name: str, state: UnitFields) -> bool:
        """Apply the signalled state of any service, and return whether it was that of a part.

        This keeps a group and its parts in step during a start. A failure needs a read instead, for its result.
        """
        if self._states_during_read is not None:
            self._states_during_read[name] = state
        if name not in self._parts or state["active_state"] == "failed":
            return False
        self._parts[name] = replace(self._parts[name], **state)
        return True

    def needs_read(self, name: str, state: UnitFields) -> bool:
        """Return whether a signalled state may change a fault. systemd does not signal that a group has a new part."""
        if state["active_state"] == "failed":
            return True
        if state["sub_state"] != "running" or name in self._parts:
            return False
        return any(self._find_failed_parts(group) and not self._has_running_part(group) for group in self.groups)

    def _find_failed_parts(self, name: str) -> tuple[Unit, ...]:
        if name not in self.groups:
            return ()
        parts = (self._parts[part] for part in sorted(self.groups[name].unsupervised) if part in self._parts)
        return tuple(part for part in parts if part.active_state == "failed")

    def _has_running_part(self, name: str) -> bool:
        return any(_is_running(self._parts[part]) for part in self.groups[name].parts if part in self._parts)


def _is_running(part: Unit) -> bool:
    """Return whether a part has a daemon. One with a job counts too, so that its restart is no outage of the group."""
    if part.sub_state == "exited" or part.active_state == "failed":
        return False
    return part.is_active or part.job_id != 0


async def _read_unmet_conditions(systemd: SystemdProxy, units: Mapping[str, Unit]) -> dict[str, tuple[str, ...]]:
    skipped = [name for name, unit in units.items() if not unit.condition_met]
    conditions = await asyncio.gather(*(systemd.get_list(name, "Conditions") for name in skipped))
    return dict(zip(skipped, map(failed_conditions, conditions), strict=True))
