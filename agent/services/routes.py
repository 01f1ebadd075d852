"""Services of this head: their states, actions, pauses of the restart policy, health checks, and journal."""

from contextlib import suppress
from datetime import datetime

import msgspec

from agent.base.api.wire import Changed, steps_of
from agent.base.errors import DependencyFailed, Forbidden, InvalidValue, TimedOut, Unavailable
from agent.base.text.formatting import join_some
from agent.base.text.forms import split_list
from agent.base.text.service_names import full_name
from agent.config.values import duration
from agent.log.agent_lines import LineFilter
from agent.log.journal_query import DEFAULT_LINES, is_line_count
from agent.log.sentence import format_caller
from agent.log.setup import CALLER
from agent.services.health.checker import HealthChecker
from agent.services.journal.excerpt import Excerpt
from agent.services.journal.streams import JournalStreams
from agent.services.state.failure_cause import describe_cause
from agent.services.state.unit_status import has_failed_result, is_up
from agent.services.supervisor import Supervisor
from agent.services.wire import (
    CHANGE_SERVICES,
    CHECK_SERVICE,
    FOLLOW_SERVICES,
    LIST_SERVICES,
    PAUSE_RESTARTS,
    READ_JOURNAL,
    RESUME_RESTARTS,
    SHOW_SERVICE,
    ActionStatus,
    CheckAttempt,
    ServiceDetails,
    ServiceResult,
    ServicesMeta,
)
from agent.systemd.units import Unit
from agent.web.cluster.forwarding import OPERATOR_HEADER
from agent.web.connections.event_streams import EVENT_STREAM_TYPE, encode_event, event_stream
from agent.web.request.audit import Audit
from agent.web.request.context import RequestContext, Result, parse_duration
from agent.web.router import Route, RouteAccess

PAUSE_DURATION = duration(1, 31 * 86400)
_AGENT_FLAGS = ("audit", "engine")
_AGENT_PARAMETERS = ("priority", "request", "peer", "head_uid", "cursor")
_UNITS = "<{unit:unit}|services>"


@Route(LIST_SERVICES, RouteAccess.KNOWN_HEAD, is_polled=True, is_open_to_addresses=True)
async def list_services(request: RequestContext, supervisor: Supervisor) -> Result:
    """List the services of this head, each up or down, with its state and the next command."""
    # This costs a call to systemd, and only the check of `ok-to-stop` needs it.
    is_from_agent = request.caller.authenticated_by == "certificate" and OPERATOR_HEADER not in request.http.headers
    meta = ServicesMeta(shutting_down=True) if is_from_agent and await supervisor.is_shutting_down() else None
    await supervisor.table.wait_until_current()
    return Result(msgspec.Raw(supervisor.table_json), meta=meta)


@Route(FOLLOW_SERVICES, RouteAccess.KNOWN_HEAD, media_types=(EVENT_STREAM_TYPE,))
async def follow_services(request: RequestContext, supervisor: Supervisor) -> Result:
    """Follow the services as Server-Sent Events: the whole table first, and then each change."""
    await supervisor.table.wait_until_current(ask_systemd=True)
    reader = supervisor.events.subscribe()
    try:
        return await request.stream(
            event_stream(
                reader.take_events,
                reader.has_events,
                lambda event: encode_event(event.type, event.data, event.revision),
            )
        )
    finally:
        reader.close()


@Route(
    CHANGE_SERVICES,
    RouteAccess.KNOWN_HEAD,
    # Each action has its own line with the result.
    audit=Audit("<{action}|change>", "asked to <{action}|change>", _UNITS),
)
async def act_on_services(request: RequestContext, supervisor: Supervisor) -> Result[list[ServiceResult]]:
    """Start, stop, restart, reload, enable or disable services."""
    actions = await supervisor.parse_request(await request.body())
    request.audit_fields |= {"unit": list(actions.units), "action": [str(action) for action in actions.actions]}
    results = await supervisor.run_actions(actions, format_caller(CALLER.get()))
    request.record_outcome(changed=bool(actions.own_jobs) or any(result.changed for result in results))
    raise_for_failures(results)

    async def act_on_agent() -> None:
        supervisor.run_own_actions(actions.own_jobs)

    return Result(results, after_response=act_on_agent if actions.own_jobs else None)


