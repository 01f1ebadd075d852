"""Reads the state of all etcd members, and changes them. The agent beside etcd's leader makes the changes.

`agent.heads.voters` decides which heads have a member.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial

import aiohttp
import structlog
from msgspec.structs import replace

from agent.base.clock import Clock
from agent.base.errors import AgentError, Unavailable
from agent.base.jobs.observed_time import ObservedDuration
from agent.cluster.etcd_member.cross_signatures import CrossSignatures
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.voters import EtcdMemberChange, MemberAction, next_deputy_change, next_member_change
from agent.peers.head_registry import HeadRegistry
from agent.peers.head_status import ClusterView, HeadState
from agent.records.etcd.client import ATTEMPT_TIMEOUT, EtcdClient
from agent.records.etcd.errors import RetryElsewhere
from agent.records.etcd.log_flush import DurableVoters, flush_log
from agent.records.etcd.messages import ListedMember, StatusResponse
from agent.records.etcd.progress import STATUS_TIMEOUT, MemberState, ProgressTracker
from agent.records.etcd.store import EtcdStore
from agent.records.etcd.tls import proxy_url
from agent.records.maintenance_lock import MaintenanceLock
from agent.records.record import Kind
from agent.records.record_store import Delete
from agent.tls.client_errors import describe_error
from agent.tls.cluster_members import Head

log = structlog.get_logger()

PROMOTION_TIMEOUT, LEARNER_TIMEOUT = 8.0, 60.0
"""Seconds after which other changes no longer wait for a learner, and after which another head gets its place."""
REFUSAL_TIMEOUT = 20.0
"""Seconds after which a refused change is a fault. etcd refuses all for five seconds after a member has connected."""
SECOND_VOTE_TIMEOUT = 8.0
"""Seconds for which an eviction tries to remove one of two voters first. Then the head loses its access anyway."""
_RETRY_DELAY = 0.3
_METRICS_TIMEOUT = 0.25
"""Seconds. With STATUS_TIMEOUT, it must fit into a check of the doctor."""
_CHANGES_OF_VOTES = (MemberAction.PROMOTE, MemberAction.MOVE_LEADER)


class MemberChanger:
    """`client_url` returns the URL of this head's member, or None without one."""

    def __init__(
        self,
        self_uid: str,
        client: EtcdClient,
        client_url: Callable[[], str | None],
        signatures: CrossSignatures,
        registry: HeadRegistry,
        store: EtcdStore,
        clock: Clock,
    ) -> None:
        self.listed: Sequence[ListedMember] = ()
        """The members that the last pass saw."""
        self.last_change: EtcdMemberChange | None = None
        self.durable_voters = DurableVoters(client)
        self.progress = ProgressTracker(client)
        self._self_uid = self_uid
        self._client = client
        self._client_url = client_url
        self._signatures = signatures
        self._registry = registry
        self._store = store
        self._clock = clock
        self._awaited: EtcdMemberStatus | None = None
        self._awaited_for = ObservedDuration(clock.monotonic())
        self._refused_since: float | None = None
        self._stalled: EtcdMemberStatus | None = None

    @property
    def may_have_two_voters(self) -> bool:
        """True unless three or more heads have a vote and keep it. A head gives up its peer URL before its vote."""
        with contextlib.suppress(Unavailable):
            heads = self._registry.members.heads
            return sum(bool(heads[uid].peer_url) for uid in self.durable_voters.names & heads.keys()) <= 2
        return True

    async def read_members(self) -> tuple[ListedMember, ...]:
        """Return etcd's list of members. With a quorum, its voters survive a power failure. Raises Unavailable."""
        listed = await self._client.members()
        if self._store.has_quorum:
            await self.durable_voters.confirm(listed)
        return listed

    async def members(self, *, probe: bool = False) -> Sequence[EtcdMemberStatus]:
        """Return the members with their present state. Raises Unavailable.

        Without a quorum these are the last known members. With `probe`, a healthy member has just applied a write:
        decisions need that. Otherwise a member may lag for some seconds, and the answer is quick, unless
        the samples are too old to tell.
        """
        ends = self._clock.monotonic() + STATUS_TIMEOUT
        known = () if self._store.has_quorum else self.listed
        listed = known or await self.read_members()
        if probe or (self._store.has_quorum and self.progress.is_outdated):
            found = await self.progress.probe(listed)
        else:
            found = await self.progress.observe(listed, max(STATUS_TIMEOUT / 2, ends - self._clock.monotonic()))
        members = [self._describe(member, found.get(member.id)) for member in listed]
        if probe or len(found) == len(listed):
            return members
        unchecked = await self._list_connected() - found.keys()
        return [replace(member, is_unchecked=member.id in unchecked) for member in members]

    async def _list_connected(self) -> set[int]:
        """Return the ids of the members that are known to be connected to that of this head, which has a quorum."""
        if self._store.has_quorum and (url := self._client_url()):
            with contextlib.suppress(AgentError):
                return await self._client.list_connected_peers(url, _METRICS_TIMEOUT)
        return set()

    async def status(self, url: str | None, seconds: float = ATTEMPT_TIMEOUT) -> StatusResponse | None:
        """Return the state of the member at `url`. None if it does not answer."""
        with contextlib.suppress(AgentError):
            return await self._client.status(url, seconds) if url else None
        return None

    @contextlib.asynccontextmanager
    async def forward(self, path: str, body: bytes) -> AsyncIterator[tuple[int, AsyncIterator[bytes]]]:
        """Forward a request to this head's member. Returns the HTTP status and the chunks of the response."""
        url = self._client_url()
        if url is None:
            raise Unavailable("this head has no etcd member", code="no-member")
        try:
            async with self._client.session.post(
                f"{url}/v3/{path}", data=body, **self._client.tls_options(url)
            ) as response:
                yield response.status, response.content.iter_any()
        except (RetryElsewhere, OSError, aiohttp.ClientError) as err:
            reason = f"this head's etcd member does not answer: {describe_error(err)}"
            raise Unavailable(reason, code="member-down") from err

    async def next_change(
        self, listed: Sequence[ListedMember], status: StatusResponse | None, cluster_view: Callable[[], ClusterView]
    ) -> EtcdMemberChange | None:
        """Return the next change if this agent has to make it. `status`: the state of this head's member."""
        if status is None:
            return None
        members = [replace(self._describe(one, None), is_leader=one.id == status.leader) for one in listed]
        heads = self._all_heads()
        view = cluster_view()
        up = view.heads_in_state(HeadState.UP)
        down = view.heads_in_state(HeadState.DOWN)
        if status.leader != status.header.member_id:
            # The agent of an evicted head may be stopped or hostile. So any other agent removes such a leader.
            leader = next((one for one in listed if one.id == status.leader), None)
            if leader is None or leader.name in self._registry.members.heads:
                return next_deputy_change(self._self_uid, heads, members, up, down, is_full=self._store.is_full)
            return EtcdMemberChange(MemberAction.REMOVE, leader.name, leader.id)
        decide = partial(
            next_member_change, heads, members, up, down, stalled=self._stalled, is_full=self._store.is_full
        )
        change = decide(connected=True)
        promoted = change.member if change is not None and change.action == MemberAction.PROMOTE else None
        awaited = next((one for one in members if one.id == promoted or not one.started), None)
        # While a voter is down, no other learner would do better.
        waited = self._time_learner(awaited if not any(one.head_uid in down for one in members) else None)
        if change is None or change.action not in _CHANGES_OF_VOTES:
            return change
        owners = {member.head_uid for member in members} & set(self._registry.members.heads)
        if promoted is not None and not await self._signatures.are_complete(owners, heads):
            return decide(connected=False)
        # etcd promotes a learner that has 90 % of the log, even if its disk hangs.
        found = await self.progress.probe([one for one in listed if one.name in owners - set(down)])
        unwell = {one.head_uid for one in members if not _keeps_up(found.get(one.id))}
        change = decide(connected=True, unwell=unwell)
        return (decide(connected=False, unwell=unwell) or change) if waited > PROMOTION_TIMEOUT else change

    async def give_up_lead(self, members: Sequence[EtcdMemberStatus]) -> None:
        """Make another voter the leader if this head's member is. An election would pause the writes for seconds."""
        working = [one for one in members if one.is_voter and one.healthy and not one.is_unheard]
        others = [one for one in working if one.head_uid != self._self_uid]
        if others and any(one.is_leader and one.head_uid == self._self_uid for one in members):
            await self._client.move_leader(self._client_url() or "", others[0].id)

    async def remove_second_vote(self, lock: MaintenanceLock, uid: str) -> None:
        """Before an eviction, try to remove the member of that head if only it and this head vote.

        Its removal needs its own vote, but the member of an evicted head cannot connect again. So a power failure
        between an eviction and the removal would end the quorum. In this order, the head only gets a new member.
        """
        deadline = self._clock.monotonic() + SECOND_VOTE_TIMEOUT
        while self._clock.monotonic() < deadline:
            with contextlib.suppress(AgentError):
                if await self._find_two_voters(uid):
                    async with lock.hold("evict a head"):  # Two heads must not remove each other's member.
                        await self._remove_one_of_two(uid)
                if self._store.has_quorum:
                    return
            await asyncio.sleep(_RETRY_DELAY)

    async def _find_two_voters(self, uid: str) -> dict[str, ListedMember]:
        """Return the voters by uid if they are that head and this one, which stays. Otherwise nothing."""
        voters = {member.name: member for member in await self.read_members() if not member.learner}
        own = self._registry.members.heads.get(self._self_uid)
        return voters if own and own.peer_url and voters.keys() == {uid, self._self_uid} else {}

    async def _remove_one_of_two(self, uid: str) -> None:
        voters = await self._find_two_voters(uid)
        if not voters:
            return
        own_url = self._client_url() or ""
        if (await self._client.status(own_url)).leader == voters[uid].id:
            # Until the election after a leader's removal, nothing could take that removal to the disk.
            with contextlib.suppress(AgentError):  # Its agent may be down.
                await self._client.move_leader(self.member_url(voters[uid]) or "", voters[self._self_uid].id)
        await self._client.change_members(own_url, "remove", ID=str(voters[uid].id))
        await flush_log(self._client)
        log.info("Database members change", change=MemberAction.REMOVE, head_uid=uid)

    async def has_member(self, uid: str) -> bool:
        """Return whether etcd lists a member of this head. False if no member answers."""
        with contextlib.suppress(AgentError):
            return any(member.name == uid for member in await self._client.members())
        return False

    async def apply(self, change: EtcdMemberChange) -> None:
        """Make a change. A later pass repeats it if etcd refuses it, as it does for some seconds after a change."""
        if change != self.last_change:
            log.info("Database members change", change=change.action, head_uid=change.head or None)
            self._refused_since = None
        self.last_change = change
        own_url = self._client_url() or ""
        head, member = self._all_heads().get(change.head), str(change.member)
        peer_urls = [change.temporary_url or head.peer_url] if head else []
        try:
            match change.action:
                case MemberAction.ADD:
                    await self._client.change_members(own_url, "add", peerURLs=peer_urls, isLearner=True)
                case MemberAction.PROMOTE:
                    await self._client.change_members(own_url, "promote", ID=member)
                case MemberAction.MOVE_LEADER:
                    await self._client.move_leader(own_url, change.member)
                case MemberAction.CHANGE_URL:
                    await self._client.change_members(own_url, "update", ID=member, peerURLs=peer_urls)
                case MemberAction.REMOVE:
                    await self._client.change_members(own_url, "remove", ID=member)
                case MemberAction.DELETE_RECORD:
                    record = await self._store.get(Kind.HEAD, change.head)
                    if record is not None and record.body.get("evicted"):
                        await self._store.commit(Delete(Kind.HEAD, change.head, record.revision))
            self._refused_since = None
            await flush_log(self._client)
        except AgentError as err:
            log.debug("Database members do not change yet", reason=err.reason)
            await self._handle_refusal(change, err)

    async def _handle_refusal(self, change: EtcdMemberChange, refusal: AgentError) -> None:
        """Report a refusal that lasts although all voters work, and end it if another leader would.

        After a short network fault, a leader can go on counting a working peer as inactive (etcd-io/etcd#14523).
        """
        now = self._clock.monotonic()
        if self._refused_since is None:
            self._refused_since = now
        if now - self._refused_since < REFUSAL_TIMEOUT:
            return
        self._refused_since = None
        with contextlib.suppress(AgentError):
            members = await self.members(probe=True)
            # A learner that has not caught up gets no vote, and loses its place after LEARNER_TIMEOUT.
            if change.action == MemberAction.PROMOTE or not all(one.healthy for one in members if one.is_voter):
                return
            log.warning(
                "Database refuses a change of its members",
                change=change.action,
                head_uid=change.head or None,
                reason=refusal.reason,
            )
            if refusal.code == "unhealthy":
                await self.give_up_lead(members)

    def _time_learner(self, learner: EtcdMemberStatus | None) -> float:
        """Return for how many seconds the cluster has waited for this learner to start, or to catch up."""
        now = self._clock.monotonic()
        if learner is None or learner != self._awaited:
            self._awaited = learner
            self._awaited_for = ObservedDuration(now)
        if self._awaited_for.observe(now) > LEARNER_TIMEOUT:
            self._stalled = learner
        return self._awaited_for.seconds

    def _all_heads(self) -> dict[str, Head]:
        return {**self._registry.members.heads, **self._registry.members.evicted}

    def _describe(self, member: ListedMember, progress: MemberState | None) -> EtcdMemberStatus:
        peer_url = next(iter(member.peer_urls), "")
        uid = member.name or next((uid for uid, head in self._all_heads().items() if head.peer_url == peer_url), "")
        lags = progress is not None and progress.lags
        leader = progress.status.leader if progress and not lags else 0  # A member that lags may name a former one.
        return EtcdMemberStatus(
            uid,
            peer_url,
            not member.learner,
            leader == member.id != 0,
            leader != 0,
            member.id,
            bool(member.name),
            lags,
            has_no_leader=progress is not None and not progress.status.leader,
            is_unheard=progress is not None and progress.is_unheard,
        )

    def member_url(self, member: ListedMember) -> str | None:
        """Return the URL that reaches a member: another head's is behind its agent. None if it is not known."""
        if member.name == self._self_uid:
            return self._client_url()
        head = self._registry.members.heads.get(member.name)
        return proxy_url(head.url) if head is not None and head.url else None


def _keeps_up(state: MemberState | None) -> bool:
    return state is not None and not (state.lags or state.is_unheard)
