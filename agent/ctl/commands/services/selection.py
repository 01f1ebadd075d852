"""What the names of a restart mean on one head, for the plan of a restart on all heads."""

from collections.abc import Mapping, Sequence

from msgspec import Struct

from agent.base.host.names import ETCD_UNIT
from agent.base.text.advice import Message
from agent.base.text.remote_advice import direct_to_head
from agent.base.text.service_names import is_pattern
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.service_lookup import UnknownServiceError, get_services
from agent.ctl.display.errors import CliError
from agent.services.actions.patterns import DISABLED_STATES, OWN_UNITS, is_stopped
from agent.services.wire import Service, ServiceDetails


class HeadServices(Struct, frozen=True):
    """What the names on the command line mean on one head."""

    matches: Mapping[str, Sequence[str]] = {}
    """The names and patterns that mean a service of this head, each with these services."""
    unknown: Mapping[str, Message] = {}
    """The other names, each with its error."""
    before: Mapping[str, Service] = {}
    """The services before the restart, by name."""
    named: Mapping[str, Service] = {}
    """The service of each name that is no pattern."""
    standbys: Sequence[str] = ()
    """The services that a restart on all heads skips, because they are not meant to run on this head now."""

    @property
    def names(self) -> list[str]:
        """The names and patterns that mean a service of this head."""
        return list(self.matches)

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
        """The services that will be restarted, if their states stay as they are."""
        named = {service.name for service in self.named.values()}
        wanted = [name for name, service in self.before.items() if name in named or not _is_left_out(service)]
        return [name for name in wanted if name not in self.standbys]

    @property
    def stopped_static(self) -> list[str]:
        """The services that the restart will start, although no boot may start them on this head."""
        static = (self.before[name] for name in self.selected if self.before[name].enabled == "static")
        return [service.name for service in static if service.state == "stopped" and service.unit not in OWN_UNITS]

    @property
    def names_to_restart(self) -> list[str]:
        """The names and patterns for a request that restarts no standby."""
        words = []
        for name, matches in self.matches.items():
            standbys = [self.before[match] for match in matches if match in self.standbys]
            agent_skips_all = is_pattern(name) and all(map(_is_left_out, standbys))
            if not standbys or agent_skips_all:
                words.append(name)
            else:
                words += [match for match in matches if match in self.selected]
        return words


def _is_stopped(service: Service) -> bool:
    stop_requested = service.state in ("stopped", "idle", "skipped")
    return is_stopped(service.active_state, service.type, stop_requested=stop_requested)


def _is_left_out(service: Service) -> bool:
    return service.unit in OWN_UNITS or _is_stopped(service)


def _is_standby(details: ServiceDetails) -> bool:
    """Return whether a service does not run, and neither a boot nor a socket, timer or path is meant to start it."""
    service = details.service
    is_daemon = service.type not in ("", "oneshot")  # An agent of 0.18.0 may not know the type.
    is_unwanted = service.enabled == "static" and is_daemon and not details.wanted
    if not (service.enabled in DISABLED_STATES or (is_unwanted and _is_stopped(service))) or service.unit in OWN_UNITS:
        return False
    has_failed_trigger = service.state == "failed" and service.active_state == "inactive"
    has_crashed_in_use = (
        service.active_state == "failed" and details.wanted and not service.enabled.startswith("masked")
    )
    if details.triggers or has_failed_trigger or has_crashed_in_use:
        return False
    return service.active_state in ("inactive", "failed", "deactivating") and not service.starting


def find_services(agent: AgentEndpoint, names: Sequence[str], *, is_in_maintenance: bool = False) -> HeadServices:
    """Look the names up on one head. Raises CliError if the state of a service is not known."""
    matches = {}
    unknown = {}
    before = {}
    named = {}
    standbys = []
    for name in names:
        try:
            found = [details.decode() for details in get_services(agent, [name], "restart")]
        except UnknownServiceError as err:
            unknown[name] = direct_to_head(err.message, agent.head)
            continue
        matches[name] = [details.service.name for details in found]
        for details in found:
            service = details.service
            is_skipped = _is_standby(details) or (is_in_maintenance and _is_stopped(service))
            if is_skipped and service.name not in standbys:
                standbys.append(service.name)
            before[service.name] = service
            if not is_pattern(name):
                named[name] = service
    for service in before.values():
        if service.state == "unknown":
            raise CliError(Message(t"{service.name}: {service.explanation}"))
    return HeadServices(matches, unknown, before, named, standbys)
