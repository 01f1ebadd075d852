"""When a member of etcd is removed, replaced or promoted, and when it is left alone. etcd is a fake."""

import dataclasses
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest
from msgspec import to_builtins
from msgspec.structs import replace

from agent.base.errors import Unavailable
from agent.cluster.etcd_member.changer import LEARNER_TIMEOUT, REFUSAL_TIMEOUT
from agent.cluster.etcd_member.checks import REFUSAL_FILE, MemberChecks
from agent.cluster.etcd_member.peer_routes import forward_to_etcd
from agent.cluster.etcd_member.settings import DATABASE_FILE, make_local_member, render_settings
from agent.cluster.etcd_member.supervisor import REFUSED_START_INTERVAL, REPLACE_AFTER, MemberSupervisor
from agent.cluster.etcd_member.vote_keeper import VoteKeeper
from agent.cluster.state.directories import Membership
from agent.config import Config
from agent.heads.voters import EtcdMemberChange, MemberAction
from agent.peers.head_status import ClusterView, HeadState, HeadStatus, QuorumState
from agent.peers.messages import PeerResponse
from agent.records.etcd.messages import ListedMember, ResponseHeader, StatusResponse
from agent.records.etcd.progress import MemberState
from agent.records.maintenance_lock import MaintenanceLock
from agent.records.record import Kind
from agent.records.record_store import ETCD, Delete, Put
from tests.cluster.memory_member import HEADS, MemoryMember, voter
from tests.support.fakes.clock import StillClock
from tests.support.fakes.cluster_members import CLUSTER, ME, OTHER, PEER
from tests.support.machine.disks import DISKS

MEMBERS = {uid: ListedMember(number, uid, (HEADS[uid].peer_url,)) for number, uid in enumerate(HEADS, 1)}
ALL_UP = ClusterView(QuorumState.MAJORITY, "agreed", dict.fromkeys(HEADS, HeadStatus(HeadState.UP)))
OWN_URL = f"https://192.0.2.1:{Config().etcd.client_port}"


class FakeEtcd:
    """A fake of `EtcdClient`. The member of this head answers only at `own_url`."""

    def __init__(self, clock: StillClock) -> None:
        self.clock = clock
        self.listed = dict(MEMBERS)
        self.is_down = False
        self.silent = {ME}
        self.asked_for_status: list[str] = []
        self.new_leaders: list[int] = []
        self.changes: list[tuple[str, object]] = []
        self.timeouts = 0
        self.own_delay = 0.0
        self.own_url: str | None = None
        self.version = ""
        self.refusal: Unavailable | None = None
        self.urls: list[str] = []
        self.endpoints = SimpleNamespace(replace=partial(setattr, self, "urls"))

    async def members(self) -> tuple[ListedMember, ...]:
        if self.is_down:
            raise Unavailable("no member answers")
        return tuple(self.listed.values())

    def member_url(self, member: ListedMember) -> str:
        return member.name

    async def status(self, url: str, seconds: float = 1.0) -> StatusResponse:
        self.asked_for_status.append(url)
        if url == self.own_url and self.timeouts:
            self.timeouts -= 1
        elif url == self.own_url and self.own_delay < seconds:
            return StatusResponse(leader=MEMBERS[PEER].id)
        if url not in HEADS.keys() - self.silent:
            raise Unavailable("the member does not answer")
        return StatusResponse()

    async def call(self, *_: object) -> StatusResponse:
        return StatusResponse()

    async def call_member(self, *_: object, seconds: float) -> None:
        pass

    async def statuses(self, _listed: object) -> dict[int, StatusResponse]:
        return {}

    async def move_leader(self, _url: str, member: int) -> None:
        self.new_leaders.append(member)

    async def txn(self, *_: object) -> None:
        pass

    async def cluster_version(self, _url: str) -> str:
        return self.version

    async def change_members(self, _url: str, action: str, **fields: object) -> None:
        if self.refusal:
            raise self.refusal
        self.changes.append((action, fields.get("ID")))

    async def wait_until_ready(self, *_: object) -> None:
        if self.refusal:
            raise self.refusal


