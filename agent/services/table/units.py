"""The last known states of the units, their names, and whether these states are still valid."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

import structlog

from agent.base.clock import Clock
from agent.base.errors import AgentError, InvalidValue, NotFound, Unavailable
from agent.base.jobs.outage import Outage
from agent.base.text.advice import Message, Text, Worded
from agent.base.text.service_names import describe_unknown, find_units, short_name
from agent.services.state.advice import advise_on_disconnection, advise_on_silence
from agent.services.table.selection import parse_services, unknown_names
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import SystemdDisconnected, SystemdSilent, Unit

log = structlog.get_logger()

DISCONNECT_GRACE = 2.0
"""Seconds for which the last states stay valid after the connection to systemd is lost."""


class _Outage(NamedTuple):
    """A time without a connection to systemd."""

    since: float
    """In monotonic seconds."""
    reason: Text


class UnitTable:
    """The configured units, as systemd has last reported them."""

    def __init__(self, manager: SystemdUnitManager, clock: Clock) -> None:
        self._manager = manager
        self._clock = clock
        self.units: dict[str, Unit] = {}
        """By primary name."""
        self.silence: SystemdSilent | None = None
        """Set while the connection is open, and the states are too old."""
        self._primary_names: dict[str, str] = {}
        # The first outage has no grace period: there are no earlier states to show.
        self._outage: _Outage | None = _Outage(float("-inf"), "systemd's units have not been read yet")
        self._outage_log = Outage(max_reasons=1)
        self.todo: Text | None = None
        """The next step for the last `problem`."""

    @property
    def is_connected(self) -> bool:
        """True if systemd reports the changes of the units."""
        return self._outage is None and self.silence is None

    @property
    def problem(self) -> Text | None:
        """Why the states are not valid. None if they are."""
        outage = self._outage
        if outage is not None and (self.silence or self._clock.monotonic() - outage.since >= DISCONNECT_GRACE):
            return outage.reason
        return self.silence.reason if self.silence else None

    def require_connection(self, *, may_be_silent: bool = False) -> None:
        """Raise Unavailable if the states are not valid. `may_be_silent` accepts an open connection without answers."""
        if may_be_silent and self._outage is None:
            return
        if (problem := self.problem) is not None:
            raise Unavailable(problem, code="systemd-away")

    def get(self, name: str) -> Unit | None:
        """The state of a unit, by its full name or an alias."""
        return self.units.get(self._primary_names.get(name, name))

    def put(self, unit: Unit) -> None:
        """Add or replace a unit."""
        if (old := self.units.get(unit.name)) is not None:
            self._forget_names(old)
        self.units[unit.name] = unit
        self._primary_names.update(dict.fromkeys((unit.name, *unit.aliases), unit.name))

    def remove(self, name: str) -> None:
        """Remove a unit, by its primary name."""
        self._forget_names(self.units.pop(name))

    def _forget_names(self, unit: Unit) -> None:
        for name in (unit.name, *unit.aliases):
            self._primary_names.pop(name, None)

    def on_connected(self) -> None:
        """Record that all units have been read."""
        if self._outage_log.end():
            log.info("Systemd reachable again", units=len(self.units))
        self._outage = None
        self.silence = None

    def on_disconnected(self, outage: SystemdDisconnected) -> None:
        """Record that the connection is lost."""
        # Each failed attempt to connect is reported. It must not extend the grace period.
        since = self._outage.since if self._outage is not None else self._clock.monotonic()
        reason: Text = outage.reason
        if outage.todo:
            reason = Message(t"{outage.reason}: {outage.todo}")
        self._outage = _Outage(since, reason)
        self._report_outage(outage.reason, outage.todo or advise_on_disconnection(outage))

    def on_silence(self, silence: SystemdSilent) -> None:
        """Record that the bus or systemd does not answer."""
        self.silence = silence
        if self._outage is not None:
            self._outage = _Outage(self._outage.since, silence.reason)
        self._report_outage(silence.reason, advise_on_silence(silence))

    def _report_outage(self, reason: str, todo: Text) -> None:
        self.todo = todo
        if self._outage_log.should_log(reason):
            log.warning("Systemd not reachable", reason=reason, todo=Worded(Message.of(todo)))

    async def wait_until_current(self, *, ask_systemd: bool = False) -> None:
        """Wait a short time while the units are read again, as after `systemctl daemon-reload`.

        `ask_systemd` costs one call, and also covers the signals that have not arrived yet.
        """
        if not self.is_connected:
            return
        if ask_systemd:
            with suppress(AgentError, TimeoutError):
                async with asyncio.timeout(DISCONNECT_GRACE):
                    await self._manager.system_state()
        await self._manager.wait_until_current()

    async def find_unit(self, name: str) -> str:
        """The primary name of the one unit that a name means. Raises NotFound, InvalidValue, Unavailable."""
        names = await self.resolve_names([name])
        units = find_units(name, names)
        if not units:
            raise NotFound(describe_unknown(name, names))
        if len(units) > 1:
            raise InvalidValue(f"the pattern matches {len(units)} services. Name one, such as {short_name(units[0])}")
        return units[0]

    async def find_units(self, names: Sequence[str]) -> list[str]:
        """The primary names of all units that the names mean. Raises InvalidValue, Unavailable."""
        return parse_services(names, await self.resolve_names(list(names)))

    async def resolve_names(self, services: Any) -> Mapping[str, str]:
        """Map names to primary names of units. For unknown names, this asks systemd. Raises Unavailable."""
        await self.wait_until_current(ask_systemd=True)
        unknown = unknown_names(services, self._primary_names)
        self.require_connection(may_be_silent=not unknown)
        if not unknown:
            return self._primary_names
        names = dict(self._primary_names)
        names.update(await self._manager.resolve_names(unknown))
        return names
