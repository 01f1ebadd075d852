"""cw-headctl services watch: the changes of services, as a stream of Server-Sent Events."""

from __future__ import annotations

import http.client
import json
import time
from argparse import Namespace
from collections.abc import Iterator
from typing import Any

from agent.ctl.agent_client import AgentEndpoint, connection_error, parse_envelope, send_request
from agent.ctl.output import eprint, sanitize
from agent.ctl.result import CliError, ExitStatus

_ACTION = "watch the services"
_READ_TIMEOUT = 45.0
"""Seconds without data after which the connection counts as broken. The agent sends a comment every 15 s."""


def print_events(arguments: Namespace) -> None:
    """Print the services, then each change, until Ctrl-C. Connect again if the connection breaks.

    Raises CliError if the first connection fails.
    """
    has_started = is_connected = has_table = False
    names = {name.removesuffix(".service") for name in arguments.service}
    try:
        while True:
            try:
                for event, data in _read_events(arguments.agent):
                    if has_started and not is_connected:
                        eprint("cw-headctl: connected again")
                    has_started = is_connected = True
                    if event == "table":
                        missing = sorted(names - {service["name"] for service in data})
                        if missing and not has_table:
                            reason = f"this head has no service {missing[0]}. To list the services: cw-headctl services"
                            raise CliError(f"cannot {_ACTION}: {reason}", ExitStatus.USAGE)
                        for name in missing:  # An upgrade can remove a unit file for a moment.
                            _print_event(arguments, names, "removed", {"name": name, "unit": f"{name}.service"})
                        has_table = True
                    _print_event(arguments, names, event, data)
            except CliError as err:
                if not has_started or err.exit_status in (ExitStatus.USAGE, ExitStatus.DENIED):
                    raise
                if is_connected:
                    eprint(f"cw-headctl: {err}. Connecting again")
                is_connected = False
            time.sleep(1)
    except KeyboardInterrupt:
        return


def _read_events(agent: AgentEndpoint) -> Iterator[tuple[str, Any]]:
    """Yield the events of one connection, each with its data. Raises CliError when it ends."""
    connection = http.client.HTTPConnection("localhost")
    try:
        response = send_request(connection, agent, "GET", "/head/services/events", timeout=_READ_TIMEOUT)
        if response.status != 200:
            parse_envelope(response.status, response.read(), agent, _ACTION)
        name = ""
        while line := response.readline():
            field, _, value = line.decode().rstrip("\n").partition(": ")
            if field == "event":
                name = value
            elif field == "data" and name == "end":
                raise CliError(f"cannot {_ACTION}: {json.loads(value)['reason']}")
            elif field == "data":
                yield name, json.loads(value)
        raise http.client.RemoteDisconnected("the agent closed the connection")
    except (OSError, http.client.HTTPException) as err:
        raise connection_error(err, agent, _ACTION, _READ_TIMEOUT) from None
    finally:
        connection.close()


def _print_event(arguments: Namespace, names: set[str], event: str, data: Any) -> None:
    """Print an event if it is about one of the named services, or if there are no names."""
    if event == "lost":
        if arguments.json:
            _print_json(event, reason=data["reason"])
        else:
            eprint(f"cw-headctl: the agent has lost its connection to systemd: {data['reason']}")
        return
    services = [service for service in (data if event == "table" else [data]) if not names or service["name"] in names]
    if not services:
        return
    if arguments.json and event == "table":
        _print_json(event, services=services)
    elif arguments.json:
        _print_json(event, service=data)
    else:
        for service in services:
            state = f"{service['active_state']} ({service['sub_state']})" if "active_state" in service else "-"
            fields = (service["name"], service.get("status", "gone"), state, service.get("result") or "")
            name, status, state, result = (sanitize(str(field)) for field in fields)
            print(f"{_now()}  {name:<28} {status:<5} {state:<24} {result}".rstrip(), flush=True)


def _print_json(event: str, **fields: Any) -> None:
    print(json.dumps({"time": _now(), "event": event, **fields}), flush=True)


def _now() -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
