"""Logs why a service has failed or has exited by itself, whoever restarts it."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

import structlog

from agent.base.environment import Clock
from agent.base.errors import AgentError
from agent.base.jobs import JobMonitor
from agent.base.service_names import short_name
from agent.services.journal.last_lines import START_SLACK, LastLines
from agent.services.state.advice import advise_reading, advise_restart_always
from agent.services.state.failure_cause import describe_cause
from agent.services.state.unit_status import ONE_SHOT, has_failed_result, is_between_runs
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import Unit

log = structlog.get_logger()

JOB = "service exit"
_FIRST_PAUSE = 1.0
_MAX_PAUSE = 60.0
"""Seconds between two lines about one service. The pause doubles while the service keeps exiting."""


@dataclass(slots=True)
class _Run:
    """One run of a service. Times are seconds since 1970."""

    start: float | None
    """None if it had failed before the agent saw it."""
    next_start: float = math.inf
    is_stop_requested: bool = False


@dataclass(frozen=True, slots=True)
class _Exit:
    """An end of a run that is not logged yet."""

    unit: Unit
    """The unit when the run ended."""
    run: _Run
    count: int
    """The exits that this one stands for."""


class ExitLog:
    """The log of the exits of services. For each service, one exit at most is being read, and only the latest waits."""

    def __init__(
        self,
        manager: SystemdUnitManager,
        last_lines: LastLines,
        clock: Clock,
        jobs: JobMonitor,
        is_missed: Callable[[str], bool],
    ) -> None:
        """`is_missed` returns whether a unit is down now although it should run."""
        self._manager = manager
        self._last_lines = last_lines
        self._clock = clock
        self._jobs = jobs
        self._is_missed = is_missed
        self._runs: dict[str, _Run] = {}
        self._waiting: dict[str, _Exit] = {}
        self._has_waiting = asyncio.Event()

    def on_change(self, old: Unit | None, unit: Unit) -> None:
        """Note the start or the end of a run. The listener to systemd calls this, so it does no I/O."""
        if old is None:
            start = None if has_failed_result(unit) else _start_of(unit)
            self._runs[unit.name] = _Run(start)
        run = self._runs[unit.name]
        if old is not None and old.active_state == "active" and not unit.is_active:
            run.is_stop_requested = bool(old.job_id or unit.job_id)
        if _has_failed(old, unit) or _has_exited_by_itself(old, unit):
            earlier = self._waiting.get(unit.name)
            count = earlier.count + 1 if earlier else 1
            self._waiting[unit.name] = _Exit(unit, run, count)
            self._has_waiting.set()
        elif old is not None and is_between_runs(old) and not is_between_runs(unit):
            # An exit that waits shares this object. Its lines must end where those of the new run begin.
            run.next_start = self._clock.now().timestamp()
            self._runs[unit.name] = _Run(_start_of(unit))

    def forget(self, name: str) -> None:
        """Forget a unit that no longer exists. An exit that waits is still logged."""
        self._runs.pop(name, None)

    async def run(self) -> None:
        """Log the exits until cancelled."""
        busy: set[str] = set()

        async def log_exits(name: str) -> None:
            pause = _FIRST_PAUSE
            while ended := self._waiting.pop(name, None):
                await self._jobs.run_detached(JOB, partial(self._log, ended), short_name(name))
                await asyncio.sleep(pause)
                pause = min(2 * pause, _MAX_PAUSE)
            busy.remove(name)

        async with asyncio.TaskGroup() as group:
            while True:
                await self._has_waiting.wait()
                self._has_waiting.clear()
                for name in self._waiting.keys() - busy:
                    busy.add(name)
                    group.create_task(log_exits(name))

    async def _log(self, ended: _Exit) -> None:
        unit = ended.unit
        run = ended.run
        reason = describe_cause(unit, await self._read_exit(ended))
        if run.start is None:
            lines = await self._last_lines.of_last_run(unit)
        else:
            lines = await self._last_lines.after_exit([unit], run.start, lambda: run.next_start)
        fields = {
            "unit": unit.name,
            "reason": reason,
            "journal": lines or None,
            "exits": ended.count if ended.count > 1 else None,
        }
        if not has_failed_result(unit):
            if run.next_start == math.inf and self._is_missed(unit.name):
                log.warning("Service exited", **fields, todo=str(advise_restart_always(unit.name)))
            else:
                log.info("Service exited", **fields)
        elif run.is_stop_requested or unit.stop_requested:
            log.info("Service failed to stop cleanly", **fields, result=unit.result)
        else:
            log.warning("Service failed", **fields, result=unit.result, todo=str(advise_reading(unit.name)))

    async def _read_exit(self, ended: _Exit) -> str:
        """Only the details know of commands such as ExecStartPre=, but systemd resets them at the next start."""
        with suppress(AgentError):
            details = await self._manager.read_details(ended.unit.name)
            if details.exit_description and ended.run.next_start == math.inf:
                return details.exit_description
        return ended.unit.main_exit


def _start_of(unit: Unit) -> float:
    return unit.since / 1e6 - START_SLACK


def _has_failed(old: Unit | None, unit: Unit) -> bool:
    """Return whether a change is a new failure. Without `old`, the unit has failed before the agent saw it."""
    if not has_failed_result(unit) or not is_between_runs(unit):
        return False
    if old is None:
        return unit.active_state != "inactive"  # A stop during the wait for a restart leaves the result as it is.
    if not is_between_runs(old):
        return True
    # A start can fail before there is a process.
    return unit.active_state == "failed" and old.active_state != "failed"


def _has_exited_by_itself(old: Unit | None, unit: Unit) -> bool:
    """Return whether a daemon has ended without an error and without a job."""
    if old is None or is_between_runs(old) or not is_between_runs(unit):
        return False
    # Without `main_exit`, the agent has missed signals, and so perhaps a stop job.
    return bool(unit.main_exit) and not (old.job_id or unit.job_id) and unit.type != ONE_SHOT