@Route(SHOW_SERVICE, RouteAccess.KNOWN_HEAD, parameters=("errors_since",))
async def show_service(request: RequestContext, supervisor: Supervisor) -> Result[ServiceDetails]:
    """Show a service with the reasons for its state, and the decision of the restart policy."""
    errors_since = _parse_errors_since(request.query_param("errors_since", ""))
    unit_name = await supervisor.table.find_unit(request.path_param("name"))
    details = await supervisor.details(unit_name)
    await supervisor.table.wait_until_current()
    unit = supervisor.unit(unit_name) or Unit(unit_name)
    excerpt = Excerpt()
    errors = None
    # An address does not authenticate for the journal: every user of the other head has that address.
    if request.caller.authenticated_by != "address":
        if failed := supervisor.states.find_failed_unit(unit):
            excerpt = await supervisor.last_lines.of_last_run(failed)
        if errors_since is not None:
            errors = await supervisor.last_lines.read_errors(unit_name, errors_since)
    decision = supervisor.restarter.decisions.get(unit_name)
    paused = supervisor.restarter.pauses.reason(unit_name)
    return Result(
        ServiceDetails(
            service=msgspec.structs.replace(supervisor.states.service(unit), type=unit.type or details.type),
            exit=details.exit_description or None,
            decision=str(decision.reason) if decision else None,
            next_restart=supervisor.restarter.next_restart(unit_name),
            paused=str(paused) or None,
            triggers=details.triggered_by,
            conflicts=details.conflicts if not is_up(unit) else (),
            missing=details.missing_requirements,
            attempted=details.start_attempted,
            conditions=details.conditions if not unit.condition_met else (),
            stale=details.needs_daemon_reload,
            journal=excerpt.lines,
            journal_lacks_cause=excerpt.lacks_cause,
            errors=errors,
            wanted=details.is_wanted,
            decision_steps=steps_of(decision.reason if decision else None),
            paused_steps=steps_of(paused),
            cause=describe_cause(unit, details.exit_description) if has_failed_result(unit) else None,
        )
    )


def _parse_errors_since(text: str) -> float | None:
    if not text:
        return None
    with suppress(ValueError):
        since = datetime.fromisoformat(text)
        if since.tzinfo is not None:
            return since.timestamp()
    raise InvalidValue("?errors_since must be a time such as 2026-11-24T08:00:00Z")


@Route(PAUSE_RESTARTS, RouteAccess.KNOWN_HEAD, audit=Audit("pause", "paused", f"the restarts of {_UNITS}"))
async def pause_restarts(request: RequestContext, supervisor: Supervisor) -> Result[dict[str, str]]:
    """Pause the restart policy for some services, or for all."""
    body = await request.body_as(PAUSE_RESTARTS.body)
    seconds = parse_duration("duration", body.duration, PAUSE_DURATION)
    return await _set_pause(request, supervisor, body.services, seconds)


@Route(RESUME_RESTARTS, RouteAccess.KNOWN_HEAD, audit=Audit("resume", "resumed", f"the restarts of {_UNITS}"))
async def resume_restarts(request: RequestContext, supervisor: Supervisor) -> Result[dict[str, str]]:
    """Resume the restart policy for some services, or for all."""
    body = await request.body_as(RESUME_RESTARTS.body)
    return await _set_pause(request, supervisor, body.services, 0.0)


async def _set_pause(request: RequestContext, supervisor: Supervisor, services: list[str], seconds: float) -> Result:
    request.audit_fields["unit"] = services or ["*"]  # For the case that the request fails.
    before = supervisor.paused_until
    request.audit_fields["unit"] = await supervisor.pause_restarts(services, seconds)
    until = supervisor.paused_until
    request.record_outcome(changed=until != before)
    return Result(until, meta=Changed(changed=until != before))


