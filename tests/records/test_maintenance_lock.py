"""One head at a time removes files or cleans the database, and a head that has lost the lock stops."""

import asyncio
from collections.abc import Coroutine
from contextlib import AbstractAsyncContextManager, suppress
from typing import Any, override

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from agent.base.errors import Conflict, PreconditionFailed, Unavailable
from agent.records.maintenance_lock import (
    LOCK_TTL,
    LONGEST_STEP,
    MAINTENANCE_LOCK,
    LockRecord,
    MaintenanceLock,
    RenewableLock,
    takeover_reason,
)
from agent.records.record import Kind, Record
from agent.records.record_store import ABSENT, Put
from tests.base.skipping_loop import without_waiting
from tests.support.examples import scale_examples
from tests.support.fakes.clock import StillClock
from tests.support.fakes.interleaved_store import InterleavedStore
from tests.support.fakes.memory_store import MemoryStore

A, B, C = "a" * 32, "b" * 32, "c" * 32


class Heads:
    """Some heads' agents over one store, with one clock for all."""

    def __init__(self) -> None:
        self.store = MemoryStore(backend="etcd")
        self.clock = StillClock()
        self.gone: set[str] = set()

    def start(self, uid: str) -> MaintenanceLock:
        """A head's agent, begun anew."""
        return MaintenanceLock(self.store, uid, self.clock, self.gone.__contains__)


@pytest.fixture
def heads() -> Heads:
    """Heads that nothing is wrong with."""
    return Heads()


async def test_a_held_lock_is_refused_with_its_holder_and_work(heads: Heads) -> None:
    await heads.start(A).acquire("clean the database")
    with pytest.raises(Conflict) as refused:
        await heads.start(B).acquire("remove unused files")
    assert refused.value.code == "busy"
    assert A in refused.value.reason
    assert "clean the database" in refused.value.reason
    assert refused.value.data == {"holder": A, "work": "clean the database", "since": "2030-05-01T12:00:00.000Z"}


async def test_one_of_several_concurrent_heads_gets_the_lock(heads: Heads) -> None:
    class Slow(MemoryStore):
        @override
        async def get(self, kind: Kind, uid: str) -> Record | None:
            found = await super().get(kind, uid)
            await asyncio.sleep(0)
            return found

    heads.store = Slow(backend="etcd")
    for askers in ((A, B, C), (B, C)):  # the second time, over the lock of a head that is down
        asked = [heads.start(uid).acquire("clean") for uid in askers]
        got = await asyncio.gather(*asked, return_exceptions=True)
        assert [type(one) for one in got] == [RenewableLock, *[Conflict] * (len(askers) - 1)]
        heads.gone = {A}


async def test_release_is_repeated_until_the_database_answers(heads: Heads) -> None:
    class Restarting(MemoryStore):
        away = False

        @override
        async def get(self, kind: Kind, uid: str) -> Record | None:
            if self.away:
                self.away = False
                raise Unavailable("no quorum", code="no-quorum")
            return await super().get(kind, uid)

    heads.store = store = Restarting(backend="etcd")
    async with heads.start(A).hold("restart a member"):
        store.away = True
    async with heads.start(B).hold("restart another"):
        pass


async def test_a_released_lock_is_free(heads: Heads) -> None:
    async with heads.start(A).hold("clean"):
        pass
    assert await heads.store.get(Kind.LOCK, MAINTENANCE_LOCK) is None
    await heads.start(B).acquire("clean")


async def test_each_renewal_increases_the_token(heads: Heads) -> None:
    lock = await heads.start(A).acquire("clean")
    tokens = [lock.fencing_token]
    for _ in range(3):
        await lock.renew()
        tokens.append(lock.fencing_token)
    assert tokens == sorted(set(tokens))
    record = await heads.store.get(Kind.LOCK, MAINTENANCE_LOCK)
    assert record is not None
    assert (record.body["beat"], record.revision, record.body["holder"]) == (3, tokens[-1], A)


async def test_a_restore_is_no_takeover(heads: Heads) -> None:
    lock = await heads.start(A).acquire("clean")
    record = await heads.store.get(Kind.LOCK, MAINTENANCE_LOCK)
    await heads.store.commit(Put(Kind.LOCK, MAINTENANCE_LOCK, record.body))
    with pytest.raises(Conflict, match="the database was restored"):
        await lock.renew()


