"""Applies the restart policy to the units that are down."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

import structlog

from agent.base.clock import Clock
from agent.base.jobs.monitor import JobFailed, JobMonitor
from agent.base.text.advice import Message, Worded
from agent.base.text.service_names import short_name
from agent.config import LiveConfig
from agent.services.permissions import Permissions
from agent.services.restart.dependency_failures import DependencyFailures
from agent.services.restart.incidents import Incidents
from agent.services.restart.pauses import RestartPauses
from agent.services.restart.policy import HOUR, DecisionType, RestartContext, RestartDecision, decide_restart
from agent.services.restart.propagated_stops import PropagatedStops
from agent.services.saved_state import SavedStateFile
from agent.services.state.advice import advise_start
from agent.services.state.facts import Permission, ServiceFacts
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import JobEnded, Unit

log = structlog.get_logger()

DECISION_DELAY = 1.0
"""Seconds that a unit must stay failed before a decision. During a restart by systemd, it is failed for a moment."""
_CAUSES = {"active": "it fails its health check", "inactive": "its last restart was interrupted"}
"""Why the policy looks at a unit that has not failed, by the unit's state."""


@dataclass(slots=True)
class RestartCount:
    """How often the agent restarted a unit, and how often the unit reached the hourly limit."""

    starts: int = 0
    limits_reached: int = 0


