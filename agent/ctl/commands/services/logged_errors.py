"""Asks for the errors that services have logged since an action that systemd calls successful."""

from collections.abc import Collection
from contextlib import suppress

from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.service_decoding import to_details
from agent.ctl.display.errors import CliError
from agent.ctl.display.output import eprint
from agent.services.wire import SHOW_SERVICE, ServiceResult

LoggedErrors = dict[str, tuple[str, ...]]
"""The lines by the name of a service."""


def request_errors(agent: AgentEndpoint, service: ServiceResult, ended: Collection[str] = ()) -> LoggedErrors:
    """Return the errors of a service and of those that its action has affected. It raises no CliError."""
    step = service.actions[-1]
    if step.began is None:  # The action was not tried.
        return {}
    found = {}
    for name in (service.name, *step.affected):
        if name in ended:
            continue
        errors = None
        with suppress(CliError):
            reply = request(agent, SHOW_SERVICE.at(name).query(errors_since=step.began), doing="read its errors")
            errors = to_details(reply.raw_data).errors
        if errors:
            found[name] = errors
        elif errors is None and step.action == "reload":  # After a start, the running process is some evidence.
            eprint(f"Warning: it is not known whether {name} has logged errors: its journal could not be read")
    return found
