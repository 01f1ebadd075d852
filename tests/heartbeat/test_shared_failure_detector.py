"""The heads agree in the database on which heads are down."""

from dataclasses import replace

import pytest

from agent.base.errors import Unavailable
from agent.config import Config, LiveConfig
from agent.config.sections import HeartbeatConfig
from agent.heartbeat.failure_detector import FailureDetector
from agent.heartbeat.monitored_peer import MonitoredPeer
from agent.heartbeat.verdicts import DownRecord, SharedFailureDetector, is_disproved
from agent.peers.head_status import ClusterView, HeadState, QuorumState
from agent.records.etcd.quorum_check import ELECTION_TIME, FORWARDED_INTERVAL
from agent.records.record import Kind, Record
from agent.records.record_store import ABSENT, Delete, Put
from tests.support.fakes.clock import StillClock
from tests.support.fakes.cluster_members import ME, OTHER, PEER, UNKNOWN_UID, head, members
from tests.support.fakes.memory_store import MemoryStore
from tests.support.logs import log_lines

UIDS = (ME, PEER, OTHER)
UP, SUSPECT, DOWN, UNKNOWN = HeadState.UP, HeadState.SUSPECT, HeadState.DOWN, HeadState.UNKNOWN


class SharedHeads:
    """Heads that exchange heartbeats, and share one database."""

    def __init__(self, *uids: str, shared: bool = True) -> None:
        self.clock = StillClock()
        self.store = MemoryStore(backend="etcd" if shared else "sqlite")
        self.members = members({uid: head() for uid in uids if uid != ME})
        self.detectors: dict[str, FailureDetector] = {}
        self.verdicts: dict[str, SharedFailureDetector] = {}
        self.alive: set[str] = set()
        for uid in uids:
            self.start(uid, "first")

    def start(self, uid: str, boot: str) -> None:
        detector = FailureDetector(lambda: self.members, uid, LiveConfig(Config()), self.clock, f"{boot} of {uid}")
        self.detectors[uid] = detector
        self.verdicts[uid] = SharedFailureDetector(self.store, lambda: self.members, detector, self.clock)
        self.alive.add(uid)

    async def wait(self, seconds: float, *deaf: str) -> None:
        """Let time pass. The `deaf` heads send heartbeats, but receive none."""
        for quarter in range(round(seconds * 4)):
            self.clock.move(0.25)
            for uid in sorted(self.alive):
                self.detectors[uid].tick()
                if quarter % 4 == 3:
                    beat = self.detectors[uid].next_heartbeat()
                    for other in self.alive - {uid, *deaf}:
                        self.detectors[other].receive(beat, self.clock.monotonic())
            await self.settle()

    async def settle(self) -> None:
        """Run the loops until none has anything to do."""
        while awake := [uid for uid in sorted(self.alive) if self.verdicts[uid].changed.is_set()]:
            for uid in awake:
                self.verdicts[uid].changed.clear()
                await self.verdicts[uid].reconcile()

    def look(self, uid: str = ME) -> ClusterView:
        return self.verdicts[uid].cluster_view(replace(self.members, self_uid=uid), self.clock.now())

    def states(self, of: str) -> dict[str, HeadState]:
        return {uid: self.look(uid).statuses[of].state for uid in sorted(self.alive) if uid != of}

    async def records(self) -> list[Record]:
        return await self.store.list_records(Kind.VERDICT)


@pytest.fixture
async def three() -> SharedHeads:
    heads = SharedHeads(*UIDS)
    await heads.wait(3)
    assert heads.look().source == "agreed"
    return heads


async def test_one_head_writes_the_record_and_all_report_it(three: SharedHeads) -> None:
    three.alive.discard(OTHER)
    await three.wait(6)
    (record,) = await three.records()
    assert (record.uid, record.body["clean"]) == (OTHER, False)
    assert record.body["boot"] == f"first of {OTHER}"
    mine, theirs = (three.look(uid).statuses[OTHER] for uid in (ME, PEER))
    assert (mine.state, mine.since, mine.last_seen) == (DOWN, record.body["since"], record.body["last_seen"])
    assert (theirs.state, theirs.since, theirs.last_seen) == (mine.state, mine.since, mine.last_seen)
    before = three.store.revision
    await three.wait(30)
    assert three.store.revision == before, "a verdict is written once"


async def test_without_a_record_a_silent_head_is_suspect(three: SharedHeads) -> None:
    three.alive.discard(OTHER)
    for uid in (ME, PEER):
        three.detectors[uid].on_change(lambda *_: three.verdicts[ME].changed.clear())
        three.detectors[uid].on_change(lambda *_: three.verdicts[PEER].changed.clear())
    await three.wait(6)
    assert three.states(OTHER) == {ME: SUSPECT, PEER: SUSPECT}
    await three.verdicts[PEER].reconcile()
    await three.settle()
    assert three.states(OTHER) == {ME: DOWN, PEER: DOWN}


