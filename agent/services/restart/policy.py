"""Decides whether the agent restarts a failed service.

All of these conditions must hold. docs/reference/services.md lists them in the same order.

1. The service is enabled, or runs for a socket that listens. It is not a one-shot service, and not this agent.
   RefuseManualStart= is not set, nor RefuseManualStop= if it runs.
2. It failed by itself. No operator stopped it, or a unit that it would start too.
3. Its RestartPreventExitStatus= does not name the way in which it ended.
4. Its start stops no other service.
5. systemd has no job for it, and the system is neither shutting down nor in rescue mode.
6. The back-off has passed, and the agent did not restart it too often within an hour.
7. Restarts are switched on and not paused.
8. The head is neither in maintenance nor a witness. `RestartPauses` reports both as a pause.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from agent.base.text.advice import Text
from agent.config import ServicesConfig
from agent.services.state.unit_status import ONE_SHOT, OWN_UNIT, is_up, join_short_names
from agent.systemd.units import Unit, UnitDetails

HOUR = 3600.0
_NO_RESTART_SYSTEM_STATES = {
    "stopping": "the system is shutting down",
    "maintenance": "the system is in rescue mode",
    "offline": "systemd does not run",
}
"""System states (SystemState in org.freedesktop.systemd1(5)) in which no service is restarted."""


class DecisionType(StrEnum):
    """The decisions of the policy."""

    RESTART = "restart"
    """Restart it now."""
    WAIT = "wait"
    """Restart it after the back-off."""
    LIMIT_REACHED = "limit"
    """It reached the hourly limit. Restart it after that hour."""
    NO_RESTART = "leave"
    """Do not restart it until something changes."""


@dataclass(frozen=True, slots=True)
class RestartDecision:
    """A decision and its reason. `restart_at` is the time of the next planned restart, in monotonic seconds."""

    type: DecisionType
    reason: Text
    restart_at: float | None = None


@dataclass(frozen=True, slots=True)
class RestartContext:
    """The input of a decision besides the unit. Times are monotonic seconds."""

    details: UnitDetails = field(default_factory=UnitDetails)
    system_state: str = "running"
    down_since: float = 0.0
    restart_times: Sequence[float] = ()
    """Earlier restarts by the agent, oldest first."""
    pause_reason: Text = ""
    """Why restarts of the service are paused. Empty if they are not."""
    stopped_units: Sequence[str] = ()
    """Units that an operator stopped and that a start of this service would start too."""
    cause: str = ""
    """Why a service is restarted that has not failed, such as a failed health check. It replaces condition 2."""
    stop_reason: Text = ""
    """Names the unit because of which systemd stopped the service, if there is one."""


def decide_restart(unit: Unit, context: RestartContext, settings: ServicesConfig, now: float) -> RestartDecision:
    """Decide whether the agent restarts a unit.

    The back-off doubles with each restart within the last hour. It is one hour at most.
    """
    if reason := _no_restart_reason(unit, context, settings):
        return RestartDecision(DecisionType.NO_RESTART, reason)
    recent = [at for at in context.restart_times if at + HOUR > now]
    if len(recent) >= settings.heal_per_hour:
        until = recent[-settings.heal_per_hour] + HOUR
        return RestartDecision(
            DecisionType.LIMIT_REACHED, f"the agent restarted it {len(recent)} times within an hour", until
        )
    reason = context.cause or f"systemd gave up on it ({unit.result})"
    backoff = min(settings.heal_backoff * 2.0 ** len(recent), HOUR)
    restart_at = context.down_since + backoff
    if now >= restart_at:
        return RestartDecision(DecisionType.RESTART, reason, restart_at)
    return RestartDecision(DecisionType.WAIT, reason, restart_at)


def _no_restart_reason(unit: Unit, context: RestartContext, settings: ServicesConfig) -> Text:
    """Return why a condition other than 6 does not hold. Empty if all hold."""
    if reason := _unsupervised_reason(unit, context.details):
        return reason
    if not context.cause and (reason := _not_failed_reason(unit)):
        return context.stop_reason or reason
    # Condition 3. With a `cause`, the exit status is not the reason for the restart.
    if context.details.restart_prevented and not context.cause:
        return "its RestartPreventExitStatus= names " + context.details.exit_description
    # Condition 4.
    if context.details.conflicts:
        return f"its start would stop {join_short_names(context.details.conflicts)}: they conflict"
    # Condition 2, for units that are started together with the service.
    if context.stopped_units:
        return f"its start would start {join_short_names(context.stopped_units)} too, but an operator stopped that"
    # Condition 5.
    if unit.job_id:
        return "systemd has a job for it"
    if context.system_state in _NO_RESTART_SYSTEM_STATES:
        return _NO_RESTART_SYSTEM_STATES[context.system_state]
    # Conditions 7 and 8.
    if not settings.heal:
        return "restarts are switched off (services.heal)"
    return context.pause_reason


def _unsupervised_reason(unit: Unit, details: UnitDetails) -> str:
    """Condition 1."""
    if unit.name == OWN_UNIT:
        return "it is this agent, which systemd restarts"
    if unit.load_state != "loaded":
        return f"its unit file is {unit.load_state}"
    # A socket starts a server that has failed, but cannot replace one that hangs.
    runs_for_socket = unit.is_active and any(name.endswith(".socket") for name in details.triggered_by)
    if not unit.is_enabled and not runs_for_socket:
        return f"it is not enabled ({unit.file_state or 'no unit file'})"
    if unit.type == ONE_SHOT:
        return "it is a one-shot service"
    if unit.refuses_start:
        return "its unit file refuses a manual start (RefuseManualStart=)"
    if unit.refuses_stop and is_up(unit):
        return "its unit file refuses a manual stop (RefuseManualStop=)"
    return ""


def _not_failed_reason(unit: Unit) -> str:
    """Condition 2."""
    if unit.stop_requested:
        return "an operator stopped it"
    if unit.active_state != "failed":
        return "it has not failed"
    return ""
