"""Finds services that are down only because a required unit was down. systemd does not start them again."""

from collections.abc import Mapping, Sequence

import structlog

from agent.base.errors import TimedOut, Unavailable
from agent.base.text.advice import Worded
from agent.services.saved_state import SavedStateFile
from agent.services.state.advice import advise_reading
from agent.services.state.unit_status import ONE_SHOT, join_short_names
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import Unit, UnitDetails

log = structlog.get_logger()

_SERVICE = ".service"


class DependencyFailures:
    """The services that wait for a required unit."""

    def __init__(self, manager: SystemdUnitManager, saved: SavedStateFile) -> None:
        self._manager = manager
        self._saved = saved
        self._ended_units: set[str] = set()
        """Units that failed. systemd may have stopped units that are bound to them."""
        self._never_run: set[str] = set()
        """Units that had not run after a time in which the agent got no signals."""
        self._is_after_boot = False
        self._down_requirements: dict[str, Sequence[str]] = {}
        """Unit -> the required units that were down at the last search."""

    @property
    def has_stopping_units(self) -> bool:
        """Return whether bound units may still be stopping."""
        return bool(self._ended_units)

    def reason(self, name: str) -> str:
        """Why a unit is down, if it waits for a required unit. Otherwise empty."""
        if down := self._down_requirements.get(name):
            return f"a unit that it requires is down: {join_short_names(down)}"
        if name in self._saved.state.waiting:
            return "a unit that it requires was down"
        return ""

    def on_connected(self, units: Mapping[str, Unit], *, is_after_boot: bool) -> None:
        """Remember the units that have never run. A required unit may have failed while the agent got no signals."""
        self._is_after_boot = is_after_boot
        self._never_run = {
            name
            for name, unit in units.items()
            if _is_down_and_enabled(unit) and not unit.since and unit.load_state == "loaded"
        }

    def on_change(self, old: Unit | None, unit: Unit) -> bool:
        """Record a change of a unit. Returns whether the restart policy should run soon."""
        if unit.active_state != "inactive":
            self._down_requirements.pop(unit.name, None)
        has_failed = unit.active_state == "failed" and not unit.stop_requested
        restarts_before = old.restarts if old is not None else 0
        if has_failed or unit.restarts > restarts_before:
            self._ended_units.add(unit.name)
            return True
        came_up = unit.active_state == "active" and (old is None or old.active_state != "active")
        return came_up and bool(self._saved.state.waiting)

    def on_job_ended(self, name: str, result: str, unit: Unit | None) -> None:
        """Record that a start failed because of a requirement. Another successful job ends the wait."""
        if result == "dependency":
            self._saved.state.waiting[name] = unit.since if unit is not None else 0
        elif result == "done":
            self._saved.state.waiting.pop(name, None)

    async def find_startable(self, units: Mapping[str, Unit]) -> list[str]:
        """The waiting units whose requirements are all up now. Raises Unavailable."""
        await self._find_waiting(units)
        startable = []
        waiting = self._saved.state.waiting
        for name, since in list(waiting.items()):
            unit = units.get(name)
            if unit is None or unit.since != since or not _is_down_and_enabled(unit):
                if unit is None or not unit.job_id:  # A pending job may still fail for the same requirement.
                    del waiting[name]
                continue
            details = await self._manager.read_details(name)
            down = [other for other in details.requires if other in units and _is_down_and_enabled(units[other])]
            if not details.missing_requirements and not down:
                startable.append(name)
        await self._name_requirements(units)
        return startable

    async def _name_requirements(self, units: Mapping[str, Unit]) -> None:
        """Find the required units that keep each unit down, and log them once."""
        for name in self._saved.state.waiting.keys() | self._down_requirements.keys():
            down: Sequence[str] = ()
            if name in units and units[name].active_state == "inactive":
                details = await self._manager.read_details(name)
                down = details.missing_requirements or _find_unmounted(details)
            earlier = self._down_requirements.pop(name, ())
            if down:
                self._down_requirements[name] = down
            if down and not earlier:
                log.warning("Required unit is down", unit=name, requires=down, todo=Worded(advise_reading(down[0])))

    async def _find_waiting(self, units: Mapping[str, Unit]) -> None:
        """Examine the candidates. If systemd does not answer, they stay for the next search."""
        never_run = self._never_run
        ended = self._ended_units
        self._never_run = set()
        self._ended_units = set()
        try:
            await self._find_never_run(never_run, units)
            await self._find_bound(ended, units)
        except Unavailable, TimedOut:
            self._never_run |= never_run
            self._ended_units |= ended
            raise

    async def _find_never_run(self, names: set[str], units: Mapping[str, Unit]) -> None:
        """Find units that systemd never tried to start because a required service failed.

        Only at a boot is it certain that a start was asked for. Later, the requirement must still be down.
        """
        for name in names & units.keys():
            details = await self._manager.read_details(name)
            if details.start_attempted or not _is_down_and_enabled(units[name]):
                continue
            if details.missing_requirements or (self._is_after_boot and await self._has_requirement_ended(details)):
                self._saved.state.waiting[name] = units[name].since
            elif self._is_after_boot and _find_unmounted(details):
                self._down_requirements.setdefault(name, ())  # Only name it: a start would try to mount it.

    async def _has_requirement_ended(self, details: UnitDetails) -> bool:
        """Return whether a required service has ended since the boot."""
        required = [await self._manager.read_details(name) for name in details.requires if name.endswith(_SERVICE)]
        return any(requirement.inactive_enter_time for requirement in required)

    async def _find_bound(self, names: set[str], units: Mapping[str, Unit]) -> None:
        """Find units that systemd stopped because the unit that they are bound to (BindsTo=) failed."""
        for name in names:
            ended = await self._manager.read_details(name)
            for other in ended.bound_by:
                unit = units.get(other)
                if unit is not None and unit.active_state == "deactivating":
                    self._ended_units.add(name)  # Look again when it has stopped.
                if unit is None or not _is_down_and_enabled(unit) or other in self._saved.state.waiting:
                    continue
                bound = await self._manager.read_details(other)
                if _was_down_at(ended, bound.active_exit_time):
                    self._saved.state.waiting[other] = unit.since
                    self._ended_units.add(other)  # Further units may be bound to this one.


def _find_unmounted(details: UnitDetails) -> list[str]:
    """Return the required mounts that are down. One whose device is missing is inactive, and has not failed."""
    return [name for name in details.requires if name.endswith(".mount") and name in details.also_starts]


def _was_down_at(details: UnitDetails, moment: int) -> bool:
    """Return whether a moment lies in the last downtime of a unit. It is in microseconds of the monotonic clock."""
    if moment < details.active_exit_time:
        return False
    is_still_down = details.active_enter_time <= details.active_exit_time
    return is_still_down or moment <= details.active_enter_time


def _is_down_and_enabled(unit: Unit) -> bool:
    return unit.active_state == "inactive" and unit.is_enabled and not unit.job_id and unit.type != ONE_SHOT