class FakeUnit:
    """A fake of `EtcdUnit`."""

    def __init__(self, data: Path) -> None:
        self.problem: str | None = None
        self.refuses = False
        self.has_binary = True
        self.version = ""
        self.settings: str | None = None
        self.starts = 0
        self.stops = 0
        self._data = data

    async def run(self, *_: object, **__: object) -> None:
        self.starts += 1
        if self.refuses:
            (self._data / REFUSAL_FILE).write_text("this etcd is too old for the data")

    async def stop(self) -> None:
        self.stops += 1

    shut_down = stop

    async def require_binary(self) -> None:
        if not self.has_binary:
            raise Unavailable("there is no etcd")

    async def read_settings(self) -> str | None:
        return self.settings

    async def installed_version(self) -> str:
        return self.version

    async def start_problem(self, _member: object) -> str | None:
        return self.problem


class Member(MemoryMember):
    """A head with its `MemberSupervisor`. It also stands for the agents of the other heads."""

    def __init__(self, state: Path) -> None:
        super().__init__(state)
        directory = self.database.membership_directory
        self.data_file = directory.path / "etcd/1" / DATABASE_FILE
        self.data_file.parent.mkdir(parents=True)
        self.data_file.touch()
        self.etcd = FakeEtcd(self.clock)
        self.unit = FakeUnit(directory.path / "etcd/1")
        self.answer: Callable[[], dict[str, object]] = lambda: {"cluster": CLUSTER, "signature": "signed"}
        self.has_revoked = False
        self.closings = 0
        self.supervisor = MemberSupervisor(
            disks=DISKS,
            config=Config(head=dataclasses.replace(Config().head, uid=ME)),
            directory=directory,
            membership=Membership(ETCD, member="1"),
            client=self.etcd,
            unit=self.unit,
            peer_files=SimpleNamespace(
                is_valid_signature=lambda *_: True, write=lambda *_: self.has_revoked, sign=lambda *_: "signed"
            ),
            identity=lambda: SimpleNamespace(uid=ME, address=HEADS[ME].addresses[0], url=HEADS[ME].url),
            registry=self.registry,
            store=self.store,
            peers=self,
            clock=self.clock,
        )
        self.changer = self.supervisor.cluster
        self.planned: list[Callable[[], Awaitable[None]]] = []
        """The interruptions of the member that wait for their turn."""

    async def request(self, *_: object, **__: object) -> PeerResponse:
        answer = self.answer()
        report = {"is_listed": "signature" in answer, "has_quorum": True}
        info = {"uid": PEER, "store": ETCD, "version": "0.16.0", "ca_pem": "", "membership": report}
        return PeerResponse(200, {"data": info | answer})

    async def reconcile(self) -> None:
        interruptions = SimpleNamespace(
            end_wait=lambda: None, run_in_turn=self._plan, close_revoked_connections=self._close
        )
        await self.supervisor.reconcile(lambda: ALL_UP, interruptions)

    async def _close(self, *_: object) -> None:
        self.closings += 1

    async def _plan(self, _what: str, work: Callable[[], Awaitable[None]]) -> None:
        self.planned.append(work)

    async def next_change(self, *, leader: str) -> EtcdMemberChange | None:
        status = StatusResponse(ResponseHeader(member_id=MEMBERS[ME].id), leader=MEMBERS[leader].id)
        return await self.changer.next_change(await self.etcd.members(), status, lambda: ALL_UP)

    @property
    def is_retired(self) -> bool:
        """True if the head has asked the others to remove its member."""
        return self.registry.members.heads[ME].peer_url is None


@pytest.fixture
async def member(tmp_path: Path) -> Member:
    member = Member(tmp_path)
    await member.load(ME, PEER)
    del member.etcd.listed[OTHER]
    return member


