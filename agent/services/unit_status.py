"""The status of units as the API shows it, and their names. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC, datetime, timedelta

from msgspec import Struct

from agent.base.formatting import rfc3339
from agent.base.service_names import full_name as full_name
from agent.base.service_names import short_name as short_name
from agent.base.shell import shell_quote
from agent.systemd.units import Unit

OWN_UNIT = "clusterware-head-agent.service"
"""The unit of this agent."""

ENABLED_STATES = frozenset({"enabled", "enabled-runtime"})
"""Unit file states in which a unit starts at boot (is-enabled in systemctl(1))."""

ONE_SHOT = "oneshot"
"""The type of services that run once and end (systemd.service(5))."""

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


class Service(Struct, frozen=True):
    """One row of GET /head/services. `since` is RFC 3339 UTC, `pid` is null if no process runs."""

    name: str
    status: str
    unit: str
    description: str
    load_state: str
    active_state: str
    sub_state: str
    enabled: str
    since: str | None
    pid: int | None
    restarts: int
    result: str
    type: str = ""
    """The unit's Type= (simple, notify, oneshot, ...), empty if the unit is not loaded."""
    starting: bool = False
    """systemd has a queued start job."""
    should_run: bool = False
    """It is a fault if the service does not run: it is enabled, and is neither a finished one-shot nor waiting."""


def join_short_names(units: Iterable[str]) -> str:
    """The names of units for a sentence."""
    return ", ".join(map(short_name, units))


def is_up(unit: Unit) -> bool:
    """Return whether a unit is active, reloading, or activating with a main process."""
    return unit.active_state in ("active", "reloading") or (unit.active_state == "activating" and unit.main_pid > 0)


def status(unit: Unit) -> str:
    """`up` or `down`."""
    return "up" if is_up(unit) else "down"


def is_starting(unit: Unit) -> bool:
    """Return whether the start of a unit that is down is queued. Other jobs of such a unit end at once."""
    return unit.job_id != 0 and unit.active_state in ("inactive", "failed")


def should_run(unit: Unit) -> bool:
    """Return whether it is a fault if the unit is down.

    False if the unit is not enabled, its start is queued, a condition failed, or it is a one-shot that has ended.
    """
    if unit.file_state not in ENABLED_STATES or is_starting(unit):
        return False
    return unit.active_state != "inactive" or (unit.type != ONE_SHOT and unit.condition_met)


def journal_command(unit: str) -> str:
    """The command that shows the log of a unit. Names can contain backslashes, so they are quoted."""
    return f"`journalctl -n 50 -u {shell_quote(unit)}`"


def start_command(unit: str) -> str:
    """The command that starts a unit."""
    return f"`cw-headctl services start {shell_quote(short_name(unit))}`"


def to_service(unit: Unit) -> Service:
    """A unit as GET /head/services shows it."""
    return Service(
        name=short_name(unit.name),
        status=status(unit),
        unit=unit.name,
        description=unit.description,
        load_state=unit.load_state,
        active_state=unit.active_state,
        sub_state=unit.sub_state,
        enabled=unit.file_state,
        since=_rfc3339(unit.since) if unit.since else None,
        pid=unit.main_pid or None,
        restarts=unit.restarts,
        result=unit.result,
        type=unit.type,
        starting=is_starting(unit),
        should_run=should_run(unit),
    )


def _rfc3339(microseconds: int) -> str:
    return rfc3339(_EPOCH + timedelta(microseconds=microseconds))
