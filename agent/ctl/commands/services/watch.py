"""cw-headctl services watch: the changes of services, as a stream of Server-Sent Events."""

from __future__ import annotations

import json
import time
from argparse import Namespace
from typing import Any

from agent.base.advice import Message
from agent.base.service_names import short_name
from agent.ctl.client.event_stream import read_events
from agent.ctl.client.service_decoding import to_details, to_service
from agent.ctl.client.service_lookup import UnknownServiceError, get_services
from agent.ctl.display.blocks import Variant
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.output import print_error
from agent.ctl.display.result import notice
from agent.services.wire import FOLLOW_SERVICES

_ACTION = "watch the services"


def print_events(arguments: Namespace) -> None:
    """Print the services, then each change, until Ctrl-C. Connect again if the connection breaks.

    Raises CliError if the first connection fails.
    """
    has_started = is_connected = False
    names: set[str] = set()
    try:
        while True:
            try:
                for event, data in read_events(arguments.agent, FOLLOW_SERVICES, _ACTION):
                    if has_started and not is_connected:
                        print_error("connected again")
                    has_started = is_connected = True
                    if event == "table":
                        listed = {service["name"] for service in data}
                        names = names or _find_names(arguments, listed)
                        for name in sorted(names - listed):  # An upgrade can remove a unit file for a moment.
                            _print_event(arguments, names, "removed", {"name": name, "unit": f"{name}.service"})
                    _print_event(arguments, names, event, data)
            except CliError as err:
                if not has_started or err.exit_status in (ExitStatus.USAGE, ExitStatus.DENIED):
                    raise
                if is_connected:
                    print_error(Message("{}. Connecting again", err))
                is_connected = False
            time.sleep(1)
    except KeyboardInterrupt:
        return


def _find_names(arguments: Namespace, listed: set[str]) -> set[str]:
    """Return the names of the services that the arguments mean. Raises CliError."""
    names = [short_name(name) for name in arguments.service]
    try:
        found = get_services(arguments.agent, [name for name in names if name not in listed], "watch")
    except UnknownServiceError as err:
        raise CliError(err.message, ExitStatus.USAGE, code=err.code) from None
    return listed.intersection(names) | {to_details(details).service.name for details in found}


def _print_event(arguments: Namespace, names: set[str], event: str, data: Any) -> None:
    """Print an event if it is about one of the named services, or if there are no names."""
    if event == "lost":
        if arguments.json:
            _print_json(event, reason=data["reason"])
        else:
            print_error("the agent has lost its connection to systemd", data["reason"])
        return
    services = [service for service in (data if event == "table" else [data]) if not names or service["name"] in names]
    if not services:
        return
    if arguments.json and event == "table":
        _print_json(event, services=services)
    elif arguments.json:
        _print_json(event, service=data)
    else:
        arguments.display.emit(notice(*map(_format_event, services)))


def _format_event(service: dict[str, Any]) -> Variant:
    """A pipe gets the words of systemd, and a terminal the state with its reason."""
    name, status, systemd, result, state = service["name"], "gone", "-", "", Message("gone")
    if "active_state" in service:
        row = to_service(service)
        status, systemd, result = row.status, f"{row.active_state} ({row.sub_state})", row.result
        state = Message.of(row.state) if row.state == "ready" else Message("{}: {}", row.state, row.explanation)
    line = f"{_now()}  {name:<28} {status:<5} {systemd:<24} {result}"
    return Variant(line.rstrip(), Message.of(f"{time.strftime('%H:%M:%S')}  {name:<28} ", state))


def _print_json(event: str, **fields: Any) -> None:
    print(json.dumps({"time": _now(), "event": event, **fields}), flush=True)


def _now() -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