@pytest.mark.parametrize("own_state", ["stays", "gives up its member", "is removed"])
async def test_only_a_head_that_keeps_its_vote_removes_the_other_of_two(member: Member, own_state: str) -> None:
    member.etcd.own_url = OWN_URL
    await member.reconcile()
    if own_state == "gives up its member":
        await member.store.commit(Put(Kind.HEAD, ME, to_builtins(replace(HEADS[ME], peer_url=None))))
    elif own_state == "is removed":
        await member.store.commit(Delete(Kind.HEAD, ME))
    await member.registry.load()
    await member.changer.remove_second_vote(MaintenanceLock(member.store, ME, member.clock, lambda _: False), PEER)
    assert member.etcd.changes == ([("remove", str(MEMBERS[PEER].id))] if own_state == "stays" else [])


async def test_time_without_a_quorum_does_not_count_against_a_silent_member(member: Member) -> None:
    member.etcd.is_down = True
    for _ in range(6):
        with pytest.raises(Unavailable, match="no member answers"):
            await member.reconcile()
        member.clock.move(REPLACE_AFTER + 1)
    member.etcd.is_down = False
    await member.reconcile()
    assert not member.is_retired
    await watch(member, REPLACE_AFTER + 5)
    assert member.is_retired


async def watch(member: Member, seconds: float) -> None:
    for _ in range(int(seconds / 5)):
        member.clock.move(5)
        await member.reconcile()


async def test_a_pause_of_the_agent_does_not_count_against_a_silent_member(member: Member) -> None:
    await member.reconcile()
    member.clock.move(3600)
    await watch(member, REPLACE_AFTER / 2)
    assert not member.is_retired


@pytest.mark.parametrize("pause", ["between two passes", "during the request"])
async def test_a_member_that_answers_after_a_pause_stays(member: Member, pause: str) -> None:
    await watch(member, REPLACE_AFTER)
    member.clock.move(14)
    member.etcd.own_url = OWN_URL
    member.etcd.timeouts = int(pause == "during the request")
    await member.reconcile()
    assert not member.is_retired


async def test_a_member_that_answers_slowly_stays(member: Member) -> None:
    member.etcd.own_url = OWN_URL
    member.etcd.own_delay = 6.0
    await watch(member, 3 * REPLACE_AFTER)
    assert not member.is_retired


@pytest.mark.parametrize(("problem", "refuses"), [("another program uses its port", False), (None, True)])
async def test_a_member_that_may_not_start_is_not_replaced(
    member: Member, problem: str | None, *, refuses: bool
) -> None:
    member.unit.problem = problem
    member.unit.refuses = refuses
    for _ in range(6):
        with pytest.raises(Unavailable) as refused:
            await member.reconcile()
        assert refused.value.code == "member-down"
        member.clock.move(REPLACE_AFTER + 1)
    assert not member.is_retired


async def test_a_new_member_keeps_its_data_if_its_start_is_repeated(member: Member) -> None:
    member.etcd.listed[ME] = replace(MEMBERS[ME], name="", learner=True)
    await member.reconcile()
    assert member.data_file.exists()


async def test_a_member_is_not_stopped_as_removed_if_the_quorum_has_just_returned(member: Member) -> None:
    def deny() -> dict[str, object]:
        member.store.staleness = None
        return {"cluster": CLUSTER}

    await member.reconcile()
    member.store.staleness = 60.0
    member.clock.move(60)
    member.answer = deny
    await member.reconcile()
    assert (member.registry.state, member.unit.stops) == ("member", 0)


@pytest.mark.timeout(60)  # No other head would end the wait.
async def test_the_last_head_keeps_its_member_when_it_leaves(tmp_path: Path) -> None:
    member = Member(tmp_path)
    await member.load(ME)
    await member.supervisor.remove_own_member()
    assert member.unit.stops == 0