async def test_the_lock_of_a_head_that_is_down_is_taken_over(heads: Heads) -> None:
    old = await heads.start(A).acquire("clean")
    heads.gone.add(A)
    new = await heads.start(B).acquire("remove files")
    with pytest.raises(Conflict, match=f"head {B} has taken over") as lost:
        await old.renew()
    assert lost.value.code == "lock-lost"
    await old.release()
    await new.renew()
    await new.release()


async def test_a_lock_without_renewal_is_taken_over_after_a_minute(heads: Heads) -> None:
    await heads.start(A).acquire("clean")
    observer = heads.start(B)
    heads.clock.move(10 * LOCK_TTL)  # nobody has looked yet
    for wait in (0.0, LOCK_TTL - 1):
        heads.clock.move(wait)
        with pytest.raises(Conflict):
            await observer.acquire("clean")
    heads.clock.move(1)
    await observer.acquire("clean")


async def test_a_renewed_lock_is_never_taken_over(heads: Heads) -> None:
    lock, observer = await heads.start(A).acquire("clean"), heads.start(B)
    for _ in range(10):
        with pytest.raises(Conflict):
            await observer.acquire("clean")
        heads.clock.move(LOCK_TTL - 1)
        await lock.renew()


async def test_a_change_of_the_wall_clock_does_not_matter(heads: Heads) -> None:
    await heads.start(A).acquire("clean")
    observer = heads.start(B)
    for _ in range(2):
        with pytest.raises(Conflict):
            await observer.acquire("clean")
        heads.clock.set_back(-100 * LOCK_TTL)


async def test_a_restarted_agent_takes_its_old_lock_at_once(heads: Heads) -> None:
    await heads.start(A).acquire("clean")
    await heads.start(A).acquire("clean")


async def test_the_lock_excludes_other_work_of_the_same_agent(heads: Heads) -> None:
    locks = heads.start(A)
    async with locks.hold("clean"):
        heads.clock.move(10 * LOCK_TTL)
        with pytest.raises(Conflict):
            await locks.acquire("remove files")


@without_waiting
async def test_an_agent_can_take_the_lock_that_it_could_not_release(heads: Heads) -> None:
    locks = heads.start(A)
    async with locks.hold("clean"):
        heads.store.staleness = 1.0
    heads.store.staleness = None
    assert await heads.store.get(Kind.LOCK, MAINTENANCE_LOCK) is not None
    await locks.acquire("clean")


async def test_changes_are_committed_together_with_the_renewal(heads: Heads) -> None:
    lock = await heads.start(A).acquire("clean")
    change = Put(Kind.IMAGE, C, {}, expect=ABSENT)
    await lock.renew(change)
    with pytest.raises(Conflict) as refused:
        await lock.renew(change)
    assert refused.value.code == "exists"
    with pytest.raises(PreconditionFailed):
        await lock.renew(Put(Kind.IMAGE, C, {"x": 1}, expect=99))
    await lock.renew()
    heads.gone.add(A)
    await heads.start(B).acquire("clean")
    with pytest.raises(Conflict) as lost:
        await lock.renew(Put(Kind.IMAGE, C, {"late": True}))
    assert lost.value.code == "lock-lost"
    image = await heads.store.get(Kind.IMAGE, C)
    assert image is not None
    assert image.body == {}


async def test_an_unreadable_lock_is_taken_over_after_a_minute(heads: Heads) -> None:
    await heads.store.commit(Put(Kind.LOCK, MAINTENANCE_LOCK, {"of": "another version"}))
    observer = heads.start(A)
    with pytest.raises(Conflict):
        await observer.acquire("clean")
    heads.clock.move(LOCK_TTL)
    await observer.acquire("clean")


async def test_without_quorum_there_is_no_lock(heads: Heads) -> None:
    heads.store.staleness = 3.0
    with pytest.raises(Unavailable):
        await heads.start(A).acquire("clean")


async def test_a_single_head_needs_no_lock() -> None:
    heads = Heads()
    heads.store = store = MemoryStore()
    async with heads.start(A).hold("remove unused files") as turn:
        await turn.renew()
        assert store.revision == 0
        await turn.renew(Put(Kind.IMAGE, B, {}))
    assert store.revision == 1


