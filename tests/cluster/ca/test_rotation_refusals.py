"""When a head of a cluster does not rotate its CA, and when it keeps the former one."""

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from agent.base.errors import AgentError, Conflict
from agent.base.jobs.loops import Pause
from agent.cluster.ca.rotation import TURN_TIMEOUT, CaRotation
from agent.cluster.state.ca_files import CaFiles
from agent.cluster.state.directories import Membership
from agent.peers.membership_state import Evidence
from agent.peers.messages import PeerResponse
from agent.records.record import Kind
from agent.records.record_store import Delete
from agent.tls.certificate_authority import make_ca
from tests.cluster.crashes import failing_sync
from tests.cluster.memory_member import HEADS, MemoryMember, voter
from tests.support.fakes.cluster_members import ME, OTHER, PEER
from tests.support.machine.disks import DISKS

pytestmark = pytest.mark.timeout(60)  # A rotation that misses its deadline waits for ever.

OWN_CA = HEADS[ME].ca_pem
FORMER_CA = make_ca(ME).certificate_pem
PEER_ROTATES = {"ca_pem": make_ca(PEER).certificate_pem + HEADS[PEER].ca_pem}


class SlowDisk:
    """The state disk. A test decides what happens before the result of a read arrives."""

    def __init__(self) -> None:
        self.run = DISKS.state.run
        self.after_read: Callable[[], Awaitable[object]] | None = None

    async def attempt(self, what: str, read: Callable[[], object]) -> object:
        result = await DISKS.state.attempt(what, read)
        if (interleaved := self.after_read) is not None:
            self.after_read = None
            await interleaved()
        return result


class Member(MemoryMember):
    """A head with its `CaRotation`. It also stands for the other heads, its `VoteKeeper` and its `Interruptions`."""

    def __init__(self, state: Path) -> None:
        super().__init__(state)
        self.files = CaFiles(state, ME)
        self.signers = {PEER, OTHER}
        self.has_turn = True
        self.can_give_up_member = True
        self.database.config = SimpleNamespace(state=SimpleNamespace(directory=state))
        self.database.identity = lambda: HEADS[ME]
        self.database.clock = self
        self.database.etcd = self.database.etcd_client = object()
        self.disk = SlowDisk()
        disks = SimpleNamespace(state=self.disk)
        self.rotation = CaRotation(disks, self.database, self.registry, self, self.backups, self.restart, self, self)

    def monotonic(self) -> float:
        """Each wait has timed out at the next look."""
        self.clock.move(TURN_TIMEOUT)
        return self.clock.monotonic()

    async def request(self, *_: object, head: str, **__: object) -> PeerResponse:
        return PeerResponse(200, {"data": {"signature": "signed" if head in self.signers else None}})

    async def prepare_shutdown(self) -> None:
        if self.can_give_up_member:
            await self.database.remove_own_member()

    @contextlib.asynccontextmanager
    async def turn(self, work: str) -> AsyncIterator[None]:
        if not self.has_turn:
            raise Conflict(f"cannot {work}: another head has the turn", code="turn")
        yield

    async def own_cas(self) -> object:
        return (await self.store.body(Kind.HEAD, ME))["ca_pem"]

    async def refusal(self) -> str:
        """Return the code with which a rotation is refused. The head keeps its CA."""
        with pytest.raises(AgentError) as refused:
            await self.rotation.rotate()
        assert await self.own_cas() == OWN_CA
        assert self.files.read_former() is None
        return refused.value.code

    async def await_last_step(self) -> None:
        """Be a head whose agent has restarted with its new CA."""
        (self.state / "ca-former.pem").write_text(FORMER_CA)
        await self.store.update(Kind.HEAD, ME, ca_pem=OWN_CA + FORMER_CA)
        await self.registry.load()

    async def remove_third_head(self) -> None:
        await self.store.commit(Delete(Kind.HEAD, OTHER))
        await self.registry.load()
        self.database.etcd_members = [voter(ME), voter(PEER)]


@pytest.fixture
async def member(tmp_path: Path) -> Member:
    member = Member(tmp_path)
    await member.load(ME, PEER, OTHER)
    return member


async def test_a_head_rotates_once_at_a_time(member: Member) -> None:
    await member.await_last_step()
    with pytest.raises(Conflict, match="still running"):
        await member.rotation.rotate()


async def test_of_two_simultaneous_requests_the_second_is_refused(member: Member) -> None:
    async def rotate_again() -> None:
        with pytest.raises(Conflict, match="still running"):
            await member.rotation.rotate()

    member.database.meanwhile["members"] = rotate_again
    await member.rotation.rotate()
    assert member.restarts == 1


async def test_an_evicted_head_does_not_rotate(member: Member) -> None:
    member.registry.record_evidence({PEER: Evidence.REMOVED})
    assert await member.refusal() == "unavailable"


async def test_a_head_does_not_rotate_during_other_changes(member: Member) -> None:
    async with member.backups.exclusive("restore a backup"):
        assert await member.refusal() == "busy"
    member.memberships.begin_change(member.memberships.create(Membership(leaving=True)))
    assert await member.refusal() == "busy"


