"""Asks the agent which services a name, an alias or a pattern means."""

from collections.abc import Callable, Sequence
from dataclasses import replace

from agent.base.text.advice import Message
from agent.base.text.service_names import describe_unknown, find_units, full_name, is_pattern, short_name
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.service_decoding import ReceivedDetails, ReceivedRow
from agent.ctl.display.errors import CliError, ExitStatus
from agent.services.wire import LIST_SERVICES, SHOW_SERVICE

_LOOKUP_TIMEOUT = 10.0
"""Seconds. The journal is also needed while the agent hangs."""


class UnknownServiceError(CliError):
    """A name or a pattern means no service of the head."""


def list_rows(agent: AgentEndpoint, doing: str = "list the services") -> list[ReceivedRow]:
    """Return a row for each service of the head. Raises CliError."""
    return [ReceivedRow(raw) for raw in request(agent, LIST_SERVICES, doing=doing).raw_data]


def get_services(agent: AgentEndpoint, names: Sequence[str], verb: str) -> list[ReceivedDetails]:
    """Return the details of each service that the names mean. Raises CliError: "cannot VERB ..."."""
    found: dict[str, ReceivedDetails] = {}
    for name in names:
        doing = f"{verb} {name}"
        for service in _match_services(agent, name, doing):
            try:
                details = ReceivedDetails(request(agent, SHOW_SERVICE.at(service), doing=doing).raw_data)
            except CliError as err:
                if err.code != "not-found":
                    raise
                raise UnknownServiceError(err.message, err.exit_status, err.http_status, err.code) from None
            found.setdefault(details.row.unit, details)
    return list(found.values())


def _match_services(agent: AgentEndpoint, pattern: str, doing: str) -> list[str]:
    if pattern and not is_pattern(pattern):
        return [pattern]
    names = {row.unit: row.unit for row in list_rows(agent, doing)}
    if units := find_units(pattern, names):
        return [short_name(unit) for unit in units]
    raise UnknownServiceError(Message(t"cannot {doing}: {describe_unknown(pattern, names)}"), code="not-found")


def find_logged_units(agent: AgentEndpoint, names: Sequence[str], has_lines: Callable[[str], bool]) -> list[str]:
    """The units that names mean in a log. Raises CliError.

    A unit that is gone has lines too, and the agent may not answer. Then a name counts as it is, if it `has_lines`.
    """
    agent = replace(agent, timeout=agent.timeout or _LOOKUP_TIMEOUT)
    units = []
    for name in names:
        try:
            units += [details.row.unit for details in get_services(agent, [name], "show the lines of")]
        except CliError as err:
            if name and (unit := next(filter(has_lines, (full_name(name), name)), None)):
                units.append(unit)
            elif isinstance(err, UnknownServiceError):
                raise CliError(err.message, ExitStatus.USAGE, code=err.code) from None
            else:
                raise
    return list(dict.fromkeys(units))
