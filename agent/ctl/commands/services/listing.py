"""cw-headctl services ls, status and show."""

from agent.ctl.client.api import decode
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.service_decoding import ReceivedDetails
from agent.ctl.client.service_lookup import get_services, list_rows
from agent.ctl.commands.services import views
from agent.ctl.commands.services.logs import request_entries
from agent.ctl.commands.services.results import ServiceStatus
from agent.ctl.commands.shared.journal_entries import JournalEntry
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, degraded_if
from agent.ctl.display.result import Result
from agent.services.wire import Service, ServiceDetails

_JOURNAL_LINES = "10"


def list_services(arguments: Arguments) -> Result[list[Service]]:
    """List the services. Degraded if one does not work that should."""
    rows = list_rows(arguments.agent)
    services = [row.decode() for row in rows]
    return Result(
        services,
        views.list_for_pipe,
        views.list_for_terminal,
        json=[row.raw for row in rows],
        exit_status=degraded_if(any(map(_is_faulty, services))),
    )


def _is_faulty(service: Service) -> bool:
    return service.level == "failed" or (service.should_run and service.status == "down")


def show_status(arguments: Arguments) -> Result[list[ServiceStatus]]:
    """Show each service in some lines, with the end of its journal. Degraded if one is not ready."""
    found = get_services(arguments.agent, arguments.service, "show")
    statuses = [_add_journal(arguments.agent, details.decode()) for details in found]
    are_ready = all(status.details.service.state == "ready" for status in statuses)
    return Result(
        statuses,
        views.service_statuses,
        json=[details.raw for details in found],
        exit_status=degraded_if(not are_ready),
    )


def _add_journal(agent: AgentEndpoint, details: ServiceDetails) -> ServiceStatus:
    try:
        entries = list(request_entries(agent, [details.service.unit], _JOURNAL_LINES))
    except CliError as err:
        return ServiceStatus(details, journal_failure=err.message)
    return ServiceStatus(details, decode(entries, list[JournalEntry]))


def show_properties(arguments: Arguments) -> Result[list[ReceivedDetails]]:
    """Show every field of services, also those of a newer agent."""
    found = get_services(arguments.agent, arguments.service, "show")
    return Result(found, views.service_properties, json=[details.raw for details in found])
