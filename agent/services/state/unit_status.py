"""The status of units as the API shows it, and their names. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from agent.base.service_names import short_name
from agent.systemd.units import ENABLED_STATES, Unit

OWN_UNIT = "clusterware-head-agent.service"
"""The unit of this agent."""

ONE_SHOT = "oneshot"
"""The type of services that run once and end (systemd.service(5))."""

_DAEMON_TYPES = ("forking", "notify", "notify-reload", "dbus")


def join_short_names(units: Iterable[str]) -> str:
    """The names of units for a sentence."""
    return ", ".join(map(short_name, units))


def is_up(unit: Unit) -> bool:
    """Return whether a unit is active, or activating with a main process."""
    return unit.is_active or (unit.active_state == "activating" and unit.main_pid > 0)


def status(unit: Unit) -> str:
    """`up` or `down`."""
    return "up" if is_up(unit) else "down"


def is_starting(unit: Unit) -> bool:
    """Return whether the start of a unit that is down is queued. Other jobs of such a unit end at once."""
    return unit.job_id != 0 and unit.has_ended


def is_between_runs(unit: Unit) -> bool:
    """Return whether a unit has ended, or waits for its restart by systemd."""
    return unit.has_ended or unit.sub_state.startswith("auto-restart")


def has_failed_result(unit: Unit) -> bool:
    """Return whether the present or last run of a unit has failed. ExecCondition= only skips a start."""
    return unit.result not in ("success", "exec-condition")


def is_enabled(unit: Unit) -> bool:
    """Return whether a unit starts at boot."""
    return unit.file_state in ENABLED_STATES or unit.is_wanted


def has_lost_process(unit: Unit) -> bool:
    """Return whether systemd calls a unit active although its daemon has ended (RemainAfterExit=, init scripts)."""
    is_daemon = unit.was_killed or (unit.had_process and unit.type in _DAEMON_TYPES)
    return unit.sub_state == "exited" and unit.type != ONE_SHOT and is_daemon