async def test_a_head_does_not_rotate_if_the_others_would_not_learn_of_it(member: Member) -> None:
    member.database.etcd = member.database.etcd_client = None
    assert await member.refusal() == "not-a-cluster"


async def test_a_head_does_not_rotate_unless_all_others_sign_its_ca(member: Member) -> None:
    member.signers = {PEER}
    assert await member.refusal() == "unreachable"


@pytest.mark.parametrize("state", [{"healthy": False}, {"is_voter": False}])
async def test_a_head_does_not_rotate_unless_all_members_are_ready(member: Member, state: dict[str, bool]) -> None:
    member.database.etcd_members = [voter(ME), voter(PEER), replace(voter(OTHER), **state)]
    assert await member.refusal() == "unreachable"


async def test_a_head_does_not_rotate_out_of_turn(member: Member) -> None:
    member.has_turn = False
    assert await member.refusal() == "turn"


async def test_one_of_two_heads_keeps_its_member_while_the_other_rotates(member: Member) -> None:
    await member.remove_third_head()
    await member.store.update(Kind.HEAD, PEER, **PEER_ROTATES)
    assert await member.refusal() == "busy"
    assert voter(ME) in member.database.etcd_members


async def test_one_of_two_heads_rotates_only_without_its_member(member: Member) -> None:
    await member.remove_third_head()
    member.can_give_up_member = False
    assert await member.refusal() == "unavailable"


async def test_of_two_heads_that_publish_a_ca_at_once_the_second_is_refused(member: Member) -> None:
    member.store.before_commit = partial(member.store.update, Kind.HEAD, PEER, **PEER_ROTATES)
    assert await member.refusal() == "busy"


async def test_a_rotation_keeps_a_concurrent_change_of_the_record(member: Member) -> None:
    member.store.before_commit = partial(member.store.update, Kind.HEAD, ME, description="new")
    await member.rotation.rotate()
    assert (await member.store.body(Kind.HEAD, ME))["description"] == "new"


async def test_a_ca_that_was_never_published_is_not_used(member: Member) -> None:
    member.files.make_next()
    await member.rotation.reconcile()
    assert member.restarts == 0


async def test_the_former_ca_stays_until_the_agent_has_restarted(member: Member) -> None:
    await member.rotation.rotate()
    await member.rotation.reconcile()
    assert member.files.read_former() == OWN_CA


@pytest.mark.parametrize("state", ["hung", "given up"])
async def test_the_former_ca_stays_until_the_member_is_back(member: Member, state: str) -> None:
    await member.remove_third_head()
    await member.await_last_step()
    if state == "hung":
        member.database.hung = {ME}
    else:
        member.database.etcd_members = [voter(PEER)]
    assert isinstance(await member.rotation.reconcile(), Pause)
    assert await member.own_cas() == OWN_CA + FORMER_CA
    member.database.hung = set()
    member.database.etcd_members = [voter(ME), voter(PEER)]
    await member.rotation.reconcile()
    assert await member.own_cas() == OWN_CA


async def test_the_former_ca_stays_while_the_database_has_a_problem(member: Member) -> None:
    await member.await_last_step()
    member.store.problem = "etcd has reached its quota"
    assert isinstance(await member.rotation.reconcile(), Pause)


async def test_a_head_that_is_removed_during_its_rotation_does_not_write_its_record_again(member: Member) -> None:
    member.database.meanwhile["members"] = partial(member.store.commit, Delete(Kind.HEAD, ME))
    with pytest.raises(AgentError, match="has no record"):
        await member.rotation.rotate()


async def test_a_rotation_that_overtakes_the_periodic_check_is_not_repeated(member: Member) -> None:
    member.files.make_next()
    member.disk.after_read = member.rotation.rotate
    await member.rotation.reconcile()
    assert member.restarts == 1


async def test_no_request_overtakes_another_one(member: Member) -> None:
    async def rotate_again() -> None:
        with pytest.raises(Conflict, match="still running"):
            await member.rotation.rotate()

    member.disk.after_read = rotate_again
    await member.rotation.rotate()
    await rotate_again()
    assert member.restarts == 1


async def test_a_rotation_that_overtakes_the_periodic_check_keeps_the_former_ca(member: Member) -> None:
    member.disk.after_read = member.rotation.rotate
    await member.rotation.reconcile()
    assert member.files.read_former() == OWN_CA


async def test_an_interrupted_rotation_does_not_restart_the_agent_during_a_restore(member: Member) -> None:
    await member.store.update(Kind.HEAD, ME, ca_pem=member.files.make_next() + OWN_CA)
    await member.registry.load()
    async with member.backups.exclusive("restore a backup"):
        assert isinstance(await member.rotation.reconcile(), Pause)
    await member.rotation.reconcile()
    assert member.restarts == 1


async def test_the_agent_restarts_with_a_new_key_whose_sync_has_failed(member: Member) -> None:
    with failing_sync((member.state / "ca.key").exists):
        await member.rotation.rotate()
    assert member.restarts == 1