class Restarter:
    """The scheduler of restarts. It applies the policy to the services that are down, and logs each decision once.

    The `on_*` methods take the events, and pass them to its parts. Only `pauses` is also set from outside.
    """

    def __init__(
        self,
        manager: SystemdUnitManager,
        live: LiveConfig,
        clock: Clock,
        saved: SavedStateFile,
        find: Callable[[str], Unit | None],
        start_restart: Callable[[str, str], None],
        needs_restart: Callable[[Unit], bool],
        permissions: Permissions,
        jobs: JobMonitor,
        incidents: Incidents,
    ) -> None:
        """`find` returns the current state of a unit. `start_restart(unit, cause)` does not wait for the restart."""
        self._manager = manager
        self._live = live
        self._clock = clock
        self._saved = saved
        self._find = find
        self._start_restart = start_restart
        self._permissions = permissions
        self._jobs = jobs
        self._incidents = incidents
        self._needs_restart = needs_restart
        self._down_since: dict[str, float] = {}
        self._restart_times: dict[str, list[float]] = {}
        self._restarting: set[str] = set()
        self._awaiting_job: set[str] = set()
        """Units whose restart has begun, until a job ends. A restart first resets the failure: if it gets no
        further, the unit looks as if somebody had stopped it. So does a unit that crashes just before the reset.
        A real stop is a job."""
        self._uncounted: set[str] = set()
        """Units whose restart has begun, and is not in `restart_counts` yet, because it may still be withdrawn."""
        self._unanswered: set[str] = set()
        """Units whose last restart was withdrawn. Further attempts log only their result."""
        self._wake_timer: asyncio.TimerHandle | None = None
        self.pauses = RestartPauses(live, clock, saved)
        self.dependency_failures = DependencyFailures(manager, saved)
        self.propagated_stops = PropagatedStops(manager, saved, find)
        self.decisions: dict[str, RestartDecision] = {}
        """The last decision about each unit that is down."""
        self.restart_counts: dict[str, RestartCount] = {}
        """Restarts of each unit since the start of the agent."""
        self.wake = asyncio.Event()
        """The loop that calls `run_once` waits for this event. `run_soon` and `wake_within` set it."""

    def restore(self, booted_at: int) -> bool:
        """Take over the saved state, as far as it is from this boot. Returns whether the head has rebooted."""
        is_after_boot = self._saved.detect_reboot(booted_at, self._clock.now().timestamp())
        offset = self._clock.now().timestamp() - self._clock.monotonic()
        now = self._clock.monotonic()
        # The file has wall-clock times. If the clock was set back, they must not lie in the future.
        self._restart_times = {
            name: [min(now, at - offset) for at in times] for name, times in self._saved.state.restarts.items()
        }
        return is_after_boot

    def on_connected(self, units: Mapping[str, Unit], *, is_after_boot: bool) -> None:
        """Handle the first read of all units after a time without systemd's signals."""
        self.dependency_failures.on_connected(units, is_after_boot=is_after_boot)

    def on_change(self, old: Unit | None, unit: Unit) -> None:
        """Handle a new or changed unit."""
        was_down = old is None or old.has_ended
        if not unit.has_ended and (was_down or unit.job_id):
            self._awaiting_job.discard(unit.name)
        if unit.active_state == "failed" or (unit.has_ended and unit.name in self._awaiting_job):
            self._down_since.setdefault(unit.name, self._clock.monotonic())
        else:
            self._down_since.pop(unit.name, None)
            awaits_requirement = unit.active_state == "inactive" and unit.name in self._saved.state.waiting
            if not awaits_requirement:
                self.decisions.pop(unit.name, None)
        if _was_stopped_between(old, unit):
            self.decisions.pop(unit.name, None)
        self.propagated_stops.on_change(old, unit)
        affects_dependents = self.dependency_failures.on_change(old, unit)
        if affects_dependents or unit.active_state == "failed":
            self.wake_within(DECISION_DELAY)

    def on_job_ended(self, job: JobEnded, unit: Unit | None) -> None:
        """Handle the end of a job of systemd, whoever has asked for it."""
        self.propagated_stops.on_job_ended(job)
        self._stop_awaiting_job(job.unit)
        self._count_restart(job.unit)
        self.dependency_failures.on_job_ended(job.unit, job.result, unit)
        self.run_soon()

    def on_pause_changed(self, seconds: float) -> None:
        """Decide again now, and at the end of a pause of this length. 0 seconds mean that a pause has ended."""
        self.run_soon()
        if seconds:
            self.wake_within(seconds)

    def on_disconnected(self) -> None:
        """Handle the loss of systemd's signals. An operator may stop a unit unnoticed now."""
        for name in list(self._awaiting_job):
            self._stop_awaiting_job(name)

    def _stop_awaiting_job(self, name: str) -> None:
        """Expect no job for a restart that has begun. If the unit is inactive, it then counts as stopped."""
        unit = self._find(name)
        if name in self._awaiting_job and unit is not None and unit.active_state == "inactive":
            self._down_since.pop(name, None)
            self.decisions.pop(name, None)
        self._awaiting_job.discard(name)

    def on_restart_finished(self, name: str) -> None:
        """Handle the end of a restart."""
        self._restarting.discard(name)
        if name in self._uncounted:
            self._count_restart(name)
        if (unit := self._find(name)) is not None and unit.is_active:
            self._awaiting_job.discard(name)  # The restart may have been refused, and then no job follows.
        self.wake_within(DECISION_DELAY)

    def forget(self, name: str) -> None:
        """Forget a unit that does not exist any more."""
        for by_unit in (self.restart_counts, self.decisions, self._down_since, self._restart_times):
            by_unit.pop(name, None)
        self.propagated_stops.forget(name)
        for names in (self._awaiting_job, self._uncounted, self._unanswered):
            names.discard(name)

    def is_restarting(self, name: str) -> bool:
        """Return whether a restart of the unit is in progress."""
        return name in self._restarting

    def reached_limit(self, name: str) -> bool:
        """Return whether the unit has reached the hourly limit of restarts."""
        decision = self.decisions.get(name)
        return decision is not None and decision.type is DecisionType.LIMIT_REACHED

    def next_restart(self, name: str) -> float | None:
        """Seconds until the next planned restart of a unit. None without a plan."""
        decision = self.decisions.get(name)
        if decision is None or decision.restart_at is None:
            return None
        return max(0.0, decision.restart_at - self._clock.monotonic())

    async def has_pending_restart(self, unit: Unit) -> bool:
        """Return whether the agent would start a unit that is down: after a delay or a pause, for example."""
        if unit.name not in self._down_since and unit.name not in self._saved.state.waiting:
            return False
        # Not from `decisions`, which lags behind both a failure and a stop.
        decision = await self.decide(unit, _CAUSES.get(unit.active_state, ""), ignore_pause=True)
        return decision.type is not DecisionType.NO_RESTART

    async def examine_stops(self, should_run: Callable[[Unit], bool]) -> None:
        """Find and log the services that systemd has stopped because of another unit."""
        await self.propagated_stops.examine(should_run)

    async def run_once(self, units: Mapping[str, Unit]) -> None:
        """Decide about all units that are down. Raises Unavailable if systemd or the disk does not answer."""
        now = self._clock.monotonic()
        # A unit that runs counts as down while it fails its health check.
        for name in [unit.name for unit in units.values() if unit.active_state == "active"]:
            if self._needs_restart(units[name]):
                self._down_since.setdefault(name, now)
            elif self._down_since.pop(name, None) is not None:
                self.decisions.pop(name, None)
        for name, since in list(self._down_since.items()):  # A copy: systemd's events change it during each await.
            if now - since < DECISION_DELAY:
                self.wake_within(since + DECISION_DELAY - now)
            elif (unit := units.get(name)) is not None:
                await self._apply_policy(unit, _CAUSES.get(unit.active_state, ""))
        for name in await self.dependency_failures.find_startable(units):
            await self._apply_policy(units[name], "the units that it requires are up again")
        if self.dependency_failures.has_stopping_units:
            self.wake_within(DECISION_DELAY)
        await self._saved.save()

    async def decide(self, unit: Unit, cause: str = "", *, ignore_pause: bool = False) -> RestartDecision:
        """Decide about one unit, with the current state of everything that the policy needs."""
        now = self._clock.monotonic()
        details = await self._manager.read_details(unit.name)
        # A unit that only waited for a requirement has no time of failure. It needs no back-off.
        assumed_down_since = now - HOUR if cause else now
        context = RestartContext(
            details=details,
            system_state=await self._manager.system_state(),
            down_since=self._down_since.get(unit.name, assumed_down_since),
            restart_times=self._restart_times.get(unit.name, ()),
            pause_reason="" if ignore_pause else self.pauses.reason(unit.name),
            stopped_units=await self._find_stopped(details.also_starts),
            cause=cause,
            stop_reason=self.propagated_stops.reason(unit),
        )
        return decide_restart(unit, context, self._live.config.services, now)

    async def _find_stopped(self, names: Sequence[str]) -> list[str]:
        """The units that an operator stopped, and not systemd because of other units."""
        stopped = []
        for name in names:
            if (unit := self._find(name)) is not None and self._saved.was_stopped(unit):
                details = await self._manager.read_details(name)
                if not details.missing_requirements and not details.stop_when_unneeded:
                    stopped.append(name)
        return stopped

    def record_restart(self, name: str) -> None:
        """Record a restart that begins now."""
        now = self._clock.monotonic()
        self._awaiting_job.add(name)
        self._down_since[name] = now  # If this restart gets no further, the next back-off counts from here.
        recent = [at for at in self._restart_times.get(name, ()) if at + HOUR > now]
        self._restart_times[name] = [*recent, now]
        self._save_restart_times(name)
        self._uncounted.add(name)

    def on_timeout(self, name: str) -> None:
        """Withdraw a restart if systemd has given it no job, as while polkit hangs. It says nothing about the unit."""
        unit = self._find(name)
        if unit is None or unit.job_id or name not in self._awaiting_job:
            return
        self._uncounted.discard(name)
        self._unanswered.add(name)
        self._down_since[name] = self._clock.monotonic()
        self._restart_times[name].pop()
        self._save_restart_times(name)

    def _count_restart(self, name: str) -> None:
        self._unanswered.discard(name)
        if name in self._uncounted:
            self._uncounted.remove(name)
            self.restart_counts.setdefault(name, RestartCount()).starts += 1

    def _save_restart_times(self, name: str) -> None:
        offset = self._clock.now().timestamp() - self._clock.monotonic()
        self._saved.state.restarts[name] = [at + offset for at in self._restart_times[name]]

    def run_soon(self) -> None:
        """Have `run_once` called without delay. It decides again about all units, and saves the state."""
        self.wake.set()

    def cancel_timer(self) -> None:
        """Cancel the timer that sets `wake`."""
        if self._wake_timer is not None:
            self._wake_timer.cancel()
            self._wake_timer = None

    def wake_within(self, seconds: float) -> None:
        """Set `wake` after some seconds, unless the timer is set to an earlier time."""
        loop = asyncio.get_running_loop()
        at = loop.time() + max(0.0, seconds)
        if self._wake_timer is not None and loop.time() < self._wake_timer.when() <= at:
            return
        self.cancel_timer()
        self._wake_timer = loop.call_at(at, self.run_soon)

    async def _apply_policy(self, unit: Unit, cause: str) -> None:
        if unit.name in self._restarting:
            return
        try:
            await self._jobs.run("restart policy", partial(self._act_on_decision, unit, cause), short_name(unit.name))
        except JobFailed:  # The other units are still restarted.
            self.decisions.pop(unit.name, None)

    async def _act_on_decision(self, unit: Unit, cause: str) -> None:
        decision = await self.decide(unit, cause)
        if _was_stopped_between(unit, self._find(unit.name)):
            return  # The end of the stop job causes a new decision.
        self._record_decision(unit, decision)
        if decision.type is DecisionType.RESTART:
            self._start_restart(unit.name, cause)
            self._restarting.add(unit.name)
        elif decision.restart_at is not None:
            self.wake_within(decision.restart_at - self._clock.monotonic())

    def _record_decision(self, unit: Unit, decision: RestartDecision) -> None:
        """Store a decision. Log it if it differs from the last one about this unit."""
        last = self.decisions.get(unit.name)
        self.decisions[unit.name] = decision
        if last is not None and (last.type, last.reason) == (decision.type, decision.reason):
            return
        if unit.name in self._unanswered and decision.type in (DecisionType.WAIT, DecisionType.RESTART):
            return
        if decision.type is DecisionType.LIMIT_REACHED:
            self.restart_counts.setdefault(unit.name, RestartCount()).limits_reached += 1
        earlier = len(self._restart_times.get(unit.name, ()))
        now = self._clock.monotonic()
        topic = f"{decision.type} {decision.reason}"
        # Each restart has a line, also in a crash loop. The back-off makes them rare.
        if decision.type is DecisionType.RESTART or self._incidents.should_log(unit.name, topic):
            _log_decision(unit, decision, now, earlier, self._permissions.of(unit))