@pytest.mark.parametrize("step", ["read_settings", "installed_version", "start_problem", "run"])
async def test_a_leave_may_end_while_a_pass_starts_the_member(member: Member, step: str) -> None:
    do_step = getattr(member.unit, step)

    async def leave_first(*arguments):
        member.etcd.is_down = False
        del member.etcd.listed[ME]
        await member.supervisor.remove_own_member()
        return await do_step(*arguments)

    setattr(member.unit, step, leave_first)
    member.etcd.is_down = True
    with pytest.raises(Unavailable, match="no member answers"):
        await member.reconcile()
    assert member.supervisor.data_directory is None
    assert member.supervisor.problem is None


async def test_another_heads_leader_is_removed_only_after_its_eviction(member: Member) -> None:
    assert await member.next_change(leader=PEER) is None
    await member.store.update(Kind.HEAD, PEER, evicted=True)
    await member.registry.load()
    assert await member.next_change(leader=PEER) == EtcdMemberChange(MemberAction.REMOVE, PEER, MEMBERS[PEER].id)


@pytest.mark.parametrize(
    ("signed_by", "silent", "is_promoted"), [([ME], [], True), ([], [], False), ([ME], [PEER], False)]
)
async def test_a_learner_gets_a_vote_only_if_it_is_trusted_and_applies_writes(
    member: Member, signed_by: list[str], silent: list[str], *, is_promoted: bool
) -> None:
    member.answer = lambda: {"signature": "signed", "signed_by": signed_by}
    await member.reconcile()
    member.etcd.listed[PEER] = replace(MEMBERS[PEER], learner=True)
    member.etcd.silent = set(silent)
    promotion = EtcdMemberChange(MemberAction.PROMOTE, PEER, MEMBERS[PEER].id)
    assert await member.next_change(leader=ME) == (promotion if is_promoted else None)


@pytest.mark.parametrize("moment", ["before the read", "before the commit"])
async def test_the_record_of_an_evicted_head_that_has_joined_again_is_not_deleted(member: Member, moment: str) -> None:
    join_again = partial(member.store.commit, Put(Kind.HEAD, PEER, await member.store.body(Kind.HEAD, PEER)))
    await member.store.update(Kind.HEAD, PEER, evicted=True)
    if moment == "before the read":
        await join_again()
    else:
        member.store.before_commit = join_again
    await member.changer.apply(EtcdMemberChange(MemberAction.DELETE_RECORD, PEER))
    assert await member.store.get(Kind.HEAD, PEER) is not None


@pytest.mark.parametrize(
    ("voters", "staleness", "gives_up"),
    [([ME, PEER], None, True), ([ME, PEER], 60.0, False), (list(HEADS), None, False)],
)
async def test_at_a_shutdown_only_one_of_two_voters_with_a_quorum_gives_up_its_member(
    member: Member, voters: list[str], staleness: float | None, *, gives_up: bool
) -> None:
    member.etcd.listed = {uid: MEMBERS[uid] for uid in voters}
    member.store.staleness = staleness
    keeper = VoteKeeper(
        member.changer, member.registry, member.store, lambda: ALL_UP, member.database.remove_own_member
    )
    await keeper.prepare_shutdown()
    assert (ME not in {one.head_uid for one in member.database.etcd_members}) == gives_up


@pytest.mark.parametrize(("committed", "is_ahead"), [([5, 5], True), ([], False), ([5], False), ([5, 100], False)])
async def test_a_member_is_ahead_only_of_a_quorum_of_the_others(
    member: Member, committed: list[int], *, is_ahead: bool
) -> None:
    async def read_applied_index(*_: object) -> int:
        return 100

    async def statuses(_voters: object) -> dict[int, StatusResponse]:
        return {number: StatusResponse(raft_index=index) for number, index in enumerate(committed)}

    disks = SimpleNamespace(state=SimpleNamespace(run=read_applied_index))
    checks = MemberChecks(disks, SimpleNamespace(txn=member.etcd.txn, statuses=statuses), member.unit)
    own = SimpleNamespace(uid=ME, data_directory=member.state)
    assert await checks.is_ahead(own, list(MEMBERS.values())) == is_ahead


