"""Finds the etcd members that lag behind the committed writes.

A member whose disk hangs still answers `maintenance/status` from its memory, and names a leader. But raft gets no
acknowledgement from it, so it adds nothing to a quorum. Only the index of its last applied entry shows this.

A voter can also apply every entry while its own messages are lost, as when a firewall drops what arrives at its peer
port. It adds nothing to a quorum either. Only a read through it shows this, because for that it must ask the leader.
"""

import asyncio
from collections import deque
from collections.abc import Container, Iterable, Mapping, Sequence
from typing import NamedTuple

from agent.base.errors import AgentError
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.errors import RetryElsewhere
from agent.records.etcd.key_layout import ROOT
from agent.records.etcd.log_flush import flush_log
from agent.records.etcd.messages import EtcdResponse, ListedMember, StatusResponse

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
    is_unheard: bool = False
    """True if it is a voter that keeps up, but a read through it fails."""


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
        self._unheard_since: dict[int, float] = {}
        """When the first of the reads began that have failed in a row, by member id."""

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
        """Ask each member once. It lags if it lacks an entry that is older than MAX_LAG, or than all samples.

        It is unheard if its reads have failed for PROBE_TIMEOUT, which takes more than one call.
        """
        self._drop_old_samples()
        ends = self._clock.monotonic() + seconds
        due = self._samples[0].committed if self._samples else 0
        statuses = await self._ask_all(members, seconds)
        committed = _newest_commit(statuses.values())
        due = min(due, committed)  # The members may have been restored from snapshots.
        if self._samples and committed > self._samples[-1].committed:
            self._add_sample(committed)
        found = {uid: MemberState(status, status.applied_index < due) for uid, status in statuses.items()}
        time_left = ends - self._clock.monotonic()
        if time_left < seconds / 2:  # A member is silent. A timeout would now say nothing about the others.
            return found
        await self._read_through_voters(members, found, time_left)
        since = self._clock.monotonic() - PROBE_TIMEOUT
        return _mark_unheard(found, {uid for uid, began in self._unheard_since.items() if began <= since})

    async def probe(self, members: Sequence[ListedMember]) -> dict[int, MemberState]:
        """Write an entry, and read through each voter. Raises Unavailable.

        A member lags unless it applies the entry within PROBE_TIMEOUT, and is unheard unless the read takes no longer.
        """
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
        found = {uid: MemberState(status, status.applied_index < written) for uid, status in statuses.items()}
        await self._read_through_voters(members, found, PROBE_TIMEOUT)
        return _mark_unheard(found, self._unheard_since)

    async def _read_through_voters(
        self, members: Sequence[ListedMember], found: Mapping[int, MemberState], seconds: float
    ) -> None:
        """Update `_unheard_since`. A voter that lags or knows no leader has that as its fault."""
        began = self._clock.monotonic()
        current = {uid for uid, state in found.items() if state.status.leader and not state.lags}
        voters = [member for member in members if member.id in current and not member.learner]
        answers = await asyncio.gather(*(self._can_read(voter, seconds) for voter in voters))
        failed = [voter.id for voter, has_answered in zip(voters, answers, strict=True) if not has_answered]
        self._unheard_since = {uid: self._unheard_since.get(uid, began) for uid in failed}

    async def _can_read(self, voter: ListedMember, seconds: float) -> bool:
        url = self._client.member_url(voter) or ""
        try:
            await self._client.call_member(url, "kv/range", {"key": ROOT.encode()}, EtcdResponse, seconds=seconds)
        except AgentError as err:
            return not isinstance(err, RetryElsewhere)  # A refusal is an answer.
        return True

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


def _mark_unheard(found: Mapping[int, MemberState], unheard: Container[int]) -> dict[int, MemberState]:
    return {uid: state._replace(is_unheard=uid in unheard) for uid, state in found.items()}


def _newest_commit(statuses: Iterable[StatusResponse]) -> int:
    return max((status.raft_index for status in statuses), default=0)
