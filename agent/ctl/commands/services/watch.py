"""cw-headctl services watch: the changes of services, as a stream of Server-Sent Events."""

import time
from contextlib import suppress
from typing import Any

from agent.base.text.advice import Message
from agent.base.text.service_names import short_name
from agent.ctl.client.event_stream import read_events
from agent.ctl.client.service_decoding import ReceivedRow
from agent.ctl.client.service_lookup import UnknownServiceError, get_services
from agent.ctl.commands.services import views
from agent.ctl.commands.services.results import ServiceEvent
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.output import print_error
from agent.ctl.display.result import Result
from agent.services.wire import FOLLOW_SERVICES

_RECONNECT_DELAY = 1.0


def watch_services(arguments: Arguments) -> None:
    """Print the services, then each change, until Ctrl-C. Raises CliError if the first connection fails."""
    with suppress(KeyboardInterrupt):
        _ServiceWatch(arguments).follow()


class _ServiceWatch:
    """One run of the command, over any number of connections."""

    def __init__(self, arguments: Arguments) -> None:
        self._agent = arguments.agent
        self._display = arguments.display
        self._requested = [short_name(name) for name in arguments.service]
        self._selected: set[str] = set()
        """The services that the requested names mean. Empty for all services."""

    def follow(self) -> None:
        """Show the events, and connect again whenever the connection breaks."""
        has_started = False
        is_connected = False
        while True:
            try:
                for event, data in read_events(self._agent, FOLLOW_SERVICES, "watch the services"):
                    if has_started and not is_connected:
                        print_error("connected again")
                    has_started = True
                    is_connected = True
                    self._show_event(event, data)
            except CliError as err:
                if not has_started or err.exit_status in (ExitStatus.USAGE, ExitStatus.DENIED):
                    raise
                if is_connected:
                    print_error(Message(t"{err}. Connecting again"))
                is_connected = False
            time.sleep(_RECONNECT_DELAY)

    def _show_event(self, event: str, data: Any) -> None:
        if event == "table":
            self._show_table([ReceivedRow(raw) for raw in data])
        elif event == "lost":
            self._show_loss(data["reason"])
        else:
            self._show_change(event, ReceivedRow(data))

    def _show_table(self, rows: list[ReceivedRow]) -> None:
        listed = {row.name for row in rows}
        # The names are resolved only once: an upgrade can remove a unit file for a moment.
        if not self._selected:
            self._selected = self._resolve_names(listed)
        for name in sorted(self._selected - listed):
            self._show_change("removed", ReceivedRow({"name": name, "unit": f"{name}.service"}))
        if shown := [row for row in rows if self._is_selected(row)]:
            self._emit("table", shown, services=[row.raw for row in shown])

    def _show_change(self, event: str, row: ReceivedRow) -> None:
        if self._is_selected(row):
            self._emit(event, [row], service=row.raw)

    def _show_loss(self, reason: str) -> None:
        if self._display.as_json:
            self._emit("lost", [], reason=reason)
        else:
            print_error("the agent has lost its connection to systemd", reason)

    def _resolve_names(self, listed: set[str]) -> set[str]:
        """Return the services that the requested names, aliases and patterns mean. Raises CliError."""
        try:
            found = get_services(self._agent, [name for name in self._requested if name not in listed], "watch")
        except UnknownServiceError as err:
            raise CliError(err.message, ExitStatus.USAGE, code=err.code) from None
        return listed.intersection(self._requested) | {details.decode().service.name for details in found}

    def _is_selected(self, row: ReceivedRow) -> bool:
        return not self._selected or row.name in self._selected

    def _emit(self, event: str, rows: list[ReceivedRow], **json_fields: object) -> None:
        now = time.time()
        line = {"time": views.format_utc(now), "event": event, **json_fields}
        self._display.emit(Result(ServiceEvent(now, rows), views.event_for_pipe, views.event_for_terminal, json=line))