async def test_a_member_is_stopped_before_its_successor_removes_its_data(member: Member) -> None:
    member.etcd.listed[ME] = replace(MEMBERS[ME], id=9, name="", learner=True)
    await member.reconcile()
    assert member.unit.stops == 1
    assert not member.data_file.exists()


async def test_without_a_quorum_a_member_that_has_lost_its_data_is_not_started(member: Member) -> None:
    member.etcd.is_down = True
    member.data_file.unlink()
    await member.supervisor.start()
    assert "has no data" in str(member.supervisor.problem)


async def test_a_head_that_has_given_up_its_member_does_not_offer_another(member: Member) -> None:
    del member.etcd.listed[ME]
    await member.supervisor.remove_own_member()
    await member.reconcile()
    assert member.is_retired


@pytest.mark.parametrize(
    ("leader", "successor", "moves"),
    [(ME, {}, [2]), (PEER, {}, []), (ME, {"healthy": False}, []), (ME, {"is_voter": False}, [])],
)
async def test_only_the_leader_gives_up_the_lead_and_only_to_a_healthy_voter(
    member: Member, leader: str, successor: dict[str, bool], moves: list[int]
) -> None:
    own = replace(voter(ME), id=1, is_leader=leader == ME)
    await member.changer.give_up_lead([own, replace(voter(PEER), id=2, is_leader=leader == PEER, **successor)])
    assert member.etcd.new_leaders == moves


async def test_one_of_two_voters_gives_up_its_member_although_there_is_a_learner(member: Member) -> None:
    member.etcd.listed = {**MEMBERS, OTHER: replace(MEMBERS[OTHER], learner=True)}
    keeper = VoteKeeper(
        member.changer, member.registry, member.store, lambda: ALL_UP, member.database.remove_own_member
    )
    await keeper.prepare_shutdown()
    assert voter(ME) not in member.database.etcd_members


async def test_a_probe_does_not_rely_on_earlier_samples(member: Member) -> None:
    probed = []

    async def probe(listed: tuple[ListedMember, ...]) -> dict[int, object]:
        probed.extend(listed)
        return {}

    async def observe(*_: object) -> dict[int, object]:
        return {}

    member.changer.progress = SimpleNamespace(is_outdated=False, probe=probe, observe=observe)
    await member.changer.members(probe=True)
    assert probed == [MEMBERS[ME], MEMBERS[PEER]]


async def test_a_head_that_the_others_deny_stops_its_member_and_no_longer_asks_theirs(member: Member) -> None:
    await member.reconcile()
    assert member.etcd.urls != [OWN_URL]
    member.store.staleness = 60.0
    member.clock.move(60)
    member.answer = lambda: {"cluster": CLUSTER}
    with pytest.raises(Unavailable) as refused:
        await member.reconcile()
    assert (refused.value.code, member.unit.stops) == ("removed", 1)
    assert list(member.etcd.urls) == [OWN_URL]


async def test_a_member_that_the_others_have_removed_is_stopped_and_forgotten(member: Member) -> None:
    del member.etcd.listed[ME]
    await member.reconcile()
    assert (member.unit.stops, member.supervisor.data_directory) == (1, None)
    with pytest.raises(Unavailable) as refused:
        async with member.changer.forward("kv/range", b"{}"):
            pass
    assert refused.value.code == "no-member"


async def test_a_removed_member_is_not_asked_for_its_status(member: Member) -> None:
    await member.reconcile()
    assert OWN_URL in member.etcd.asked_for_status
    member.etcd.asked_for_status.clear()
    del member.etcd.listed[ME]
    await member.reconcile()
    assert member.etcd.asked_for_status == []


