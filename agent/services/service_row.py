"""A service as the API shows it."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from msgspec import Struct

from agent.base.formatting import rfc3339
from agent.base.service_names import short_name
from agent.doctor.finding import Level
from agent.services.advice import possible_actions
from agent.services.service_facts import ServiceFacts
from agent.services.service_state import ServiceState, assess
from agent.services.unit_status import is_enabled, is_starting, status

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
    type: str
    """The unit's Type= (simple, notify, oneshot, ...), empty if the unit is not loaded."""
    starting: bool
    """systemd has a queued start job."""
    should_run: bool
    """It is a fault if the service does not run: it is enabled, and is neither a finished one-shot nor waiting."""
    state: ServiceState
    reason: str
    """Why it has this state, or its worst problem."""
    level: Level
    """The level of its worst problem."""
    command: str | None
    """The next command for root on that head. Null without a problem."""
    expected: bool
    """It counts among the services that should be `ready` or `idle`."""
    possible_actions: tuple[str, ...]
    """Which of start, restart and stop the agent would accept now, and would have an effect."""


def to_service(facts: ServiceFacts) -> Service:
    """Return a service as GET /head/services shows it."""
    unit, assessment = facts.unit, assess(facts)
    return Service(
        name=short_name(unit.name),
        status=status(unit),
        unit=unit.name,
        description=unit.description,
        load_state=unit.load_state,
        active_state=unit.active_state,
        sub_state=unit.sub_state,
        enabled=("enabled" if is_enabled(unit) else "disabled") if unit.is_init_script else unit.file_state,
        since=rfc3339(_EPOCH + timedelta(microseconds=unit.since)) if unit.since else None,
        pid=unit.main_pid or None,
        restarts=unit.restarts,
        result=unit.result,
        type=unit.type,
        starting=is_starting(unit),
        should_run=assessment.should_run,
        state=assessment.state,
        reason=assessment.reason,
        level=assessment.level,
        command=assessment.command,
        expected=assessment.is_expected,
        possible_actions=possible_actions(facts),
    )
