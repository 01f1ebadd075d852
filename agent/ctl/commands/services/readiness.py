"""Waits until services that were restarted are ready, and stay so."""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import dataclass, replace

from agent.base.advice import Message, Text
from agent.base.names import ETCD_UNIT, SERVICE_UNIT
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.service_decoding import to_details
from agent.ctl.display.errors import CliError, ExitStatus
from agent.services.wire import (
    CHECK_SERVICE,
    SHOW_SERVICE,
    Service,
    ServiceDetails,
)
from agent.web.wire import READINESS

_POLL_INTERVAL = 0.5
_ANSWER_TIMEOUT = 15.0


@dataclass(frozen=True)
class NotReady:
    """Why a service is not ready. `is_final`: to wait longer does not help."""

    name: str
    reason: Text
    is_final: bool = False
    journal: tuple[str, ...] = ()
    """The last lines of its program, if that has ended."""


def check_restart(details: ServiceDetails, since: str | None, *, was_up: bool) -> NotReady | None:
    """Compare the state in GET /head/service/NAME with what a restart should lead to, without the health check.

    `since`: when it became active after the restart. `was_up`: it ran before the restart.
    """
    service = details.service
    name, state = service.name, service.state
    if state in ("failed", "crashing"):
        return NotReady(name, f"it ended after its start, with {details.exit or service.result}", is_final=True)
    if state == "no-process":
        return NotReady(name, "its process ended after its start", is_final=True)
    if state in ("idle", "finished"):
        return None
    if state in ("stopped", "skipped"):
        # systemd unloads a unit that has ended and is not enabled. Then the agent cannot tell that it has run.
        is_one_shot = service.type == "oneshot" if service.type else not (was_up or since)
        return None if is_one_shot else NotReady(name, "it ended after its start", is_final=True)
    if state in ("masked", "broken", "not-installed"):
        return NotReady(name, "it ended after its start", is_final=True)
    if service.active_state != "active":
        return NotReady(name, f"it is {service.active_state}")
    if since not in (None, service.since):
        return NotReady(name, "it ended after its start, and was started again", is_final=True)
    return None


def wait_until_ready(
    agent: AgentEndpoint,
    before: Mapping[str, Service | None],
    active_since: dict[str, str | None],
    *,
    limit: float,
    settle: float,
) -> NotReady | None:
    """Wait until the services have been ready for `settle` seconds. Give up if one is not after `limit` seconds.

    `before` has each service as it was before the restart. `active_since` gets the start of each new process: with
    it, a later call notices that a service has ended meanwhile, even if it runs again.
    """
    deadline, ready_at = time.monotonic() + limit, None
    while True:
        asked_at = time.monotonic()
        problems = [found for name, old in before.items() if (found := _examine(agent, name, old, active_since))]
        if not problems:
            if ready_at is None:
                ready_at = asked_at
            if asked_at - ready_at >= settle:
                return None
        elif final := next((problem for problem in problems if problem.is_final), None):
            return final
        elif asked_at >= deadline:
            return NotReady(
                problems[0].name, Message("after {} s, {}", f"{limit:g}", problems[0].reason), is_final=True
            )
        else:
            ready_at = None
        time.sleep(_POLL_INTERVAL)


def _examine(
    agent: AgentEndpoint, name: str, old: Service | None, active_since: dict[str, str | None]
) -> NotReady | None:
    """Look at a service once. Notes in `active_since` when its new process became active."""
    try:
        details = request(agent, SHOW_SERVICE.at(name), doing="look at it", timeout=_ANSWER_TIMEOUT).raw_data
        shown = to_details(details)
        service = shown.service
        if service.unit == SERVICE_UNIT and service.since == (old and old.since):  # It restarts after its answer.
            return NotReady(name, "it has not restarted")
        if problem := check_restart(shown, active_since.get(name), was_up=old is not None and old.status == "up"):
            return replace(problem, journal=shown.journal)
        if service.active_state != "active":
            return None
        active_since[name] = service.since
        if service.unit in (SERVICE_UNIT, ETCD_UNIT):
            request(agent, READINESS, doing="use the agent", timeout=_ANSWER_TIMEOUT)
        if error := _run_health_check(agent, name):
            return NotReady(
                name, Message("it fails its health check: {}", error), is_final=service.state == "unhealthy"
            )
        if service.state != "ready":
            return NotReady(name, service.explanation)
    except CliError as err:
        return NotReady(name, err.reason, is_final=err.exit_status is ExitStatus.DENIED)
    return None


def _run_health_check(agent: AgentEndpoint, name: str) -> str | None:
    """Have the service checked now. Returns the error. Raises CliError."""
    try:
        return request(agent, CHECK_SERVICE.at(name), doing="check it").data.error
    except CliError as err:
        if not err.lacks_route:
            raise
        return None  # An agent of 0.2. A rolling restart takes only one that has no health checks.
