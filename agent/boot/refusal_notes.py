"""Notes in the histories which sets this head has refused. Later, their files may be gone, or on another head only."""

from collections.abc import Sequence

from agent.base.clock import Clock
from agent.base.errors import AgentError, NotFound
from agent.boot.directory import SetState
from agent.images.history.stored_form import list_refused_by, select_refused_by
from agent.images.rollback.timeline_store import update_timeline
from agent.records.record import Kind
from agent.records.record_store import RecordStore

TIME_SLICE = 0.5
"""Seconds after which a round leaves further notes to the next one. Thousands of sets may share a refused image."""

_SetKey = tuple[str, str]
"""The uid of a boot configuration, and a `set_digest`."""


class RefusalNotes:
    """Uses the database at the start, and then only when this head begins or ceases to refuse a set."""

    def __init__(self, store: RecordStore, head: str, clock: Clock) -> None:
        self._store = store
        self._head = head
        self._clock = clock
        self._refusing: dict[_SetKey, str] = {}
        """The reason for each set that the last round has refused."""
        self._pending: dict[_SetKey, str | None] = {}
        """What is to be written: a reason, or None for a set that is active after all."""
        self._noted: dict[str, set[str]] | None = None
        """The digests of this head's refusals in each history. None until they were read."""

    async def update(self, states: Sequence[SetState]) -> bool:
        """Follow a round. Returns whether the next one should come soon. That also repeats a write that has failed."""
        refusing = {_key_of(one): one.problem.reason for one in states if one.problem and one.problem.is_refusal}
        reasons = self._refusing | refusing
        # A set that was replaced is noted once more. That change may have overwritten the note, and one by a head of
        # 0.17.0 has made the refused version the rollback point.
        self._pending |= {key: reasons[key] for key in self._refusing.keys() ^ refusing.keys()}
        self._refusing = refusing
        try:
            if self._noted is None:
                self._noted = list_refused_by(self._head, await self._store.list_records(Kind.RELEASE))
            self._noted = {one.plan.uid: self._noted[one.plan.uid] for one in states if one.plan.uid in self._noted}
            for uid, digest in (_key_of(one) for one in states if not one.problem):
                if (uid, digest) in self._pending or digest in self._noted.get(uid, ()):
                    self._pending[uid, digest] = None
            return await self._write_pending(self._noted)
        except AgentError:
            return False

    async def _write_pending(self, noted: dict[str, set[str]]) -> bool:
        deadline = self._clock.monotonic() + TIME_SLICE
        for (uid, digest), reason in list(self._pending.items()):
            if not self._store.has_quorum or self._store.problem:
                return False
            if self._clock.monotonic() > deadline:
                return True
            noted[uid] = await self._write(uid, digest, reason)
            del self._pending[uid, digest]
        return False

    async def _write(self, uid: str, digest: str, reason: str | None) -> set[str]:
        """Returns the digests of this head's refusals that the history has afterwards."""
        try:
            timeline = await update_timeline(self._store, uid, lambda one: one.with_refusal(digest, self._head, reason))
        except NotFound:
            return set()
        return select_refused_by(self._head, timeline.history)


def _key_of(state: SetState) -> _SetKey:
    return state.plan.uid, state.plan.set_digest
