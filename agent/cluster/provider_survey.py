"""Asks the heads which boot sets and services they provide to the nodes."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import msgspec

from agent.base.clock import Clock
from agent.base.errors import AgentError, Unavailable
from agent.boot.survey import SetSurvey
from agent.boot.wire import SetHeads
from agent.cluster.last_provider import HeadServices, Obstacle, find_last_boot_set, find_last_service
from agent.heads.service import HeadService
from agent.peers.head_status import HeadState
from agent.peers.messages import PeerClient
from agent.services.supervisor import Supervisor
from agent.services.wire import LIST_SERVICES, Service

TIMEOUT = 3.0
"""Seconds for another head to list its services."""

FindObstacle = Callable[[str], Awaitable[Obstacle | None]]
"""Takes the uid of a head."""


class ProviderSurvey:
    """Collects the facts for `last_provider`."""

    def __init__(
        self, heads: HeadService, sets: SetSurvey, supervisor: Supervisor, peers: PeerClient, clock: Clock
    ) -> None:
        self._heads = heads
        self._sets = sets
        self._supervisor = supervisor
        self._peers = peers
        self._clock = clock

    async def find_obstacle(self, uid: str) -> Obstacle | None:
        """Return what the nodes would lose with the head `uid` now. Raises Unavailable without the members."""
        # A head without a version has no agent.
        serving = [other for other, head in self._heads.members.heads.items() if head.version and not head.witness]
        if uid not in serving or len(serving) == 1:
            return None
        substitute = min(other for other in serving if other != uid)
        sets, tables = await asyncio.gather(
            self._list_sets_at_risk(substitute), asyncio.gather(*map(self._list_services, serving))
        )
        return find_last_boot_set(uid, sets) or find_last_service(uid, dict(zip(serving, tables, strict=True)))

    async def _list_sets_at_risk(self, substitute: str) -> list[SetHeads]:
        """No set is at risk if the head `substitute` serves all."""
        try:
            return await self._sets.survey_unless_served(substitute)
        except Unavailable:  # The check of the quorum reports a database that cannot be read.
            return []

    async def _list_services(self, uid: str) -> HeadServices:
        """Return no services for a head that is down, or does not list them."""
        try:
            if uid == self._heads.self_uid:
                await self._supervisor.table.wait_until_current()
                services = msgspec.json.decode(self._supervisor.table_json, type=list[Service])
                return HeadServices(services, self._clock.now())
            if uid not in self._heads.observed_view().heads_in_state(HeadState.DOWN):
                response = await self._peers.request(uid, LIST_SERVICES.method, LIST_SERVICES.path, timeout=TIMEOUT)
                return HeadServices(LIST_SERVICES.decode(response.data), response.date or self._clock.now())
        except (AgentError, msgspec.ValidationError):
            pass
        return HeadServices((), self._clock.now())
