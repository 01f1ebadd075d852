"""Knows on which services polkit lets the agent act."""

from collections.abc import Collection

from agent.base.disks.disks import Disks
from agent.base.text.service_names import full_name
from agent.config import LiveConfig
from agent.config.mode import SystemdAccess
from agent.config.system_files import AGENT_UNIT, read_allowed_units
from agent.services.state.facts import Permission
from agent.systemd.dbus_interface import UnitFilter
from agent.systemd.units import Unit


class Permissions:
    """What the agent knows of polkit's rule, which it may not read: a line of its own drop-in, and each refusal."""

    def __init__(self, disks: Disks, live: LiveConfig) -> None:
        self._disks = disks
        self._live = live
        self._allowed: UnitFilter | None = None
        self._refused: set[str] = set()

    def of(self, unit: Unit) -> Permission:
        """Return whether the agent may start and stop a unit."""
        if self._live.mode.systemd is SystemdAccess.READ_ONLY:
            return Permission.NEVER
        if unit.name in self._refused or not self._is_listed(unit.name):
            return _find_missing_permission(unit, self._live.config.services.patterns)
        return Permission.GRANTED

    def record(self, unit: str, *, is_refused: bool) -> None:
        """Record whether polkit has refused a job."""
        if is_refused:
            self._refused.add(unit)
        else:
            self._refused.discard(unit)

    def forget_refusals(self) -> set[str]:
        """Return and forget the refused units. Call this after a daemon-reload, which `config apply` causes."""
        refused = self._refused
        self._refused = set()
        return refused

    async def read(self) -> None:
        """Read what `cw-headctl config apply` has allowed."""
        if self._live.mode.owner is None:  # With --dev, the drop-in belongs to another agent.
            patterns = await self._disks.system.run(read_allowed_units)
            self._allowed = None if patterns is None else UnitFilter(patterns)

    def _is_listed(self, unit: str) -> bool:
        return self._allowed is None or unit in self._allowed or unit.startswith(AGENT_UNIT)


def _find_missing_permission(unit: Unit, patterns: Collection[str]) -> Permission:
    """Return whether `cw-headctl config apply` would allow a unit. It resolves only aliases without a wildcard."""
    full_patterns = [full_name(pattern) for pattern in patterns]
    is_named = unit.name in UnitFilter(full_patterns) or not unit.aliases.isdisjoint(full_patterns)
    return Permission.NOT_APPLIED if is_named else Permission.NEVER
