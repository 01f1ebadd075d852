"""Runs the configured health checks, each in its own task."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from functools import partial

import structlog

from agent.base.clock import Clock
from agent.base.errors import AgentError
from agent.base.jobs.loops import retry_delay, run_forever
from agent.base.jobs.monitor import JobMonitor
from agent.base.text.service_names import full_name, short_name
from agent.config import CheckConfig, LiveConfig
from agent.log.sanitize import mask_secrets
from agent.services.health.check_state import (
    CheckState,
    ProbeResult,
    add_result,
    initial_state,
    is_checked,
    is_outdated,
)
from agent.services.state.facts import Health
from agent.systemd.units import Unit

log = structlog.get_logger()

JOB = "health check"
READY_INTERVAL = 1.0
"""Seconds between extra attempts until a service answers for the first time. Their failures do not count."""


class HealthChecker:
    """The scheduler of the health checks, with their results."""

    def __init__(
        self,
        live: LiveConfig,
        connect: Callable[[CheckConfig], Awaitable[ProbeResult]],
        clock: Clock,
        jobs: JobMonitor,
        *,
        paused: Callable[[str], bool] = lambda _: False,
        awaits_client: Callable[[Unit], bool] = lambda _: False,
        was_stopped: Callable[[Unit], bool] = lambda _: False,
        on_failure: Callable[[], None] = lambda: None,
        on_result: Callable[[str], None] = lambda _: None,
    ) -> None:
        """`connect` makes one attempt. `paused` returns whether the restarts of a unit are paused.

        `awaits_client` returns whether an attempt would start a unit through its socket.
        `on_failure` is called after each attempt while a check fails. `on_result` gets the unit after each attempt.
        """
        self._on_result = on_result
        self._on_failure = on_failure
        self._live = live
        self._connect = connect
        self._clock = clock
        self._jobs = jobs
        self._is_paused = paused
        self._awaits_client = awaits_client
        self._was_stopped = was_stopped
        self._states: dict[str, CheckState] = {}
        self.config_changed = asyncio.Event()
        """Set this after a reload of the configuration."""

    def state(self, unit: Unit) -> CheckState | None:
        """The results for a unit since its start. None if the unit is not checked now."""
        state = self._states.get(self._check_name(unit))
        if state is None or state.since != unit.since or not self._is_checked(unit):
            return None
        return state

    def health(self, unit: Unit) -> Health | None:
        """What the check of a unit has shown since the unit's start. None if the unit has no check."""
        name = self._check_name(unit)
        now = self._clock.monotonic()
        if (check := self._live.config.checks.get(name)) is None:
            return None
        state = self._state_since_start(name, unit)
        failure = state.last_result if state.failed else None
        is_old = is_outdated(state, now, check)
        return Health(
            name=name,
            target=check.tcp or check.dns or mask_secrets(check.url),  # Every user of another head may read it.
            has_passed=state.has_answered and not is_old,
            is_outdated=is_old,
            error=failure.error if failure else None,
            restart_may_help=failure is None or failure.restart_may_help,
            unresolved=failure.unresolved if failure else None,
            in_start_period=now < state.started_at + check.start_period,
            is_paused=self._is_paused(unit.name),
        )

    def is_conclusive(self, unit: Unit) -> bool:
        """Return whether the results are conclusive. True for a unit that is not checked now."""
        state = self.state(unit)
        if state is None:
            return not self._is_checked(unit)
        return state.is_conclusive

    def needs_restart(self, unit: Unit) -> bool:
        """Return whether the agent restarts the unit because its check fails (`restart = yes`)."""
        check = self._live.config.checks.get(self._check_name(unit))
        state = self.state(unit)
        if check is None or state is None or state.last_result is None:
            return False
        return check.restart and state.failed and state.last_result.restart_may_help

    async def try_now(self, unit: Unit) -> ProbeResult | None:
        """Make one attempt that does not count. None if the unit has no check."""
        check = self._live.config.checks.get(self._check_name(unit))
        if check is None:
            return None
        return await self._connect(check)

    def _check_name(self, unit: Unit) -> str:
        """The name of the unit in [check NAME], which may be an alias."""
        names = [short_name(name) for name in (unit.name, *sorted(unit.aliases))]
        return next((name for name in names if name in self._live.config.checks), names[0])

    async def run(self, find: Callable[[str], Unit | None]) -> None:
        """Run the configured checks until cancelled. `find` returns a unit by one of its full names."""
        running: Mapping[str, CheckConfig] = {}
        tasks: dict[str, asyncio.Task[object]] = {}
        is_reload = False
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
                        is_new = is_reload and name not in running
                        run_check = partial(self._run_check, name, checks[name], find, is_new=is_new)
                        tasks[name] = group.create_task(run_forever(run_check))
                running = checks
                await self.config_changed.wait()
                self.config_changed.clear()
                is_reload = True

    async def _run_check(
        self, name: str, check: CheckConfig, find: Callable[[str], Unit | None], *, is_new: bool
    ) -> None:
        """`is_new`: an operator has just added the check. That is a later wish than a stop of the service."""
        now = asyncio.get_running_loop().time
        due = now()
        errors = 0
        while True:
            is_due = now() >= due
            unit = find(full_name(name))
            if unit is not None and unit.has_ended:
                self._keep_state_if_idle(name, unit)
            if unit is not None and self._needs_attempt(name, unit, check, is_due=is_due, is_new=is_new):
                counts = is_due and not self._is_paused(unit.name)
                try:
                    await self._jobs.run(JOB, partial(self._attempt, name, unit, check, find, counts=counts), name)
                    errors = 0
                except AgentError:  # It says nothing about the service, which neither passes nor is restarted.
                    errors += 1
                    self._states.pop(name, None)
                    self._on_result(unit.name)
                    await asyncio.sleep(retry_delay(check.interval, errors))
                    due = now()
                    continue
            is_new = False
            if is_due:
                due = now() + check.interval
            await asyncio.sleep(min(READY_INTERVAL, due - now()))

    def _needs_attempt(self, name: str, unit: Unit, check: CheckConfig, *, is_due: bool, is_new: bool) -> bool:
        if self._awaits_client(unit):
            may_wake = not self._is_paused(unit.name) and (is_new or not self._was_stopped(unit))
            return is_due and may_wake
        # Attempts continue during a pause, to show that a service is ready. Their failures do not count.
        return is_checked(unit, paused=False) and (is_due or self._is_awaited(name, unit, check))

    async def _attempt(
        self, name: str, before: Unit, check: CheckConfig, find: Callable[[str], Unit | None], *, counts: bool
    ) -> None:
        """Make one attempt. A failure is recorded only if it `counts`."""
        attempt = await self._connect(check)
        unit = find(full_name(name))
        if unit is None:
            return
        # Ignore the result if the service stopped or restarted during the attempt, unless the attempt has woken it.
        is_same_run = unit.since == before.since or before.has_ended
        if not is_same_run or not (is_checked(unit, paused=False) or self._is_idle(unit)):
            return
        # A pause may have begun during the attempt.
        if attempt.error is None or (counts and not self._is_paused(unit.name)):
            self._record_result(name, unit, attempt, check)

    def _is_idle(self, unit: Unit) -> bool:
        return self._awaits_client(unit) and not self._was_stopped(unit)

    def _keep_state_if_idle(self, name: str, unit: Unit) -> None:
        """Keep the results of a service that has ended, but only if the check goes on."""
        if name not in self._states or unit.job_id:
            return
        if self._is_idle(unit):
            self._states[name] = replace(self._states[name], was_idle=True)
        else:
            del self._states[name]
            self._on_result(unit.name)

    def _is_awaited(self, name: str, unit: Unit, check: CheckConfig) -> bool:
        """Return whether to make an extra attempt, which counts only if it succeeds."""
        state = self._state_since_start(name, unit)
        has_passed = state.has_answered and not state.failed
        if self._is_paused(unit.name):
            return not has_passed and self._clock.monotonic() < state.started_at + check.start_period
        return not (has_passed or state.failed)

    def _state_since_start(self, name: str, unit: Unit) -> CheckState:
        state = self._states.get(name)
        if state is not None and state.failures and (state.was_idle or self._is_idle(unit)):
            return replace(state, since=unit.since)
        if state is None or state.since != unit.since:
            return initial_state(unit, self._clock.monotonic(), self._clock.now().timestamp())
        return state

    def _is_checked(self, unit: Unit) -> bool:
        return is_checked(unit, paused=self._is_paused(unit.name))

    def _record_result(self, name: str, unit: Unit, attempt: ProbeResult, check: CheckConfig) -> None:
        old = self._state_since_start(name, unit)
        new = add_result(old, attempt, self._clock.monotonic(), check)
        self._states[name] = replace(new, was_idle=self._is_idle(unit))
        if new.failed and not old.failed:
            code = "timeout" if attempt.has_timed_out else None
            log.warning("Health check failed", unit=unit.name, reason=attempt.error, failures=new.failures, code=code)
        elif old.failed and not new.failed:
            log.info("Health check passed again", unit=unit.name)
        self._on_result(unit.name)
        if new.failed:
            self._on_failure()
