"""Asks the other heads whether they have evicted this one. An evicted head may be unable to read that in etcd."""

from collections.abc import Collection

from agent.base.clock import Clock
from agent.cluster.etcd_member.cross_signatures import CrossSignatures
from agent.cluster.etcd_member.pacing import Cooldown
from agent.cluster.join.protocol import weigh_answer
from agent.peers.head_registry import HeadRegistry
from agent.peers.membership_state import Evidence, MembershipState
from agent.records.record_store import RecordStore

SAMPLE_SIZE = 3
FULL_ROUND_INTERVAL = 30.0
"""Without a quorum, all heads are asked once in so many seconds. Other passes ask the next SAMPLE_SIZE of them.

Any head that knows of an eviction tells it. If fifteen heads asked each other in every pass, the handshakes alone
could keep the quorum of a busy cluster from returning.
"""
_HARMLESS = frozenset((Evidence.NONE, Evidence.LISTED, Evidence.CONFIRMED))


class EvictionCheck:
    """Collects the evidence from which the registry derives this head's `MembershipState`."""

    def __init__(self, registry: HeadRegistry, store: RecordStore, signatures: CrossSignatures, clock: Clock) -> None:
        self._registry = registry
        self._store = store
        self._signatures = signatures
        self._clock = clock
        self._started_at = clock.monotonic()
        """A join ends with a restart of the agent, so it was before this."""
        self._full_round = Cooldown(clock, FULL_ROUND_INTERVAL)
        self._samples = 0

    @property
    def is_shut_out(self) -> bool:
        """True if this head was removed, and another head knows it. Until then, the removal may need its vote."""
        registry = self._registry
        return registry.state is MembershipState.REMOVED and Evidence.REMOVED in registry.evidence.values()

    async def ask_other_heads(self) -> None:
        """Give the registry the answers of the other heads about this head's membership. Raises Unavailable."""
        self._registry.record_evidence(await self._collect_evidence(self._registry.members.heads))

    async def ask_if_in_doubt(self) -> None:
        """Ask the other heads if this one has no quorum or is shut out. Otherwise, forget their earlier answers."""
        answers = {}
        if self._is_in_doubt():
            answers = await self._ask_sample_or_all()
        self._registry.record_evidence(answers if self._is_in_doubt() else {})  # The quorum may have returned.

    def _is_in_doubt(self) -> bool:
        # Keep asking after an eviction: `has_quorum` stays true for some seconds, and must not erase the evidence.
        return not self._store.has_quorum or self.is_shut_out

    async def _ask_sample_or_all(self) -> dict[str, Evidence]:
        """An answer against this head never counts alone: another head may confirm its membership."""
        others = sorted(self._registry.members.heads.keys() - {self._registry.self_uid})
        is_trusted = _HARMLESS.issuperset(self._registry.evidence.values())
        if len(others) > SAMPLE_SIZE and is_trusted and self._full_round.is_active:
            first = self._samples * SAMPLE_SIZE + sum(uid < self._registry.self_uid for uid in others)
            self._samples += 1
            answers = await self._collect_evidence(
                [others[(first + step) % len(others)] for step in range(SAMPLE_SIZE)]
            )
            if _HARMLESS.issuperset(answers.values()):
                return answers
        self._full_round.start()
        return await self._collect_evidence(others)

    async def _collect_evidence(self, uids: Collection[str]) -> dict[str, Evidence]:
        own = self._registry.own_membership
        heads = self._registry.members.heads
        member_for = self._clock.monotonic() - self._started_at
        answers = await self._signatures.ask_all(uids, heads)
        return {uid: weigh_answer(own, answer, member_for) for uid, answer in answers.items()}
