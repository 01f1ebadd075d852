"""Logs why a service has failed or has exited by itself, whoever restarts it."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import NamedTuple

import structlog

from agent.base.clock import Clock
from agent.base.errors import AgentError
from agent.base.jobs.monitor import JobMonitor
from agent.base.text.advice import Worded
from agent.base.text.service_names import short_name
from agent.services.journal.excerpt import Excerpt
from agent.services.journal.last_lines import START_SLACK, LastLines
from agent.services.journal.no_cause import NO_CAUSE
from agent.services.restart.incidents import Incident, Incidents, Starter
from agent.services.restart.restarter import Restarter
from agent.services.state.advice import advise_reading, advise_restart_always
from agent.services.state.failure_cause import NOT_STARTED, describe_cause, summarize_cause
from agent.services.state.unit_status import ONE_SHOT, has_failed_result, is_between_runs
from agent.services.table.tracker import StateTracker
from agent.services.table.units import UnitTable
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import Unit

log = structlog.get_logger()

JOB = "service exit"
_POLL_INTERVAL = 1.0
"""How often an open incident is checked for a summary or its end, in seconds."""
_BURST_GAP = 0.5
_MAX_BURST = 3.0
"""Seconds. By default, systemd starts a service five times in quick succession. These exits share a line."""


@dataclass(slots=True)
class _Run:
    """One run of a service. Times are seconds since 1970."""

    start: float | None
    """None if it had failed before the agent saw it."""
    restarts: int
    """`Unit.restarts` at its start."""
    has_successor: bool = False
    is_stop_requested: bool = False
    reload_job: int = 0
    """The id of the job of its last reload."""
    ended_in_reload: bool = False
    has_failed: bool = False

    def has_job(self, old: Unit, unit: Unit) -> bool:
        """Return whether a job explains the end of this run. A reload must not end it."""
        return bool({old.job_id, unit.job_id} - {0, self.reload_job})


@dataclass(frozen=True, slots=True)
class _Exit:
    """An end of a run that is not logged yet."""

    unit: Unit
    """The unit when the run ended."""
    run: _Run
    count: int
    """The exits that this one stands for."""
    at: float
    """In the time of the event loop."""

    @property
    def is_requested(self) -> bool:
        """True if the service has failed during a requested stop."""
        return has_failed_result(self.unit) and (self.run.is_stop_requested or self.unit.stop_requested)


class _Cause(NamedTuple):
    """What systemd and the journal know about an exit."""

    exit_description: str
    excerpt: Excerpt


class ExitLog:
    """The log of the exits of services. For each service, one exit at most is being read, and only the latest waits."""

    def __init__(
        self,
        manager: SystemdUnitManager,
        last_lines: LastLines,
        clock: Clock,
        jobs: JobMonitor,
        incidents: Incidents,
        table: UnitTable,
        states: StateTracker,
        restarter: Restarter,
        is_busy: Callable[[str], bool],
    ) -> None:
        """`is_busy` returns whether the agent runs an action on a unit."""
        self._is_busy = is_busy
        self._manager = manager
        self._last_lines = last_lines
        self._clock = clock
        self._jobs = jobs
        self._incidents = incidents.by_unit
        self._units = table.units
        self._states = states
        self._restarter = restarter
        self._runs: dict[str, _Run] = {}
        self._waiting: dict[str, _Exit] = {}
        self._has_waiting = asyncio.Event()

    def on_change(self, old: Unit | None, unit: Unit) -> None:
        """Note the start or the end of a run. The listener to systemd calls this, so it does no I/O."""
        self._last_lines.note_main_pid(unit)
        if old is None:
            start = None if has_failed_result(unit) else _start_of(unit)
            self._runs[unit.name] = _Run(start, unit.restarts)
        run = self._runs[unit.name]
        incident = self._incidents.get(unit.name)
        if old is not None:
            if unit.active_state == "reloading" and old.active_state != "reloading":
                run.reload_job = unit.job_id
            if old.is_active and not unit.is_active:
                run.is_stop_requested = run.has_job(old, unit)
                run.ended_in_reload = old.active_state == "reloading"
        if incident and unit.is_active and (old is None or not old.is_active):
            incident.record_up(self._clock.monotonic())
        if _has_failed(old, unit, run) or _has_exited_by_itself(old, unit, run):
            self._record_exit(unit, run)
        elif old is not None and is_between_runs(old) and not is_between_runs(unit):
            run.has_successor = True  # An exit that waits shares this object.
            self._runs[unit.name] = _Run(_start_of(unit), unit.restarts)
            if incident:
                incident.record_start(self._find_starter(unit, run))

    def _find_starter(self, unit: Unit, previous: _Run) -> Starter:
        if self._restarter.is_restarting(unit.name):
            return Starter.RESTART_POLICY
        if self._is_busy(unit.name):
            return Starter.REQUEST
        # A start by hand resets systemd's counter, or leaves it as it is.
        return Starter.EXTERNAL if unit.restarts in (0, previous.restarts) else Starter.RESTART_POLICY

    def _record_exit(self, unit: Unit, run: _Run) -> None:
        run.has_failed = has_failed_result(unit)
        earlier = self._waiting.get(unit.name)
        count = earlier.count + 1 if earlier else 1
        ended = _Exit(unit, run, count, asyncio.get_running_loop().time())
        if not ended.is_requested:
            now = self._clock.monotonic()
            self._incidents.setdefault(unit.name, Incident(now)).record_exit(unit, now)
        elif earlier and not earlier.is_requested:
            return  # An unclean stop must not replace the cause of a crash.
        self._waiting[unit.name] = ended
        self._has_waiting.set()

    def forget(self, name: str) -> None:
        """Forget a unit that no longer exists. An exit that waits is still logged."""
        self._runs.pop(name, None)
        self._last_lines.forget(name)

    async def run(self) -> None:
        """Log the exits until cancelled."""
        busy: set[str] = set()

        async def log_exits(name: str) -> None:
            while name in self._waiting or name in self._incidents:
                await self._log_if_due(name)
                await asyncio.sleep(_POLL_INTERVAL)
            busy.remove(name)

        async with asyncio.TaskGroup() as group:
            while True:
                await self._has_waiting.wait()
                self._has_waiting.clear()
                for name in self._waiting.keys() - busy:
                    busy.add(name)
                    group.create_task(log_exits(name))

    async def _log_if_due(self, name: str) -> None:
        incident = self._incidents.get(name)
        is_due = incident is None or incident.is_line_due(self._clock.monotonic()) or self._is_over(name, incident)
        if is_due and name in self._waiting:
            await self._jobs.run_detached(JOB, partial(self._log_burst, name), short_name(name))
        if incident and name not in self._waiting and self._is_over(name, incident):
            del self._incidents[name]
            if incident.is_crash_loop and (unit := self._units.get(name)):
                await self._jobs.run_detached(JOB, partial(self._log_end, unit, incident), short_name(name))

    async def _log_end(self, unit: Unit, incident: Incident) -> None:
        log.info("Crash loop ended", unit=unit.name, state=unit.active_state, total_exits=incident.exits)
        self._states.on_crash_loop_ended(unit.name)

    def _is_over(self, name: str, incident: Incident) -> bool:
        unit = self._units.get(name)
        will_restart = self._restarter.is_restarting(name) or self._restarter.next_restart(name) is not None
        return unit is None or incident.is_over(unit, self._clock.monotonic(), will_restart=will_restart)

    async def _log_burst(self, name: str) -> None:
        """Log the exit that waits, together with those that follow at once."""
        first = self._waiting[name]
        now = asyncio.get_running_loop().time
        deadline = now() + _MAX_BURST
        try:
            cause = await self._read_cause(first)  # Before the wait: the next run displaces the evidence.
            while (pause := min(self._waiting[name].at + _BURST_GAP, deadline) - now()) > 0:  # noqa: ASYNC110  A debounce.
                await asyncio.sleep(pause)
        finally:  # A bug must not be repeated at each poll.
            ended = self._waiting.pop(name)
            if incident := self._incidents.get(name):
                incident.record_line(self._clock.monotonic())
        total = incident.exits if incident and not ended.is_requested else 1
        has_one_cause = incident is not None and incident.has_one_cause
        if ended is not first:
            cause = await self._read_cause(ended)
        if name in self._runs:
            self._last_lines.note_logged(ended.unit, cause.excerpt)
        self._log(ended, cause, total, has_one_cause=has_one_cause)

    def _log(self, ended: _Exit, cause: _Cause, total: int, *, has_one_cause: bool) -> None:
        unit = ended.unit
        run = ended.run
        when = " during a reload" if run.ended_in_reload else ""
        quotes = [line.removeprefix(f"{unit.name}: ") for line in cause.excerpt.quotes if has_failed_result(unit)]
        # Of the earlier runs, only the exit of the main process is known.
        are_alike = has_one_cause and cause.exit_description == unit.main_exit and not run.ended_in_reload
        fields = {
            "unit": unit.name,
            "reason": describe_cause(unit, cause.exit_description) + when,
            "summary": summarize_cause(unit, cause.exit_description) + when,
            "error_line": " | ".join(quotes) or None,
            "quotes": quotes or None,
            "journal": cause.excerpt.lines or None,
            "exits": ended.count if ended.count > 1 else None,
            "total_exits": total if total > 1 else None,
            "same_exits": total if total > 1 and are_alike else None,
        }
        if ended.is_requested:
            log.info("Service failed to stop cleanly", **fields, result=unit.result)
        elif has_failed_result(unit):
            todo = NO_CAUSE if cause.excerpt.lacks_cause else advise_reading(unit.name)
            log.warning("Service failed", **fields, result=unit.result, todo=Worded(todo))
        elif not run.has_successor and self._is_missed(unit.name):
            log.warning("Service exited", **fields, todo=Worded(advise_restart_always(unit.name)))
        else:
            log.info("Service exited", **fields)

    def _is_missed(self, name: str) -> bool:
        """Return whether a unit is down although it should run."""
        unit = self._units.get(name)
        return unit is not None and unit.has_ended and self._states.assess(unit).should_run

    async def _read_cause(self, ended: _Exit) -> _Cause:
        description = await self._read_exit(ended)
        unit = replace(ended.unit, main_exit=ended.unit.main_exit or description)
        if not unit.type:  # The run was over before the agent had read the unit.
            await self._manager.wait_until_current()
            unit = replace(unit, type=self._units.get(unit.name, unit).type)
        return _Cause(description, await self._last_lines.after_exit(unit, ended.run.start))

    async def _read_exit(self, ended: _Exit) -> str:
        """Only the details know of commands such as ExecStartPre=, but systemd resets them at the next start."""
        with suppress(AgentError):
            details = await self._manager.read_details(ended.unit.name)
            if details.exit_description and not ended.run.has_successor:
                return details.exit_description
        return ended.unit.main_exit


def _start_of(unit: Unit) -> float:
    return unit.since / 1e6 - START_SLACK


def _has_failed(old: Unit | None, unit: Unit, run: _Run) -> bool:
    """Return whether a change is a new failure. Without `old`, the unit has failed before the agent saw it."""
    if not has_failed_result(unit) or not is_between_runs(unit):
        return False
    if old is None:
        # A stop after a failure, or during the wait for a restart, leaves the result as it is.
        return unit.active_state != "inactive" and not unit.stop_requested
    if not is_between_runs(old):
        return True
    if run.has_failed and unit.restarts and unit.result != NOT_STARTED:
        return False  # systemd has reached its start limit. The last exit is already counted.
    # A start can fail before there is a process.
    return unit.active_state == "failed" and old.active_state != "failed"


def _has_exited_by_itself(old: Unit | None, unit: Unit, run: _Run) -> bool:
    """Return whether a daemon has ended without an error and without a job."""
    if old is None or is_between_runs(old) or not is_between_runs(unit):
        return False
    # Without `main_exit`, the agent has missed signals, and so perhaps a stop job.
    return bool(unit.main_exit) and not run.has_job(old, unit) and unit.type != ONE_SHOT
