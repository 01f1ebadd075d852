"""What the names of a restart mean on one head, for the plan of a restart on all heads."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct

from agent.base.host.names import ETCD_UNIT
from agent.base.text.advice import Message
from agent.base.text.remote_advice import direct_to_head
from agent.base.text.service_names import is_pattern, short_name
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.service_lookup import UnknownServiceError, get_services
from agent.ctl.display.errors import CliError
from agent.services.actions.patterns import OWN_UNITS, is_stopped
from agent.services.wire import Service


class HeadServices(Struct, frozen=True):
    """What the names on the command line mean on one head."""

    names: list[str] = []
    """The names and patterns that mean a service of this head."""
    unknown: Mapping[str, Message] = {}
    """The other names, each with its error."""
    before: Mapping[str, Service] = {}
    """The services before the restart, by name."""
    named: Mapping[str, Service] = {}
    """The service of each name that is no pattern."""

    @property
    def is_serving(self) -> bool:
        """Whether one of the services worked before the restart."""
        return any(service.status == "up" and service.state != "unhealthy" for service in self.before.values())

    @property
    def includes_etcd(self) -> bool:
        """Whether the head's etcd is restarted. A pattern leaves that out."""
        return any(service.unit == ETCD_UNIT for service in self.named.values())

    @property
    def selected(self) -> list[str]:
        """The services that the agent will restart, if their states stay as they are."""
        named = {service.name for service in self.named.values()}
        return [name for name, service in self.before.items() if name in named or not _is_left_out(service)]

    @property
    def standbys(self) -> list[str]:
        """The services that the restart will start, although they are stopped and not enabled."""
        return [name for name in self.selected if _is_standby(self.before[name])]

    @property
    def as_patterns(self) -> list[str]:
        """The names in a form that means the same services, and skips the stopped ones."""
        words = []
        for name in (*self.names, *self.unknown):
            service = self.named.get(name)
            if is_pattern(name) or (service and service.unit in OWN_UNITS):
                words.append(name)
            else:
                primary = service.name if service else short_name(name)  # A pattern matches no alias.
                words.append(f"{primary[:-1]}[{primary[-1:]}]")
        return words


def _is_left_out(service: Service) -> bool:
    stop_requested = service.state in ("stopped", "idle", "skipped")
    return service.unit in OWN_UNITS or is_stopped(service.active_state, service.type, stop_requested=stop_requested)


def _is_standby(service: Service) -> bool:
    is_enabled = service.should_run or service.enabled in ("enabled", "enabled-runtime")
    return service.state == "stopped" and not is_enabled and service.unit not in OWN_UNITS


def find_services(agent: AgentEndpoint, names: Sequence[str]) -> HeadServices:
    """Look the names up on one head. Raises CliError if the state of a service is not known."""
    unknown = {}
    before = {}
    named = {}
    for name in names:
        try:
            found = get_services(agent, [name], "restart")
        except UnknownServiceError as err:
            unknown[name] = direct_to_head(err.message, agent.head)
            continue
        for details in found:
            service = details.decode().service
            before[service.name] = service
            if not is_pattern(name):
                named[name] = service
    for service in before.values():
        if service.state == "unknown":
            raise CliError(Message("{}: {}", service.name, service.explanation))
    return HeadServices([name for name in names if name not in unknown], unknown, before, named)
