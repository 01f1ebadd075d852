"""What the agent knows about a service: the input of `assessment.assess`."""

from enum import StrEnum

from msgspec import Struct

from agent.base.text.advice import Text
from agent.systemd.units import SystemdSilent, Trigger, Unit


class Permission(StrEnum):
    """Whether the agent may start and stop a service."""

    GRANTED = "granted"
    NOT_APPLIED = "not-applied"
    """polkit's rule does not have the service until `cw-headctl config apply`."""
    NEVER = "never"
    """`cw-headctl config apply` would not help."""


class Health(Struct, frozen=True, kw_only=True):
    """The status of the health check of a running service."""

    name: str = ""
    """The name in [check NAME]. It may be an alias of the service."""
    target: str
    """What the agent connects to."""
    has_passed: bool = False
    """The service has answered since its start, and not too long ago."""
    is_outdated: bool = False
    """Its last answer is too old to count."""
    error: str | None = None
    """Why the check has failed. None until enough attempts in a row have failed."""
    restart_may_help: bool = True
    unresolved: str | None = None
    """The host name, if the check has failed because it does not resolve."""
    in_start_period: bool = False
    """The service may still take its time to answer for the first time."""
    is_paused: bool = False


class ServiceFacts(Struct, frozen=True):
    """A unit, and what the agent has seen and decided about it."""

    unit: Unit
    triggers: tuple[Trigger, ...] = ()
    health: Health | None = None
    """None without a health check."""
    permission: Permission = Permission.GRANTED
    no_restart_reason: Text = ""
    """Why the agent does not restart the service, or not yet."""
    stop_reason: Text = ""
    """Names the unit because of which systemd stopped the service, if there is one."""
    has_failed_binding: bool = False
    """That unit has failed, so nobody has asked for the stop."""
    was_stopped: bool = False
    """A stop job has ended it, or has followed its end."""
    stopped_by: Text = ""
    """Who has asked the agent for that stop. Empty if the agent does not know, as after `systemctl stop`."""
    stopping_for: float = 0.0
    """Seconds since the stop began, if it has not finished."""
    will_restart: bool = False
    """The agent restarts the service after a delay."""
    reached_limit: bool = False
    """The agent has restarted the service as often as it may within an hour."""
    crash_loop: bool = False
    """systemd restarts the service again and again."""
    starting_for: float = 0.0
    """Seconds since the start began, if it has not finished."""
    pause_reason: Text = ""
    """Why restarts of the service are paused, and until when."""
    start_error: Text = ""
    """Why the agent's last attempt to start the service failed."""
    has_run: bool = False
    """The agent has seen its daemon run on this head, in this boot or an earlier one."""
    silence: SystemdSilent | None = None
    """Set if `unit` is too old to be valid."""
