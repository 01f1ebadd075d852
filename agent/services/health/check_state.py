"""Decides whether a service fails its health check. Pure."""

from dataclasses import dataclass, replace

from agent.config import CheckConfig
from agent.systemd.units import Unit


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """The result of one attempt; `error` is None if the service answered."""

    error: str | None = None
    restart_may_help: bool = True
    """False for errors that a restart does not change, such as a certificate of an unknown CA."""
    unresolved: str | None = None
    """The host name that did not resolve."""
    has_timed_out: bool = False


@dataclass(frozen=True, slots=True)
class CheckState:
    """The results of a health check since the service started."""

    since: int
    """The start of the service (`Unit.since`)."""
    started_at: float
    """The same time, in monotonic seconds."""
    last_result: ProbeResult | None = None
    has_answered: bool = False
    """True if the service has answered since its start."""
    failures: int = 0
    """Failed attempts in a row."""
    failed_at: float | None = None
    """When the check failed, in monotonic seconds. None if it has not failed."""
    answered_at: float | None = None
    """When the service last answered, in monotonic seconds."""
    was_idle: bool = False
    """The service has ended, and waited behind its socket. That is no repair, so its failures count on."""

    @property
    def failed(self) -> bool:
        """True after enough failed attempts in a row."""
        return self.failed_at is not None

    @property
    def is_conclusive(self) -> bool:
        """True if the last attempt succeeded or the check has failed."""
        return self.failed or (self.last_result is not None and self.last_result.error is None)


def is_checked(unit: Unit, *, paused: bool) -> bool:
    """Return whether a service is checked now. Only running services without a pending job are checked."""
    return unit.active_state == "active" and not unit.job_id and not paused


def initial_state(unit: Unit, now: float, wall: float) -> CheckState:
    """The state before the first attempt. `now` is in monotonic seconds, `wall` in seconds since 1970."""
    uptime = max(0.0, wall - unit.since / 1e6) if unit.since else 0.0
    return CheckState(unit.since, now - uptime)


def is_outdated(state: CheckState, now: float, check: CheckConfig) -> bool:
    """Return whether the last answer is too old: by now, the check would have passed again or failed, if it ran."""
    max_age = (check.failures + 1) * (check.interval + check.timeout)
    return state.answered_at is not None and now - state.answered_at > max_age


def add_result(state: CheckState, attempt: ProbeResult, now: float, check: CheckConfig) -> CheckState:
    """The state after an attempt that ended at `now` (monotonic seconds).

    A new service has `start_period` seconds to answer for the first time.
    """
    if attempt.error is None:
        return CheckState(state.since, state.started_at, attempt, has_answered=True, answered_at=now)
    failures = state.failures + 1
    is_starting = not state.has_answered and now < state.started_at + check.start_period
    failed_at = state.failed_at
    if failed_at is None and failures >= check.failures and not is_starting:
        failed_at = now
    return replace(state, last_result=attempt, failures=failures, failed_at=failed_at)
