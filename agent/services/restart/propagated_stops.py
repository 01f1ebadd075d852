"""Names the unit because of which systemd has stopped a service. This changes no decision about a restart."""

from collections.abc import Callable

import structlog

from agent.base.errors import AgentError, TimedOut, Unavailable
from agent.base.text.advice import Message, Text, Worded
from agent.base.text.service_names import short_name
from agent.services.saved_state import PropagatedStop, SavedStateFile
from agent.services.state.advice import agent_command
from agent.systemd.stop_causes import StopCause
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import JobEnded, Unit

log = structlog.get_logger()


def _describe(stop: PropagatedStop) -> Message:
    other = short_name(stop.unit)
    match stop.cause:
        case StopCause.STOPPED:
            return Message(t"{other}, which it depends on, was stopped")
        case StopCause.ENDED:
            return Message(t"{other}, which it is bound to, went down")
        case StopCause.CONFLICT:
            return Message(t"{other}, which conflicts with it, was started")


class PropagatedStops:
    """The services that are down because of another unit. `find` returns the current state of a unit."""

    def __init__(self, manager: SystemdUnitManager, saved: SavedStateFile, find: Callable[[str], Unit | None]) -> None:
        self._manager = manager
        self._saved = saved
        self._find = find
        self._stopping: set[str] = set()
        """Units that have left their active state during a job."""
        self._unexamined: dict[str, JobEnded] = {}

    def reason(self, unit: Unit) -> Text:
        """Say because of which unit a service is down. Empty if there is none."""
        stop = self._find_stop(unit)
        return Message(t"systemd stopped it because {_describe(stop)}") if stop else ""

    def is_outage(self, unit: Unit) -> bool:
        """Return whether a service is down because a unit that it is bound to has failed."""
        stop = self._find_stop(unit)
        return stop is not None and stop.is_outage

    def _find_stop(self, unit: Unit) -> PropagatedStop | None:
        stop = self._saved.state.propagated_stops.get(unit.name)
        return stop if stop is not None and stop.since == unit.since else None

    def on_change(self, old: Unit | None, unit: Unit) -> None:
        """Record a change of a unit."""
        if unit.is_active or unit.active_state == "activating":
            self.forget(unit.name)
        elif old is not None and old.is_active and (old.job_id or unit.job_id):
            self._stopping.add(unit.name)

    def on_job_ended(self, job: JobEnded) -> None:
        """Record the end of a job."""
        if job.unit in self._stopping:
            self._stopping.remove(job.unit)
            self._unexamined[job.unit] = job

    def forget(self, name: str) -> None:
        """Forget a unit that runs again, or no longer exists."""
        self._stopping.discard(name)
        self._unexamined.pop(name, None)
        self._saved.state.propagated_stops.pop(name, None)

    async def examine(self, should_run: Callable[[Unit], bool]) -> None:
        """Find and log the causes of the new stops. If systemd does not answer, the next call tries again."""
        for job in list(self._unexamined.values()):
            is_outage = False
            try:
                found = await self._manager.read_stop_cause(job)
                if found and found[1] is StopCause.ENDED:
                    is_outage = await self._manager.has_failed_binding(job.unit)
            except Unavailable, TimedOut:
                return
            except AgentError:
                found = None
            if self._unexamined.get(job.unit) is not job:
                continue  # It has started meanwhile.
            del self._unexamined[job.unit]
            if found and (unit := self._find(job.unit)) and unit.has_ended:
                self._record(unit, PropagatedStop(unit.since, *found, is_outage), is_missed=should_run(unit))

    def _record(self, unit: Unit, stop: PropagatedStop, *, is_missed: bool) -> None:
        self._saved.state.propagated_stops[unit.name] = stop
        fields = {"unit": unit.name, "other_unit": stop.unit, "reason": Worded(_describe(stop))}
        if is_missed:
            todo = Message(t"run `{agent_command('status', unit.name)}`")
            log.warning("Service stopped by another unit", **fields, todo=Worded(todo))
        else:
            log.info("Service stopped by another unit", **fields)