async def test_a_full_database_does_not_hide_a_dead_head(three: SharedHeads) -> None:
    three.store.full = True
    three.alive.discard(OTHER)
    await three.wait(6)
    assert (three.states(OTHER), three.look().source) == ({ME: DOWN, PEER: DOWN}, "local")
    three.store.full = False
    await three.verdicts[ME].reconcile()
    await three.settle()
    assert (three.states(OTHER), three.look().source) == ({ME: DOWN, PEER: DOWN}, "agreed")


async def test_the_record_is_deleted_when_the_head_returns(three: SharedHeads) -> None:
    three.alive.discard(OTHER)
    await three.wait(6)
    three.start(OTHER, "second")
    await three.wait(2)
    assert three.states(OTHER) == {ME: DOWN, PEER: DOWN}
    await three.wait(2)
    assert three.states(OTHER) == {ME: UP, PEER: UP}
    assert await three.records() == []


async def test_a_wrong_record_is_deleted(three: SharedHeads) -> None:
    body = {"boot": f"first of {OTHER}", "seq": 0, "since": "then", "by": PEER}
    await three.store.commit(Put(Kind.VERDICT, OTHER, body, expect=ABSENT))
    await three.settle()
    assert await three.records() == []
    assert three.states(OTHER) == {ME: UP, PEER: UP}


async def test_a_record_newer_than_the_last_heartbeat_is_kept(three: SharedHeads) -> None:
    body = {"boot": f"first of {OTHER}", "seq": 10_000, "since": "then", "by": PEER, "clean": True}
    await three.store.commit(Put(Kind.VERDICT, OTHER, body, expect=ABSENT))
    await three.settle()
    assert len(await three.records()) == 1
    assert three.states(OTHER) == {ME: DOWN, PEER: DOWN}
    assert three.look().stopped_for == {OTHER: 0.0}


async def test_a_deleted_record_is_not_repeated_at_once(three: SharedHeads) -> None:
    three.alive -= {OTHER}
    await three.wait(6)
    (record,) = await three.records()
    await three.store.commit(Delete(Kind.VERDICT, OTHER, record.revision))
    await three.settle()
    assert await three.records() == []
    assert three.states(OTHER) == {ME: SUSPECT, PEER: SUSPECT}
    await three.wait(6)
    for uid in (ME, PEER):
        await three.verdicts[uid].reconcile()
    assert [again.uid for again in await three.records()] == [OTHER]


async def test_the_delay_before_a_repeated_record_grows(three: SharedHeads) -> None:
    written = []
    three.store.on_change(lambda kinds: written.append(three.clock.monotonic()) if Kind.VERDICT in kinds else None)
    for _ in range(120):
        await three.wait(5, ME)
        three.verdicts[ME].changed.set()  # The loop's own interval.
    assert 2 * 5 <= len(written) <= 2 * 2 * 8, "each verdict on two heads is written and taken back"
    await three.wait(4)
    assert three.states(OTHER) == {ME: UP, PEER: UP}


async def test_a_head_that_starts_later_knows_of_an_announced_stop(three: SharedHeads) -> None:
    farewell = three.detectors[OTHER].next_heartbeat(stopping=True)
    three.alive.discard(OTHER)
    three.detectors[PEER].receive(farewell, three.clock.monotonic())
    await three.settle()
    assert three.states(OTHER) == {ME: DOWN, PEER: DOWN}
    three.start(ME, "second")
    three.verdicts[ME].changed.set()
    await three.wait(2)
    assert three.look().statuses[OTHER].state is DOWN
    assert OTHER in three.look().stopped_for


async def test_a_deaf_head_is_overruled_by_the_others(three: SharedHeads) -> None:
    await three.wait(20, ME)
    assert await three.records() == []
    assert three.states(OTHER) == {ME: SUSPECT, PEER: UP}


async def test_without_a_quorum_each_head_reports_its_own_observation(three: SharedHeads) -> None:
    three.store.staleness = 1.0
    three.alive.discard(OTHER)
    await three.wait(6)
    assert await three.records() == []
    assert (three.look().source, three.states(OTHER)) == ("local", {ME: DOWN, PEER: DOWN})
    three.store.staleness = None
    three.verdicts[PEER].changed.set()
    await three.settle()
    assert (three.look().source, three.states(OTHER)) == ("agreed", {ME: DOWN, PEER: DOWN})


