"""The names of services on the command line. The agent knows what they mean.

This module decodes no answers: `doctor` and `logs` import it, and must work without libraries.
"""

from __future__ import annotations

from argparse import Action, ArgumentParser, Namespace
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from agent.base.advice import Command, Message, ctl, operands
from agent.base.forms import split_list
from agent.base.service_names import describe_unknown, find_units, full_name, is_pattern, short_name, unique_names
from agent.ctl.agent_client import AgentEndpoint, request
from agent.ctl.result import CliError, ExitStatus
from agent.services.wire import LIST_SERVICES, SHOW_SERVICE

SERVICE_HELP = "a name as `cw-headctl services` lists it, an alias, or a pattern such as 'clusterware-*'"
_LOOKUP_TIMEOUT = 10.0
"""Seconds. The journal is also needed while the agent hangs."""


class UnknownServiceError(CliError):
    """A name or a pattern means no service of the head."""


class ServiceNames(Action):
    """Takes names that are separated by commas, too. A repeated name counts once."""

    def __call__(  # type: ignore[explicit-override]
        self, parser: ArgumentParser, namespace: Namespace, values: Any, option_string: str | None = None
    ) -> None:
        names = [name for value in values for name in split_list(value)]
        setattr(namespace, self.dest, unique_names(names or values))


def logs_command(names: Sequence[str]) -> Command:
    """The command that shows the journal of services."""
    return ctl("services", "logs", *operands(*names))


def get_services(agent: AgentEndpoint, names: Sequence[str], verb: str) -> list[dict[str, Any]]:
    """The data of GET /head/service/NAME for each service that the names mean. Raises CliError: "cannot VERB ..."."""
    found: dict[str, dict[str, Any]] = {}
    for name in names:
        doing = f"{verb} {name}"
        for one in _match_services(agent, name, doing) if is_pattern(name) or not name else [name]:
            try:
                details = request(agent, SHOW_SERVICE.at(one), doing=doing).raw_data
            except CliError as err:
                if err.code != "not-found":
                    raise
                raise UnknownServiceError(err.message, err.exit_status, err.http_status, err.code) from None
            found.setdefault(details["service"]["unit"], details)
    return list(found.values())


def _match_services(agent: AgentEndpoint, pattern: str, doing: str) -> list[str]:
    names = {row["unit"]: row["unit"] for row in request(agent, LIST_SERVICES, doing=doing).raw_data}
    if units := find_units(pattern, names):
        return [short_name(unit) for unit in units]
    raise UnknownServiceError(Message("cannot {}: {}", doing, describe_unknown(pattern, names)), code="not-found")


def find_logged_units(agent: AgentEndpoint, names: Sequence[str], has_lines: Callable[[str], bool]) -> list[str]:
    """The units that names mean in a log. Raises CliError.

    A unit that is gone has lines too, and the agent may not answer. Then a name counts as it is, if it `has_lines`.
    """
    agent, units = replace(agent, timeout=agent.timeout or _LOOKUP_TIMEOUT), []
    for name in names:
        try:
            units += [details["service"]["unit"] for details in get_services(agent, [name], "show the lines of")]
        except CliError as err:
            if unit := next(filter(has_lines, (full_name(name), name) if name else ()), None):
                units.append(unit)
            elif isinstance(err, UnknownServiceError):
                raise CliError(err.message, ExitStatus.USAGE, code=err.code) from None
            else:
                raise
    return list(dict.fromkeys(units))