@Route(CHECK_SERVICE, RouteAccess.KNOWN_HEAD, read_only=True)
async def check_service(
    request: RequestContext, supervisor: Supervisor, health_checker: HealthChecker
) -> Result[CheckAttempt]:
    """Run the health check of a service now, even during a pause. The result does not change its state."""
    name = await supervisor.table.find_unit(request.path_param("name"))
    attempt = await health_checker.try_now(supervisor.unit(name) or Unit(name))
    return Result(CheckAttempt(attempt is not None, attempt.error if attempt else None))


@Route(
    READ_JOURNAL,
    RouteAccess.KNOWN_HEAD,
    flags=("follow", "agent", *_AGENT_FLAGS),
    parameters=("services", "lines", "since", *_AGENT_PARAMETERS),
    media_types=(EVENT_STREAM_TYPE,),
    is_polled=True,  # Otherwise each reading would add lines to the journals that it reads.
)
async def read_journal(request: RequestContext, supervisor: Supervisor, journals: JournalStreams) -> Result:
    """Read the journal of services, or of the `agent`, as Server-Sent Events. Secrets are masked.

    An address does not authenticate.
    """
    if request.caller.authenticated_by == "address":  # Every user of the other head has its address.
        raise Forbidden(
            "the journal needs the certificate of a head. Use the option --head of `services logs`",
            code="not-a-known-head",
        )
    names = split_list(request.query_param("services"))
    since = request.query_param("since", "")
    lines = request.query_param("lines", "all" if since else DEFAULT_LINES)
    follow = request.flag("follow")
    if not is_line_count(lines):
        raise InvalidValue("?lines must be a number, or all")
    if request.flag("agent"):
        wanted = _read_filter(request, await _find_logged_units(supervisor, names))
        options = {name: request.query_param(name) for name in ("priority", "cursor")}
        return await request.stream(await journals.open_agent(wanted, lines, since, follow=follow, **options))
    if given := [name for name in (*_AGENT_FLAGS, *_AGENT_PARAMETERS) if name in request.http.query]:
        raise InvalidValue(f"?{given[0]} needs ?agent=1")
    units = await supervisor.table.find_units(names)
    return await request.stream(await journals.open(units, lines, since, follow=follow))


async def _find_logged_units(supervisor: Supervisor, names: list[str]) -> list[str]:
    """The agent has lines about units that it no longer supervises, and must send them while systemd hangs."""
    with suppress(InvalidValue, Unavailable):
        return await supervisor.table.find_units(names) if names else []
    return list(map(full_name, names))


def _read_filter(request: RequestContext, units: list[str]) -> LineFilter:
    if unprintable := [
        name for name in ("services", *_AGENT_PARAMETERS) if not request.query_param(name).isprintable()
    ]:
        raise InvalidValue(f"?{unprintable[0]} has a control character")
    return LineFilter(
        units=units,
        request=request.http.query.get("request"),
        peer=request.http.query.get("peer"),
        head_uid=request.http.query.get("head_uid"),
        audit=request.flag("audit"),
        engine=request.flag("engine"),
    )


def raise_for_failures(results: list[ServiceResult]) -> None:
    """Raise TimedOut or DependencyFailed, with all results, unless every action succeeded."""
    failed = [
        (service.name, done.action, done.result)
        for service in results
        for done in service.actions
        if done.result.is_failure
    ]
    if not failed:
        return
    first = join_some([f"{action} {name}: {result}" for name, action, result in failed], 1)
    reason = f"cannot {first}. `data` has each result"
    if all(result is ActionStatus.TIMEOUT for _, _, result in failed):
        raise TimedOut(reason, data=results)
    raise DependencyFailed(reason, data=results)


def routes(supervisor: Supervisor, health_checker: HealthChecker, journals: JournalStreams) -> list[Route]:
    """Return the routes of the services."""
    return [
        list_services.bind(supervisor),
        follow_services.bind(supervisor),
        act_on_services.bind(supervisor),
        show_service.bind(supervisor),
        pause_restarts.bind(supervisor),
        resume_restarts.bind(supervisor),
        check_service.bind(supervisor, health_checker),
        read_journal.bind(supervisor, journals),
    ]