async def test_the_lock_is_lost_without_a_quorum(heads: Heads) -> None:
    store = heads.store
    async with heads.start(A).hold("clean the database") as turn:
        await turn.renew()
        store.staleness = 7.0
        with pytest.raises(Unavailable) as lost:
            await turn.renew()
        with pytest.raises(Unavailable) as refused:
            await heads.start(A).hold("clean the database").__aenter__()
        assert lost.value.code == refused.value.code == "no-quorum"
        store.staleness = None


async def test_renewal_fails_after_a_takeover(heads: Heads) -> None:
    store = heads.store
    async with heads.start(A).hold("clean the database") as turn:
        await store.commit(Put(Kind.LOCK, MAINTENANCE_LOCK, {"work": "x", "holder": B, "run": "1", "since": ""}))
        with pytest.raises(Conflict) as lost:
            await turn.renew()
        assert lost.value.code == "lock-lost"
    assert await store.get(Kind.LOCK, MAINTENANCE_LOCK) is not None


async def test_work_that_frees_space_continues_in_a_full_database(heads: Heads) -> None:
    store = heads.store
    async with heads.start(A).hold("clean the database", frees_space=True) as turn:
        store.full = True  # as when the lock itself took the last of it
        await turn.renew()
        with pytest.raises(Unavailable) as refused:
            await turn.renew(Put(Kind.IMAGE, B, {}))
        assert refused.value.code == "no-space"
        store.full = False
        await turn.renew()
    assert await store.get(Kind.LOCK, MAINTENANCE_LOCK) is None


async def test_other_work_stops_when_the_database_is_full(heads: Heads) -> None:
    store = heads.store
    async with heads.start(A).hold("remove unused files") as turn:
        store.full = True
        with pytest.raises(Unavailable, match="quota"):
            await turn.renew()
        store.full = False


HELD: dict[str, Any] = {"self_uid": A, "run": "1", "is_gone": False, "idle": 0.0}


@pytest.mark.parametrize(
    ("by", "facts"),
    [
        (LockRecord("clean", B, "1", ""), {"idle": LOCK_TTL}),
        (LockRecord("clean", B, "1", ""), {"is_gone": True}),
        (LockRecord("clean", A, "1", ""), {}),
        (LockRecord("clean", A, "2", ""), {}),
    ],
)
def test_lock_can_be_taken_over(by: LockRecord, facts: dict[str, Any]) -> None:
    assert takeover_reason(by, **{**HELD, **facts}) is not None


@pytest.mark.parametrize(
    ("by", "facts"),
    [
        (LockRecord("clean", B, "1", ""), {}),
        (LockRecord("clean", B, "2", ""), {"idle": LOCK_TTL - 0.1}),
    ],
)
def test_lock_cannot_be_taken_over(by: LockRecord, facts: dict[str, Any]) -> None:
    assert takeover_reason(by, **{**HELD, **facts}) is None


WHO = st.sampled_from([A, B, C])
Held = tuple[RenewableLock, AbstractAsyncContextManager[RenewableLock]]


