"""Runs the configured health checks, each in its own task."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping

import structlog

from agent.base.environment import Clock
from agent.base.loops import run_forever
from agent.config import CheckConfig, LiveConfig
from agent.services.check_state import CheckState, ProbeResult, add_result, initial_state, is_checked
from agent.services.unit_status import full_name, short_name
from agent.systemd.units import Unit

log = structlog.get_logger()


class HealthChecker:
    """Checks whether services answer."""

    def __init__(
        self,
        live: LiveConfig,
        connect: Callable[[CheckConfig], Awaitable[ProbeResult]],
        clock: Clock,
        *,
        paused: Callable[[str], bool] = lambda _: False,
        on_failure: Callable[[], None] = lambda: None,
    ) -> None:
        """`connect` makes one attempt. `paused` returns whether the restarts of a unit are paused.

        `on_failure` is called after each attempt while a check fails.
        """
        self._on_failure = on_failure
        self._live = live
        self._connect = connect
        self._clock = clock
        self._is_paused = paused
        self._states: dict[str, CheckState] = {}
        self.config_changed = asyncio.Event()
        """Set this after a reload of the configuration."""

    def state(self, unit: Unit) -> CheckState | None:
        """The results for a unit since its start. None if the unit is not checked now."""
        state = self._states.get(short_name(unit.name))
        if state is None or state.since != unit.since or not self._is_checked(unit):
            return None
        return state

    def is_conclusive(self, unit: Unit) -> bool:
        """Return whether the results are conclusive. True for a unit that is not checked now."""
        state = self.state(unit)
        return state.is_conclusive if state is not None else not self._is_checked(unit)

    def needs_restart(self, unit: Unit) -> bool:
        """Return whether the agent restarts the unit because its check fails (`restart = yes`)."""
        check, state = self._live.config.checks.get(short_name(unit.name)), self.state(unit)
        if check is None or state is None or state.last_result is None:
            return False
        return check.restart and state.failed and state.last_result.restart_may_help

    async def run(self, find: Callable[[str], Unit | None]) -> None:
        """Run the configured checks until cancelled. `find` returns a unit by its full name."""
        running: Mapping[str, CheckConfig] = {}
        tasks: dict[str, asyncio.Task[object]] = {}
        async with asyncio.TaskGroup() as group:
            while True:
                checks = self._live.config.checks
                for name in running.keys() | checks.keys():
                    if running.get(name) == checks.get(name):
                        continue
                    if name in tasks:
                        tasks.pop(name).cancel()
                        self._states.pop(name, None)
                    if name in checks:
                        tasks[name] = group.create_task(run_forever(self._run_check, name, checks[name], find))
                running = checks
                await self.config_changed.wait()
                self.config_changed.clear()

    async def _run_check(self, name: str, check: CheckConfig, find: Callable[[str], Unit | None]) -> None:
        while True:
            before = find(full_name(name))
            if before is not None and self._is_checked(before):
                attempt = await self._connect(check)
                unit = find(full_name(name))
                # Ignore the result if the service stopped or restarted during the attempt.
                if unit is not None and unit.since == before.since and self._is_checked(unit):
                    self._record_result(name, unit, attempt, check)
            await asyncio.sleep(check.interval)

    def _is_checked(self, unit: Unit) -> bool:
        return is_checked(unit, paused=self._is_paused(unit.name))

    def _record_result(self, name: str, unit: Unit, attempt: ProbeResult, check: CheckConfig) -> None:
        now = self._clock.monotonic()
        old = self._states.get(name)
        if old is None or old.since != unit.since:
            old = initial_state(unit, now, self._clock.now().timestamp())
        new = self._states[name] = add_result(old, attempt, now, check)
        if new.failed and not old.failed:
            log.warning("Health check failed", unit=unit.name, reason=attempt.error, failures=new.failures)
        elif old.failed and not new.failed:
            log.info("Health check passed again", unit=unit.name)
        if new.failed:
            self._on_failure()
