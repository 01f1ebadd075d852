"""Asks the heads which boot sets and services they provide to the nodes, and whether they shut down."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import NamedTuple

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
from agent.services.wire import LIST_SERVICES, Service, ServicesMeta

TIMEOUT = 3.0
"""Seconds for another head to list its services."""


class Providers(NamedTuple):
    """What the other heads have answered, before the shutdown of one head."""

    obstacle: Obstacle | None = None
    """What the nodes would lose with that head."""
    shutting_down: Collection[str] = ()
    """The other heads that are already shutting down."""


SurveyProviders = Callable[[str], Awaitable[Providers]]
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

    async def survey(self, uid: str) -> Providers:
        """Ask the heads before the shutdown of the head `uid`. Raises Unavailable without the members."""
        # A head without a version has no agent.
        heads = {other: head for other, head in self._heads.members.heads.items() if head.version}
        if heads.keys() <= {uid}:
            return Providers()
        serving = [other for other, head in heads.items() if not head.witness]
        substitutes = sorted(other for other in serving if other != uid) if uid in serving else []
        sets, answers = await asyncio.gather(
            self._list_sets_at_risk(substitutes), asyncio.gather(*map(self._list_services, heads))
        )
        tables = dict(zip(heads, answers, strict=True))
        shutting_down = {other for other, table in tables.items() if table.is_shutting_down and other != uid}
        if substitutes and substitutes[0] in shutting_down:
            sets = await self._list_sets_at_risk([other for other in substitutes if other not in shutting_down])
        obstacle = find_last_boot_set(uid, sets, shutting_down)
        return Providers(obstacle or find_last_service(uid, {other: tables[other] for other in serving}), shutting_down)

    async def _list_sets_at_risk(self, substitutes: Sequence[str]) -> list[SetHeads]:
        """No set is at risk if the first of the heads serves all. Without such a head, the sets decide nothing."""
        try:
            return await self._sets.survey_unless_served(substitutes[0]) if substitutes else []
        except Unavailable:  # The check of the quorum reports a database that cannot be read.
            return []

    async def _list_services(self, uid: str) -> HeadServices:
        """Return no services for a head that is down, or does not list them."""
        try:
            if uid == self._heads.self_uid:
                await self._supervisor.table.wait_until_current()
                services = msgspec.json.decode(self._supervisor.table_json, type=list[Service])
                return HeadServices(services, self._clock.now(), await self._supervisor.is_shutting_down())
            if uid not in self._heads.observed_view().heads_in_state(HeadState.DOWN):
                response = await self._peers.request(uid, LIST_SERVICES.method, LIST_SERVICES.path, timeout=TIMEOUT)
                meta = msgspec.convert(response.envelope.get("meta") or {}, ServicesMeta)
                now = response.date or self._clock.now()
                return HeadServices(LIST_SERVICES.decode(response.data), now, meta.get("shutting_down", False))
        except AgentError, msgspec.ValidationError:
            pass
        return HeadServices((), self._clock.now())
