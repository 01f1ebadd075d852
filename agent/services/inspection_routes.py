"""A closer look at services, on request: their journal, and an attempt of a health check."""

from __future__ import annotations

from agent.base.errors import Forbidden, InvalidValue
from agent.base.forms import split_list
from agent.log.journal_query import DEFAULT_LINES, is_line_count
from agent.services.health.checker import HealthChecker
from agent.services.journal.reader import JournalStreams
from agent.services.supervisor import Supervisor
from agent.services.wire import CHECK_SERVICE, READ_JOURNAL, CheckAttempt
from agent.systemd.units import Unit
from agent.web.event_streams import EVENT_STREAM_TYPE
from agent.web.request_context import RequestContext, Result
from agent.web.router import Route, RouteAccess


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
    flags=("follow",),
    parameters=("services", "lines", "since"),
    media_types=(EVENT_STREAM_TYPE,),
)
async def read_journal(request: RequestContext, supervisor: Supervisor, journals: JournalStreams) -> Result:
    """Read the journal of services as Server-Sent Events. Secrets are masked. An address does not authenticate."""
    if request.caller.authenticated_by == "address":  # Every user of the other head has its address.
        raise Forbidden(
            "the journal needs the certificate of a head. Use the option --head of `services logs`",
            code="not-a-known-head",
        )
    names = split_list(request.query_param("services"))
    since = request.query_param("since", "")
    lines = request.query_param("lines", "all" if since else DEFAULT_LINES)
    if not is_line_count(lines):
        raise InvalidValue("?lines must be a number, or all")
    units = await supervisor.table.find_units(names)
    return await request.stream(await journals.open(units, lines, since, follow=request.flag("follow")))


def routes(supervisor: Supervisor, health_checker: HealthChecker, journals: JournalStreams) -> list[Route]:
    """Return the routes for a closer look."""
    return [check_service.bind(supervisor, health_checker), read_journal.bind(supervisor, journals)]