@pytest.mark.parametrize(
    ("fault", "is_offered"),
    [({}, True), ({"has_binary": False}, False), ({"problem": "port taken"}, False), ({"version": "3.3.27"}, False)],
)
async def test_a_head_offers_only_a_member_that_could_run(
    member: Member, fault: dict[str, object], *, is_offered: bool
) -> None:
    del member.etcd.listed[ME]
    await member.reconcile()
    await member.registry.set_peer_url(None)
    vars(member.unit).update(fault)
    await member.reconcile()
    assert member.is_retired != is_offered
    assert (member.supervisor.problem is None) == is_offered


async def test_a_new_member_that_does_not_answer_is_a_problem(member: Member) -> None:
    member.etcd.listed[ME] = replace(MEMBERS[ME], name="", learner=True)
    member.etcd.refusal = Unavailable("the member does not answer")
    with pytest.raises(Unavailable, match="Check the firewalls"):
        await member.reconcile()
    assert "Check the firewalls" in str(member.supervisor.problem)


async def test_an_evicted_head_gets_no_signature_and_its_member_no_request(member: Member) -> None:
    assert member.supervisor.answers.cross_sign_ca(PEER)
    assert member.changer.member_url(MEMBERS[PEER])
    await member.store.update(Kind.HEAD, PEER, evicted=True)
    await member.registry.load()
    assert member.supervisor.answers.cross_sign_ca(PEER) is None
    assert member.changer.member_url(MEMBERS[PEER]) is None


async def test_a_member_with_former_settings_keeps_them_and_its_url_until_its_turn(member: Member) -> None:
    former = make_local_member(Config(), SimpleNamespace(uid=ME, address="192.0.2.77"), member.state)
    member.unit.settings = render_settings(former, "")
    member.etcd.own_url = former.client_url
    await member.registry.set_peer_url(former.peer_url)
    for _ in range(2):
        await member.reconcile()
    assert (member.unit.starts, member.registry.members.heads[ME].peer_url) == (0, former.peer_url)
    (restart,) = member.planned
    await restart()
    assert (member.unit.starts, member.registry.members.heads[ME].peer_url) == (1, HEADS[ME].peer_url)


async def test_an_etcd_that_is_older_than_the_last_known_version_of_the_cluster_is_not_started(member: Member) -> None:
    member.etcd.own_url = OWN_URL
    for member.etcd.version in ("3.6.0", "not_decided"):
        await member.reconcile()
    member.etcd.own_url = None
    member.unit.version = "3.5.32"
    member.unit.starts = 0
    with pytest.raises(Unavailable, match=r"runs at version 3\.6, which is newer"):
        await member.reconcile()
    assert (member.unit.starts, member.unit.stops) == (0, 1)


async def test_a_refused_start_is_repeated_only_after_an_interval(member: Member) -> None:
    member.unit.refuses = True
    for _ in range(2):
        with pytest.raises(Unavailable, match="too old"):
            await member.reconcile()
    assert member.unit.starts == 1
    member.unit.refuses = False
    member.clock.move(REFUSED_START_INTERVAL)
    await member.reconcile()
    assert (member.unit.starts, member.supervisor.problem) == (2, None)


@pytest.mark.parametrize(
    ("action", "code", "seconds", "working", "moves"),
    [
        (MemberAction.REMOVE, "unhealthy", REFUSAL_TIMEOUT, [ME, PEER, OTHER], [2]),
        (MemberAction.REMOVE, "unhealthy", REFUSAL_TIMEOUT - 1, [ME, PEER, OTHER], []),
        (MemberAction.REMOVE, "unhealthy", REFUSAL_TIMEOUT, [ME, PEER], []),
        (MemberAction.REMOVE, "no-space", REFUSAL_TIMEOUT, [ME, PEER, OTHER], []),
        (MemberAction.PROMOTE, "unhealthy", REFUSAL_TIMEOUT, [ME, PEER, OTHER], []),
    ],
)
async def test_the_lead_moves_only_if_etcd_keeps_calling_working_voters_unhealthy(
    member: Member, action: MemberAction, code: str, seconds: float, working: list[str], moves: list[int]
) -> None:
    async def probe(_listed: object) -> dict[int, object]:
        progress = MemberState(StatusResponse(leader=MEMBERS[ME].id), lags=False)
        return {MEMBERS[uid].id: progress for uid in working}

    member.etcd.listed = dict(MEMBERS)
    member.etcd.refusal = Unavailable("etcd refuses", code=code)
    member.changer.progress = SimpleNamespace(probe=probe)
    for _ in range(2):
        await member.changer.apply(EtcdMemberChange(action, OTHER, MEMBERS[OTHER].id))
        member.clock.move(seconds)
    assert member.etcd.new_leaders == moves