class Workers(RuleBasedStateMachine):
    """Three heads work through batches under one lock, pausing anywhere, killed, judged down rightly or wrongly.

    What a batch is done with is committed with the proof of the lock, so it is done once, by the one who has it.
    """

    def __init__(self) -> None:
        super().__init__()
        self.runner = asyncio.Runner()
        self.heads = Heads()
        self.agents = {uid: self.heads.start(uid) for uid in (A, B, C)}
        self.held: dict[str, Held] = {}
        self.killed: list[Held] = []
        self.done: list[tuple[int, str, int]] = []
        """Of each batch: its number, who did it, and under which token."""

    @rule(uid=WHO)
    def acquire(self, uid: str) -> None:
        """Ask for the lock, unless it is held already as far as this head knows."""
        if uid not in self.held:
            holding = self.agents[uid].hold(f"work of {uid}")
            if lock := self._try(holding.__aenter__()):
                self.held[uid] = lock, holding

    @rule(uid=WHO)
    def act(self, uid: str) -> None:
        """Do the next batch, if the lock is still held; else stop at once."""
        if uid not in self.held:
            return
        lock, _ = self.held[uid]
        before, batch = self._valid(), len(self.done)
        if self._try(self._act(lock, batch)):
            assert before == [uid]
            self.done.append((batch, uid, lock.fencing_token))
        else:
            assert uid not in before
            self.release(uid)

    @rule(uid=WHO)
    def release(self, uid: str) -> None:
        """End the work; if the lock is somebody else's by now, it stays theirs."""
        others = [other for other in self._valid() if other != uid]
        if uid in self.held:
            _, holding = self.held.pop(uid)
            self.runner.run(holding.__aexit__(None, None, None))
        assert [other for other in self._valid() if other != uid] == others

    @rule(uid=WHO)
    def kill(self, uid: str) -> None:
        """The agent is killed and begins anew."""
        if uid in self.held:
            self.killed.append(self.held.pop(uid))  # nothing is done for it any more, not even its clearing up
        self.agents[uid] = self.heads.start(uid)

    @rule(uid=WHO)
    def judge(self, uid: str) -> None:
        """Everybody holds the head to be down, or up again; it need not be so."""
        self.heads.gone ^= {uid}

    @rule(seconds=st.sampled_from([1.0, LOCK_TTL / 2, LOCK_TTL]))
    def pause(self, seconds: float) -> None:
        """All stand still."""
        self.heads.clock.move(seconds)

    @invariant()
    def one_at_most_holds_it(self) -> None:
        """No two tokens are valid, every batch was done once, and tokens only grew."""
        assert len(self._valid()) <= 1
        assert [batch for batch, _, _ in self.done] == list(range(len(self.done)))
        tokens = [token for _, _, token in self.done]
        assert tokens == sorted(set(tokens))

    @override
    def teardown(self) -> None:
        self.runner.close()

    def _valid(self) -> list[str]:
        """The heads whose token is the lock's."""
        record = self.runner.run(self.heads.store.get(Kind.LOCK, MAINTENANCE_LOCK))
        return [uid for uid, (lock, _) in self.held.items() if record and lock.fencing_token == record.revision]

    @staticmethod
    async def _act(lock: RenewableLock, batch: int) -> bool:
        await lock.renew(Put(Kind.IMAGE, f"{batch:032d}", {}, expect=ABSENT))
        return True

    def _try[T](self, work: Coroutine[Any, Any, T]) -> T | None:
        try:
            return self.runner.run(work)
        except Conflict:
            return None


TestWorkers = Workers.TestCase
TestWorkers.settings = settings(max_examples=scale_examples(40), stateful_step_count=30)


async def pass_time(heads: Heads, rival: MaintenanceLock, seconds: float) -> bool:
    """Let another head ask for the lock every ten seconds. Returns whether it got it."""
    for _ in range(int(seconds // 10)):
        await asyncio.sleep(10)
        heads.clock.move(10)
        with suppress(Conflict):
            await rival.acquire("remove unused files")
            return True
    return False


@without_waiting
async def test_a_long_search_keeps_the_lock_but_not_for_ever() -> None:
    heads = Heads()
    rival = heads.start(B)
    async with heads.start(A).hold("remove unused files", searches=True) as lock:
        for _ in range(2):
            assert not await pass_time(heads, rival, LONGEST_STEP - LOCK_TTL)
            await lock.renew()
        assert await pass_time(heads, rival, LONGEST_STEP + 2 * LOCK_TTL)
        with pytest.raises(Conflict, match="taken over"):
            await lock.renew()


@without_waiting
async def test_other_work_loses_the_lock_after_a_minute_and_nothing_renews_a_released_one() -> None:
    heads = Heads()
    async with heads.start(A).hold("remove unused files", searches=True):
        await asyncio.sleep(LOCK_TTL)
    await asyncio.sleep(LOCK_TTL)
    assert asyncio.all_tasks() == {asyncio.current_task()}
    async with heads.start(A).hold("evict a head"):
        assert await pass_time(heads, heads.start(B), 2 * LOCK_TTL)


async def test_a_renewal_whose_answer_was_lost_does_not_cost_the_lock() -> None:
    store = InterleavedStore(backend="etcd")

    async def lose_answer() -> None:
        raise Unavailable("no answer")

    async with MaintenanceLock(store, A, StillClock(), lambda _: False).hold("clean the database") as lock:
        store.race("after commit", Kind.LOCK, lose_answer)
        with pytest.raises(Unavailable):
            await lock.renew()
        await lock.renew()
        assert (await store.body(Kind.LOCK, MAINTENANCE_LOCK))["beat"] == 2
