"""Finds the etcd members that lag behind the committed writes.

A member whose disk hangs still answers `maintenance/status` from its memory, and names a leader. But raft gets no
acknowledgement from it, so it adds nothing to a quorum. Only the index of its last applied entry shows this.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from agent.base.errors import AgentError
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.log_flush import flush_log
from agent.records.etcd.messages import ListedMember, StatusResponse

MAX_LAG = 5.0
"""Seconds after its commit in which a member must apply an entry. A busy disk needs less."""
PROBE_TIMEOUT = 3.0
"""Seconds that a probe waits for the members to apply its entry."""
STATUS_TIMEOUT = 1.5
"""Seconds that a member has to answer. A check of the doctor has two."""
SAMPLE_INTERVAL = 10.0
"""The least seconds between two samples of the committed index."""
MAX_SAMPLE_AGE = 45.0
"""Seconds after which the last sample says nothing about the present. A cluster at rest takes one within 20 s."""
_POLL_INTERVAL = 0.1


class MemberState(NamedTuple):
    """The state of a member that answers."""

    status: StatusResponse
    lags: bool


class _Sample(NamedTuple):
    committed: int
    taken_at: float


class ProgressTracker:
    """Knows since when entries are committed. Results are by member id, without the members that do not answer."""

    def __init__(self, client: EtcdClient) -> None:
        self._client = client
        self._clock = client.clock
        self._samples: deque[_Sample] = deque()
        """The oldest first. At most one is older than MAX_LAG."""
        self._next_sample = 0.0
        self._sampled_at = self._clock.monotonic()

    @property
    def is_outdated(self) -> bool:
        """True if `sample` has failed, or was not called, for so long that `observe` could miss a member that lags."""
        return self._clock.monotonic() - self._sampled_at >= MAX_SAMPLE_AGE

    async def sample(self) -> None:
        """Note the committed index. Writes an entry if there is no new one: an idle disk can hang unnoticed.

        Raises Unavailable.
        """
        if self._clock.monotonic() < self._next_sample:
            return
        committed = await self._read_committed()
        if not self._samples or committed <= self._samples[-1].committed:
            await flush_log(self._client)
            committed = await self._read_committed()
        self._add_sample(committed)
        self._sampled_at = self._clock.monotonic()
        self._next_sample = self._sampled_at + SAMPLE_INTERVAL

    async def observe(self, members: Sequence[ListedMember], seconds: float = STATUS_TIMEOUT) -> dict[int, MemberState]:
        """Ask each member once. It lags if it lacks an entry that is older than MAX_LAG, or than all samples."""
        self._drop_old_samples()
        due = self._samples[0].committed if self._samples else 0
        statuses = await self._ask_all(members, seconds)
        committed = _newest_commit(statuses.values())
        due = min(due, committed)  # The members may have been restored from snapshots.
        if self._samples and committed > self._samples[-1].committed:
            self._add_sample(committed)
        return {uid: MemberState(status, status.applied_index < due) for uid, status in statuses.items()}

    async def probe(self, members: Sequence[ListedMember]) -> dict[int, MemberState]:
        """Write an entry. A member lags unless it applies this within PROBE_TIMEOUT. Raises Unavailable."""
        await flush_log(self._client)
        ends = self._clock.monotonic() + PROBE_TIMEOUT
        written = await self._read_committed()
        statuses = await self._ask_all(members, STATUS_TIMEOUT)
        written = max(written, _newest_commit(statuses.values()))
        while self._clock.monotonic() < ends:
            behind = [one for one in members if one.id in statuses and statuses[one.id].applied_index < written]
            if not behind:
                break
            await asyncio.sleep(_POLL_INTERVAL)
            statuses |= await self._ask_all(behind, STATUS_TIMEOUT)
        return {uid: MemberState(status, status.applied_index < written) for uid, status in statuses.items()}

    async def _read_committed(self) -> int:
        """Ask the member that has answered the last request."""
        return (await self._client.call("maintenance/status", {}, StatusResponse)).raft_index

    async def _ask_all(self, members: Sequence[ListedMember], seconds: float) -> dict[int, StatusResponse]:
        async def ask(member: ListedMember) -> StatusResponse | None:
            try:
                url = self._client.member_url(member)
                return await self._client.status(url, seconds) if url else None
            except AgentError:
                return None

        statuses = await asyncio.gather(*map(ask, members))
        return {member.id: status for member, status in zip(members, statuses, strict=True) if status is not None}

    def _add_sample(self, committed: int) -> None:
        self._samples.append(_Sample(committed, self._clock.monotonic()))
        self._drop_old_samples()

    def _drop_old_samples(self) -> None:
        while len(self._samples) > 1 and self._clock.monotonic() - self._samples[1].taken_at >= MAX_LAG:
            self._samples.popleft()


def _newest_commit(statuses: Iterable[StatusResponse]) -> int:
    return max((status.raft_index for status in statuses), default=0)