async def test_a_head_with_a_quorum_is_not_ready_while_its_vote_is_due(member: Member) -> None:
    keeper = VoteKeeper(
        member.changer, member.registry, member.store, lambda: ALL_UP, member.database.remove_own_member
    )
    member.etcd.listed[ME] = replace(MEMBERS[ME], learner=True)
    assert "waits to become an etcd voter" in str(await keeper.problem())
    member.store.staleness = 60.0
    assert await keeper.problem() is None
    member.store.staleness = None
    member.etcd.listed[ME] = MEMBERS[ME]  # No pass has seen this yet.
    assert await keeper.problem() is None


async def test_the_member_of_an_evicted_head_runs_until_etcd_has_removed_it(member: Member) -> None:
    await member.store.update(Kind.HEAD, ME, evicted=True)
    await member.registry.load()
    await member.reconcile()
    assert member.unit.stops == 0
    del member.etcd.listed[ME]
    await member.reconcile()
    assert member.unit.stops == 1


async def test_a_revocation_closes_the_connections_of_the_member(member: Member) -> None:
    member.etcd.own_url = OWN_URL
    await member.reconcile()
    assert member.closings == 0
    member.has_revoked = True
    await member.reconcile()
    assert member.closings == 1


async def test_two_voters_are_assumed_unless_three_keep_their_votes(tmp_path: Path) -> None:
    member = Member(tmp_path)
    assert member.changer.may_have_two_voters, "the heads are not known yet"
    await member.load(ME, PEER, OTHER)
    await member.changer.read_members()
    assert not member.changer.may_have_two_voters
    await member.registry.set_peer_url(None)
    assert member.changer.may_have_two_voters


async def test_a_learner_that_does_not_start_in_time_loses_its_place(member: Member) -> None:
    await member.store.commit(Put(Kind.HEAD, OTHER, to_builtins(HEADS[OTHER])))
    await member.registry.load()
    member.etcd.listed[PEER] = replace(MEMBERS[PEER], name="", learner=True)
    assert await member.next_change(leader=ME) is None
    member.clock.move(3600)  # A pause of the agent.
    for _ in range(4):
        assert await member.next_change(leader=ME) is None
        member.clock.move(LEARNER_TIMEOUT / 4)
    await member.next_change(leader=ME)  # This pass notices the delay.
    assert await member.next_change(leader=ME) == EtcdMemberChange(MemberAction.REMOVE, PEER, MEMBERS[PEER].id)


async def test_a_head_without_a_quorum_forwards_no_request_to_its_member(member: Member) -> None:
    member.store.staleness = 60.0
    with pytest.raises(Unavailable, match="no connection to the quorum"):
        await forward_to_etcd(None, member.supervisor, member.store)


async def test_a_proof_of_removal_outweighs_a_quorum_from_seconds_ago(member):
    member.clock.move(60)
    member.answer = lambda: {"cluster": CLUSTER}
    await member.supervisor.eviction.ask_other_heads()
    with pytest.raises(Unavailable, match="was removed"):
        await member.reconcile()
    member.answer = lambda: {"cluster": CLUSTER, "signature": "signed"}
    await member.reconcile()
    assert member.registry.state == "member"
