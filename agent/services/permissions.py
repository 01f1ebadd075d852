"""Knows on which services polkit lets the agent act."""

from __future__ import annotations

from agent.config import LiveConfig
from agent.config.mode import SystemdAccess
from agent.services.service_facts import Permission
from agent.systemd.units import Unit


class Permissions:
    """The agent may not read polkit's rule. It learns from its own drop-in, and from each refusal."""

    def __init__(self, live: LiveConfig) -> None:
        self._live = live
        self._refused: set[str] = set()

    def of(self, unit: Unit) -> Permission:
        """Return whether the agent may start and stop a unit."""
        if self._live.mode.systemd is SystemdAccess.READ_ONLY:
            return Permission.NEVER
        return Permission.NOT_APPLIED if unit.name in self._refused else Permission.GRANTED

    def record(self, unit: str, *, is_refused: bool) -> None:
        """Record whether polkit has refused a job."""
        (self._refused.add if is_refused else self._refused.discard)(unit)
