"""Tests and phrases for the state that systemd reports for a unit. Pure."""

from collections.abc import Iterable

from agent.base.text.service_names import short_name
from agent.systemd.units import KNOWN_FREEZER_STATES, KNOWN_STATES, Unit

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
    """`up` or `down`. A dead daemon is down, even if systemd calls its unit active."""
    return "up" if is_up(unit) and not has_lost_process(unit) else "down"


def is_starting(unit: Unit) -> bool:
    """Return whether the start of a unit that is down is queued. Other jobs of such a unit end at once."""
    return unit.job_id != 0 and unit.has_ended


def is_between_runs(unit: Unit) -> bool:
    """Return whether a unit has ended, or waits for its restart by systemd."""
    return unit.has_ended or awaits_auto_restart(unit)


def awaits_auto_restart(unit: Unit) -> bool:
    """Return whether a unit waits for its restart by systemd (Restart=)."""
    return unit.sub_state.startswith("auto-restart")  # It also matches auto-restart-queued.


def has_failed_result(unit: Unit) -> bool:
    """Return whether the present or last run of a unit has failed. ExecCondition= only skips a start."""
    return unit.result not in ("success", "exec-condition")


def runs_to_completion(unit: Unit) -> bool:
    """Return whether a unit may be inactive after its work. A one-shot that stays active, as postfix does, may not.

    One that only waits may: systemd stops it with its daemon, and does not start it with that daemon.
    """
    stays_active = unit.remains_after_exit and unit.was_active
    return unit.type == ONE_SHOT and (unit.only_waits or not stays_active)


def has_lost_process(unit: Unit) -> bool:
    """Return whether systemd calls a unit active although its daemon has ended (RemainAfterExit=, init scripts)."""
    is_daemon = unit.was_killed or (unit.had_process and unit.type in _DAEMON_TYPES)
    return unit.sub_state == "exited" and unit.type != ONE_SHOT and is_daemon


def find_down_parts(unit: Unit) -> tuple[Unit, ...]:
    """Return the parts of a group that have failed, and the daemons whose own exit has left it without one."""
    if not unit.is_active:
        return unit.failed_parts
    failed = {part.name for part in unit.failed_parts}
    return (*unit.failed_parts, *(part for part in unit.exited_parts if part.name not in failed))


def has_failed_part(unit: Unit) -> bool:
    """Return whether a unit without a daemon of its own is in use, and a service that it groups has failed."""
    return bool(find_down_parts(unit)) and unit.is_group and (unit.is_active or unit.is_enabled)


def find_essential_parts(unit: Unit) -> tuple[Unit, ...]:
    """Return the failed parts without which a group does not work.

    An instance is essential although the group only wants it: another database is no substitute for it.
    """
    if not has_failed_part(unit):
        return ()
    if not unit.has_running_part:
        return find_down_parts(unit)
    return tuple(part for part in unit.failed_parts if part.name in unit.required_parts or "@" in part.name)


def find_optional_parts(unit: Unit) -> set[str]:
    """Return the names of the failed parts without which a group works."""
    if not has_failed_part(unit):
        return set()
    return {part.name for part in unit.failed_parts} - {part.name for part in find_essential_parts(unit)}


def describe_unknown_state(unit: Unit) -> str | None:
    """Describe a state that a later version of systemd has added. None if the state is known."""
    if unit.active_state not in KNOWN_STATES:
        return f"systemd calls it {unit.active_state} ({unit.sub_state})"
    if unit.is_active and unit.freezer_state not in KNOWN_FREEZER_STATES:
        return f"systemd calls its freezer {unit.freezer_state}"
    return None


def describe_load_fault(unit: Unit) -> str:
    """Say why systemd cannot load a unit, or a unit that it requires."""
    if unit.load_state == "loaded" and unit.unloadable:
        return f"it requires {unit.unloadable.name}, which systemd cannot load ({unit.unloadable.load_state})"
    if unit.load_state == "masked":
        return "it is masked"
    if unit.load_state == "not-found":
        return "its unit file is gone"
    return f"systemd cannot load its unit file ({unit.load_state})"