@pytest.mark.parametrize(
    "timeouts", [HeartbeatConfig(), HeartbeatConfig(0.25, 0.75, 1.0), HeartbeatConfig(0.5, 1.5, 2.0)]
)
def test_a_head_that_is_cut_off_calls_nobody_down(timeouts: HeartbeatConfig) -> None:
    clock = StillClock()
    cluster = members({PEER: head(), OTHER: head()})
    live = LiveConfig(Config(heartbeat=timeouts))
    cut_at = clock.monotonic() + 5
    quorum_ends = cut_at + FORWARDED_INTERVAL + ELECTION_TIME
    own = FailureDetector(lambda: cluster, ME, live, clock, can_write=lambda: clock.monotonic() <= quorum_ends)
    others = [FailureDetector(lambda: cluster, uid, live, clock) for uid in (PEER, OTHER)]
    states: list[HeadState] = []
    own.on_change(lambda peer, _before: states.append(peer.state))
    while clock.monotonic() < cut_at + 30:
        clock.move(timeouts.interval)
        own.tick()
        if clock.monotonic() < cut_at:
            for other in others:
                own.receive(other.next_heartbeat(), clock.monotonic())
    assert states == [UP, UP, SUSPECT, SUSPECT, UNKNOWN, UNKNOWN]


async def test_the_survivor_of_two_heads_reports_the_other_as_down() -> None:
    heads = SharedHeads(ME, PEER)
    await heads.wait(3)
    heads.alive.discard(PEER)
    heads.store.staleness = 0.0
    await heads.wait(6)
    assert (heads.look().source, heads.look().quorum_state, heads.states(PEER)) == (
        "local",
        QuorumState.MAJORITY,
        {ME: DOWN},
    )
    assert await heads.records() == []


async def test_a_single_head_writes_no_records() -> None:
    heads = SharedHeads(*UIDS, shared=False)
    await heads.wait(3)
    heads.alive.discard(OTHER)
    await heads.wait(6)
    assert await heads.records() == []
    assert (heads.look().source, heads.states(OTHER)) == ("local", {ME: DOWN, PEER: DOWN})


async def test_the_record_of_a_removed_head_is_deleted(three: SharedHeads) -> None:
    body = {"boot": "b", "seq": 1, "since": "then", "by": PEER}
    await three.store.commit(Put(Kind.VERDICT, UNKNOWN_UID, body, expect=ABSENT))
    await three.settle()
    assert await three.records() == []


async def test_each_head_reports_itself_as_up(three: SharedHeads) -> None:
    body = {"boot": "b", "seq": 10_000, "since": "then", "by": PEER}
    await three.store.commit(Put(Kind.VERDICT, ME, body, expect=ABSENT))
    await three.verdicts[ME].reconcile()
    assert three.look().statuses[ME].state is UP


async def test_an_invalid_record_is_ignored(three: SharedHeads) -> None:
    await three.store.commit(Put(Kind.VERDICT, OTHER, {"seq": "x"}, expect=ABSENT))
    with log_lines() as lines:
        await three.settle()
    assert three.states(OTHER) == {ME: UP, PEER: UP}
    assert "Record unreadable" in {line["event"] for line in lines}


async def test_an_unavailable_database_raises_unavailable(three: SharedHeads) -> None:
    three.store.problem = "gone"
    with pytest.raises(Unavailable):
        await three.verdicts[ME].reconcile()


@pytest.mark.parametrize(
    ("judged", "disproved"),
    [
        (("b", 6, UP, True), True),
        (("c", 1, UP, True), True),
        (("b", 5, UP, True), False),
        (("b", 6, SUSPECT, True), False),
        (("b", 6, UP, False), False),
    ],
)
def test_only_a_newer_direct_heartbeat_disproves_a_record(
    judged: tuple[str, int, HeadState, bool], *, disproved: bool
) -> None:
    boot, seq, state, hears = judged
    peer = MonitoredPeer(OTHER, 0.0, state=state, run_id=boot, seq=seq)
    assert is_disproved(DownRecord("b", 5, "then", PEER), peer, is_heard=hears) is disproved


@pytest.mark.parametrize("since", ["yesterday", "2030-05-01T12:00:00"])
async def test_a_record_with_an_invalid_time_counts_without_it(three: SharedHeads, since: str) -> None:
    """The doctor compares the time with the clock."""
    three.alive.discard(OTHER)
    await three.wait(6)
    (record,) = await three.records()
    await three.store.commit(Put(Kind.VERDICT, OTHER, {**record.body, "since": since}))
    await three.settle()
    status = three.look().statuses[OTHER]
    assert status.state is DOWN
    assert not status.since
