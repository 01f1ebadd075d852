"""Decides whether nodes would lose a boot set or a service with a head, which others should provide too. Pure.

What only one head is meant to provide is no obstacle: to wait would not help.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from typing import NamedTuple

from agent.base.host.names import ETCD_COPY_UNIT
from agent.base.text.advice import Message, ctl, head, operands
from agent.boot.wire import SetHeads
from agent.heads.wire import StopObstacle
from agent.services.actions.patterns import OWN_UNITS
from agent.services.state.unit_status import ONE_SHOT
from agent.services.wire import Service, ServiceState

STABLE_UPTIME = timedelta(seconds=30)
"""A `crashing` service works once it has been up for this long. It keeps that state for minutes after its repair."""


class Obstacle(NamedTuple):
    """Why a head must keep running. `reason` may end with a command that shows more."""

    kind: StopObstacle
    reason: Message


class HeadServices(NamedTuple):
    """The services of one head. `now` is the time by that head's clock."""

    services: Sequence[Service]
    now: datetime
    is_shutting_down: bool = False


def find_last_boot_set(uid: str, sets: Iterable[SetHeads], shutting_down: Collection[str] = ()) -> Obstacle | None:
    """Return the first set that is active only on the head `uid`, while another head is behind or `shutting_down`."""
    for boot_set in sets:
        leaving = [other for other in boot_set.in_force if other in shutting_down]
        if [other for other in boot_set.in_force if other not in leaving] != [uid]:
            continue
        if boot_set.behind:
            show = ctl("bootconfigs", "show", *operands(boot_set.name))
            reason = Message(
                t"no other head serves the boot set {boot_set.name}, and {head(min(boot_set.behind))} is behind. "
                t"To see why: {show}"
            )
            return Obstacle(StopObstacle.LAST_BOOT_SET, reason)
        if leaving:
            reason = Message(
                t"{head(leaving[0])} is shutting down, and no other head serves the boot set {boot_set.name}"
            )
            return Obstacle(StopObstacle.LAST_BOOT_SET, reason)
    return None


def find_last_service(uid: str, heads: Mapping[str, HeadServices]) -> Obstacle | None:
    """Return the first service that works only on the head `uid`, while it should run or is starting on another."""
    if uid not in heads:
        return None
    others = {other: table for other, table in heads.items() if other != uid}
    staying = [table for table in others.values() if not table.is_shutting_down]
    only_here = _list_working(heads[uid]).difference(*map(_list_working, staying))
    for other, table in sorted(others.items()):
        for service in table.services:
            if service.unit not in only_here:
                continue
            if table.is_shutting_down and (service.should_run or _works(service, table.now)):
                reason = Message(t"{head(other)} is shutting down, and {service.name} works on no other head")
                return Obstacle(StopObstacle.LAST_SERVICE, reason)
            if service.should_run or service.state is ServiceState.STARTING:
                show = ctl("--head", other, "services", "status", *operands(service.name))
                reason = Message(
                    t"{service.name} works on no other head, and has the state {service.state} on {head(other)}. "
                    t"To see why: {show}"
                )
                return Obstacle(StopObstacle.LAST_SERVICE, reason)
    return None


def _list_working(table: HeadServices) -> set[str]:
    """Return the units that work, without the agent's own."""
    return {service.unit for service in table.services if _works(service, table.now)} - {*OWN_UNITS, ETCD_COPY_UNIT}


def _works(service: Service, now: datetime) -> bool:
    if service.state is ServiceState.IDLE:
        # A daemon behind a socket serves nodes. A job that awaits its timer does not.
        return service.type != ONE_SHOT
    if service.state is ServiceState.CRASHING and service.active_state == "active" and service.since:
        return now - datetime.fromisoformat(service.since) >= STABLE_UPTIME
    return service.state in (ServiceState.READY, ServiceState.UNCHECKED)
