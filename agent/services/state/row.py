"""A service as the API shows it."""

from datetime import UTC, datetime, timedelta

from agent.base.api.wire import steps_of
from agent.base.text.formatting import rfc3339
from agent.base.text.service_names import short_name
from agent.services.state.advice import possible_actions
from agent.services.state.assessment import assess
from agent.services.state.facts import ServiceFacts
from agent.services.state.unit_status import is_starting, status
from agent.services.wire import Service
from agent.systemd.units import Unit

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def to_service(facts: ServiceFacts) -> Service:
    """Return a service as GET /head/services shows it."""
    unit = facts.unit
    assessment = assess(facts)
    command = assessment.command
    return Service(
        name=short_name(unit.name),
        status=status(unit),
        unit=unit.name,
        description=unit.description,
        load_state=unit.load_state,
        active_state=unit.active_state,
        sub_state=unit.sub_state,
        enabled=_describe_enablement(unit),
        since=rfc3339(_EPOCH + timedelta(microseconds=unit.since)) if unit.since else None,
        pid=unit.main_pid or None,
        restarts=unit.restarts,
        result=unit.result,
        type=unit.type,
        starting=is_starting(unit),
        should_run=assessment.should_run,
        state=assessment.state,
        reason=str(assessment.reason),
        level=assessment.level,
        command=str(command) if command else None,
        expected=assessment.is_expected,
        possible_actions=possible_actions(facts),
        reason_steps=steps_of(assessment.reason),
        command_steps=steps_of(command),
    )


def _describe_enablement(unit: Unit) -> str:
    if not unit.is_init_script:
        return unit.file_state
    # The unit file of an init script is `generated`, whether or not it starts at boot.
    return "enabled" if unit.is_enabled else "disabled"