def _was_stopped_between(old: Unit | None, new: Unit | None) -> bool:
    """Return whether a stop has outdated a decision. A failed unit keeps its active state when it is stopped."""
    return old is not None and new is not None and new.stop_requested and not old.stop_requested


def _log_decision(unit: Unit, decision: RestartDecision, now: float, earlier: int, permission: Permission) -> None:
    wait = round(max(0.0, (decision.restart_at or now) - now), 1)
    reason = Worded(Message.of(decision.reason))
    match decision.type:
        case DecisionType.NO_RESTART:
            log.info("Failed unit left alone", unit=unit.name, reason=reason, result=unit.result)
        case DecisionType.WAIT:
            log.warning("Unit failed", unit=unit.name, result=unit.result, next_start=wait, earlier_starts=earlier)
        case DecisionType.LIMIT_REACHED:
            log.warning(
                "Healing paused",
                unit=unit.name,
                reason=reason,
                next_start=wait,
                todo=Worded(advise_start(ServiceFacts(unit, permission=permission))),
            )
        case DecisionType.RESTART if unit.active_state == "active":
            log.warning("Restarting service that fails its health check", unit=unit.name)
        case DecisionType.RESTART:
            log.info(
                "Starting failed unit again",
                unit=unit.name,
                reason=reason,
                result=unit.result,
                earlier_starts=earlier,
            )
