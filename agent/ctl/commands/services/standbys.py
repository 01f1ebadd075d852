"""A restart on all heads skips a standby: a stopped service that is not meant to run on a head now.

cw-headctl decides that, so it also holds for a head whose agent is older.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from msgspec import Struct, structs, to_builtins

from agent.base.text.advice import Message
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.services.selection import HeadServices, find_services
from agent.services.actions.patterns import DISABLED_STATES
from agent.services.wire import (
    CHANGE_SERVICES,
    ActionResult,
    ActionStatus,
    Service,
    ServiceAction,
    ServiceResult,
    ServicesRequest,
)


class HeadAnswer(Struct, frozen=True):
    """The result of a restart on one head."""

    services: HeadServices
    """The services just before the restart."""
    raw_results: list[dict[str, Any]]
    """The data of POST /head/services, with an entry for each standby."""


def restart_except_standbys(
    agent: AgentEndpoint, names: Sequence[str], planned: HeadServices, doing: str, *, is_in_maintenance: bool = False
) -> HeadAnswer:
    """Restart services on one head, except those that are standbys now or in the confirmed plan. Raises CliError."""
    # A failover may have happened since the plan.
    now = find_services(agent, names, is_in_maintenance=is_in_maintenance)
    standbys = [name for name in now.before if name in now.standbys or name in planned.standbys]
    services = structs.replace(now, standbys=standbys)
    results = []
    if requested := [*services.names_to_restart, *services.unknown]:
        body = ServicesRequest("restart", requested)
        results = request(agent, CHANGE_SERVICES, body, doing=doing, partial=(502, 504)).raw_data
    results = [result for result in results if result["name"] not in standbys]  # A pattern has left them out.
    for name in standbys:
        service = now.before[name]
        reason = (
            f"it is {describe_standby(service)}" if name in now.standbys else "it was stopped, so the plan skips it"
        )
        results.append(to_builtins(_to_skipped_result(service, reason)))
    return HeadAnswer(services, results)


def describe_standby(service: Service) -> str:
    """Say why a service is a standby, as words that follow `is`."""
    if service.enabled.startswith("masked"):
        return "masked"
    if service.enabled in DISABLED_STATES:
        return f"{'failed' if service.state == 'failed' else 'stopped'} and disabled"
    return "stopped and static" if service.enabled == "static" else "stopped for the maintenance of its head"


def _to_skipped_result(service: Service, reason: str) -> ServiceResult:
    return ServiceResult(
        service.name,
        service.status,
        [ActionResult(ServiceAction.RESTART, ActionStatus.SKIPPED, reason, 0.0)],
        left_out=True,
        state=service.state,
        reason=service.reason,
        command=service.command,
        reason_steps=service.reason_steps,
        command_steps=service.command_steps,
    )


def find_unrestarted(heads: Iterable[tuple[HeadServices, Sequence[ServiceResult]]]) -> list[str]:
    """Return the names and patterns that mean a standby on some head, and for which no head has restarted anything."""
    skipped = []
    restarted = set()
    for services, results in heads:
        done = {service.name for service in results if service.actions[0].result is ActionStatus.DONE}
        for name, matches in services.matches.items():
            if not done.isdisjoint(matches):
                restarted.add(name)
            elif any(match in services.standbys for match in matches):
                skipped.append(name)
    return [name for name in dict.fromkeys(skipped) if name not in restarted]


def describe_unrestarted(names: Sequence[str]) -> Iterator[Message]:
    """Render the result of `find_unrestarted`."""
    for name in names:
        yield Message(t"No head has restarted {name}. To start a stopped service, name it without --all-heads.")
