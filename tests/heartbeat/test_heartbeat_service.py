"""Sending heartbeats to the other members."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, MutableMapping
from contextlib import asynccontextmanager
from datetime import timedelta
from typing import Any, override

import pytest

from agent.base.errors import Unavailable
from agent.base.jobs.loops import Loops
from agent.base.text.formatting import rfc3339
from agent.config import Config, LiveConfig
from agent.config.sections import HeartbeatConfig as HeartbeatSection
from agent.heartbeat.failure_detector import JOIN_GRACE, FailureDetector
from agent.heartbeat.losses import LossHistory
from agent.heartbeat.message import HeartbeatMessage, decode
from agent.heartbeat.planned_stops import PlannedStops
from agent.heartbeat.service import HeartbeatService
from agent.heartbeat.verdicts import SharedFailureDetector
from agent.peers.head_registry import HeadRegistry
from agent.peers.head_status import HeadState
from agent.peers.messages import CREDENTIALS_CHANGED
from agent.records.record import Kind
from agent.records.record_store import Delete, Put
from agent.tls.cluster_members import Head
from tests.support.fakes.clock import StillClock
from tests.support.fakes.cluster_members import ME, OTHER, PEER, SOME_KEY
from tests.support.fakes.memory_state import MemoryState
from tests.support.fakes.memory_store import MemoryStore
from tests.support.fakes.peers import MemoryConnection, MemoryPeers, answers
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release


class CountingPeers(MemoryPeers):
    """Counts the connections."""

    def __init__(self) -> None:
        super().__init__()
        self.connections: dict[str, MemoryConnection] = {}
        self.stray = False
        """True if a connection ends with CancelledError."""
        self.times_out = False
        self.links = 0

    @override
    @asynccontextmanager
    async def open_heartbeat(self, uid: str) -> AsyncIterator[MemoryConnection]:
        """Count the connection."""
        self.links += 1
        if self.stray:
            raise asyncio.CancelledError
        if self.times_out:
            raise Unavailable("no answer", code="unreachable") from TimeoutError()
        async with super().open_heartbeat(uid) as connection:
            self.connections[uid] = connection
            yield connection


class Room:
    """A head that sends 100 heartbeats per second."""

    def __init__(self) -> None:
        self.live = live = LiveConfig(Config(heartbeat=HeartbeatSection(interval=0.01)))
        self.loops = Loops(DISKS)
        self.store, self.peers, self.clock = MemoryStore(), CountingPeers(), StillClock()
        clock = self.clock
        self.registry = HeadRegistry(self.store, ME, clock)
        self.detector = FailureDetector(lambda: self.registry.members, ME, live, clock)
        verdicts = SharedFailureDetector(self.store, lambda: self.registry.members, self.detector, clock)
        stops = PlannedStops(self.detector, LossHistory(self.detector, MemoryState(), clock), live, clock)
        self.heartbeat = HeartbeatService(
            live,
            self.registry,
            self.peers.open_heartbeat,
            self.detector,
            self.loops,
            clock,
            verdicts.is_down,
            stops.is_absence_planned,
        )

    async def know(self, *uids: str) -> None:
        """Add members."""
        for uid in uids:
            self.peers.heads.setdefault(uid, answers())
            await self.store.commit(Put(Kind.HEAD, uid, {"ssh_public": SOME_KEY}))
        await self.registry.load()

    async def forget(self, uid: str) -> None:
        """Remove a member."""
        await self.store.commit(Delete(Kind.HEAD, uid))
        await self.registry.load()

    async def retry_after(self, seconds: float) -> None:
        """Move the clock, and wait for a whole attempt to connect."""
        self.clock.move(seconds)
        links = self.peers.links
        await wait_for(lambda: self.peers.links > links + 1)

    def beats(self, uid: str) -> list[HeartbeatMessage]:
        """The heartbeats that a head received."""
        return [decode(frame) for frame in self.peers.frames.get(uid, [])]


@pytest.fixture
async def room() -> AsyncIterator[Room]:
    made = Room()
    await made.registry.publish_own_head(Head(SOME_KEY))
    task = asyncio.get_running_loop().create_task(made.heartbeat.run())
    yield made
    task.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await task


async def test_all_other_members_get_the_same_heartbeat(room: Room) -> None:
    await room.know(PEER, OTHER)
    await wait_for(lambda: min(len(room.beats(uid)) for uid in (PEER, OTHER)) > 5)
    together = set(room.peers.frames[PEER]) & set(room.peers.frames[OTHER])
    assert len(together) > 3  # one encoding for all
    assert ME not in room.peers.frames
    assert {beat.head for beat in room.beats(PEER)} == {ME}


async def test_a_longer_interval_does_not_count_as_a_stuck_loop(room: Room) -> None:
    room.live.config = Config(heartbeat=HeartbeatSection(interval=50.0, suspect=150.0, timeout=250.0))
    (loop,) = room.loops.all
    await wait_for(lambda: loop.interval == 50.0)
    assert room.loops.stuck_names(loop.last_run + 100.0) == []
    assert room.loops.stuck_names(loop.last_run + 151.0) == ["heartbeat"]


async def test_heartbeats_follow_the_list_of_members(room: Room) -> None:
    await room.know(PEER)
    await wait_for(lambda: room.beats(PEER))
    await room.know(OTHER)
    await wait_for(lambda: room.beats(OTHER))
    await room.forget(PEER)
    count, others = len(room.beats(PEER)), len(room.beats(OTHER))
    await wait_for(lambda: len(room.beats(OTHER)) > others + 5)
    assert len(room.beats(PEER)) <= count + 1


async def test_an_unreachable_head_does_not_delay_the_others(room: Room) -> None:
    room.peers.away[PEER] = "asleep"
    await room.know(PEER, OTHER)
    await wait_for(lambda: len(room.beats(OTHER)) > 5)
    del room.peers.away[PEER]
    await wait_for(lambda: room.beats(PEER))


async def test_a_broken_connection_is_opened_again(room: Room) -> None:
    await room.know(PEER)
    await wait_for(lambda: room.beats(PEER))
    room.peers.away[PEER] = "rebooting"
    await wait_for(lambda: room.peers.links > 1)
    count = len(room.beats(PEER))
    del room.peers.away[PEER]
    await wait_for(lambda: len(room.beats(PEER)) > count)


@pytest.mark.parametrize("restarting", [True, False])
async def test_no_heartbeat_follows_the_announced_stop(room: Room, *, restarting: bool) -> None:
    await room.know(PEER, OTHER)
    await wait_for(lambda: room.beats(PEER) and room.beats(OTHER))
    room.heartbeat.announce_stop(restarting=restarting)
    for uid in (PEER, OTHER):
        last = room.beats(uid)[-1]
        assert (last.stopping, last.restarting) == (True, restarting)
    count, links = len(room.beats(PEER)), room.peers.links
    await room.know("4fourth".ljust(32, "4"))
    await wait_for(lambda: room.peers.links > links)
    assert len(room.beats(PEER)) == count
    assert room.beats("4fourth".ljust(32, "4")) == []


async def test_a_removed_head_sends_no_heartbeats(room: Room) -> None:
    await room.know(PEER)
    await wait_for(lambda: room.beats(PEER))
    await room.forget(ME)
    await wait_for(lambda: room.heartbeat.connection_count == 0)
    links = room.peers.links
    await room.know(OTHER)
    for _ in range(50):
        await asyncio.sleep(0)
    assert room.peers.links == links


def output(lines: list[MutableMapping[str, Any]]) -> list[tuple[str, str]]:
    """Return the journal at its usual level, without what the set-up, its clock and a busy machine cause."""
    unrelated = ("Head has joined", "Agent was paused", "Periodic work overran its interval")
    lines = [line for line in lines if line["event"] not in unrelated]
    return [(line["event"], line["head_uid"]) for line in lines if line["log_level"] != "debug"]


async def test_a_short_outage_is_not_logged(room: Room) -> None:
    with log_lines() as lines:
        room.peers.away[PEER] = "rebooting"
        await room.know(PEER)
        await wait_for(lambda: room.peers.links > 2)
        del room.peers.away[PEER]
        await wait_for(lambda: room.beats(PEER))
    assert output(lines) == []


async def test_a_long_outage_is_logged_once_and_so_is_its_end(room: Room) -> None:
    with log_lines() as lines:
        room.peers.away[PEER] = "rebooting"
        await room.know(PEER)
        await wait_for(lambda: room.peers.links)
        room.clock.move(6)
        links = room.peers.links
        await wait_for(lambda: room.peers.links > links + 2)
        room.peers.away[PEER] = "something else now"
        links = room.peers.links
        await wait_for(lambda: room.peers.links > links + 2)
        del room.peers.away[PEER]
        await wait_for(lambda: room.beats(PEER))
    assert output(lines) == [("Heartbeats do not reach a head", PEER), ("Heartbeats reach a head again", PEER)]
    assert "systemctl status" in next(line["todo"] for line in lines if "todo" in line and "head_uid" in line)


@pytest.mark.parametrize("plan", ["maintenance", "stop"])
async def test_a_planned_outage_is_logged_only_when_it_is_overdue(room: Room, plan: str) -> None:
    allowed = room.live.config.heads.evict_after
    with log_lines() as lines:
        room.peers.away[PEER] = "rebooting"
        await room.know(PEER)
        if plan == "stop":
            room.heartbeat.receive(HeartbeatMessage(head=PEER, boot="run", seq=1, heard={}, stopped={}, stopping=True))
        else:
            until = rfc3339(room.clock.now() + timedelta(seconds=allowed))
            await room.store.commit(Put(Kind.HEAD, PEER, {"ssh_public": SOME_KEY, "maintenance": until}))
            await room.registry.load()
        await room.retry_after(0)
        await room.retry_after(allowed - 1)
        await room.retry_after(2)
        assert output(lines) == []
        await room.retry_after(room.live.config.heartbeat.timeout)
    assert output(lines) == [("Heartbeats do not reach a head", PEER)]


@pytest.mark.parametrize("end", ["it is heard", "it is overdue"])
async def test_a_head_that_joins_has_time_to_restart_its_agent(room: Room, end: str) -> None:
    timeout = room.live.config.heartbeat.timeout
    room.detector.tick()
    with log_lines() as lines:
        room.peers.times_out = True
        await room.store.commit(Put(Kind.HEAD, PEER, {"ssh_public": SOME_KEY, "url": "https://peer:52390"}))
        await room.registry.load()
        await room.retry_after(0)
        await room.retry_after(timeout + 1)
        assert output(lines) == []
        if end == "it is heard":
            room.heartbeat.receive(HeartbeatMessage(head=PEER, boot="run", seq=1, heard={}, stopped={}))
            await room.retry_after(timeout + 1)
        else:
            await room.retry_after(JOIN_GRACE - timeout)
    assert output(lines) == [("Heartbeats do not reach a head", PEER)]


async def test_it_is_no_news_that_heartbeats_do_not_reach_a_head_that_is_down(room: Room) -> None:
    room.peers.away[PEER] = "switched off"
    await room.know(PEER)
    await wait_for(lambda: room.peers.links)
    with log_lines() as lines:
        for _ in range(1000):  # Small steps are no pause.
            room.clock.move(0.01)
            room.detector.tick()
        assert room.detector.peers[PEER].state is HeadState.DOWN
        links = room.peers.links
        await wait_for(lambda: room.peers.links > links + 1)
    assert output(lines) == []


@pytest.mark.parametrize(("seconds", "levels"), [(1, []), (4, ["info"]), (12, ["warning"])])
def test_a_head_that_was_paused_says_so_once(seconds: int, levels: list[str]) -> None:
    room = Room()
    with log_lines() as lines:
        room.clock.move(60)  # A slow start is no pause.
        room.detector.tick()
        room.clock.move(seconds)
        room.detector.tick()
        room.detector.tick()
    assert [(line["event"], line["log_level"], line["seconds"]) for line in lines] == [
        ("Agent was paused", level, seconds) for level in levels
    ]


@pytest.mark.parametrize(("meanwhile", "is_overdue"), [("answer", True), ("no answer", False), ("heartbeat", False)])
async def test_heartbeats_are_overdue_after_a_timeout_of_answers(meanwhile: str, *, is_overdue: bool) -> None:
    room = Room()
    await room.know(ME, PEER)
    room.detector.tick()
    room.detector.record_answer(PEER, has_answered=True)
    assert not room.detector.are_heartbeats_overdue(PEER)
    room.clock.move(0.01)
    if meanwhile == "heartbeat":
        room.heartbeat.receive(HeartbeatMessage(head=PEER, boot="run", seq=1, heard={}, stopped={}))
    else:
        room.detector.record_answer(PEER, has_answered=meanwhile == "answer")
    room.clock.move(room.live.config.heartbeat.timeout)
    room.detector.record_answer(PEER, has_answered=True)
    assert room.detector.are_heartbeats_overdue(PEER) is is_overdue


def test_a_shorter_interval_is_no_pause() -> None:
    room = Room()
    quick = room.live.config
    room.live.config = Config(heartbeat=HeartbeatSection(interval=50.0, suspect=150.0, timeout=250.0))
    room.detector.tick()
    room.live.config = quick
    room.clock.move(50)
    with log_lines() as lines:
        room.detector.tick()
    assert lines == []


async def test_changed_credentials_cause_a_new_connection(room: Room) -> None:
    with log_lines() as lines:
        await room.know(PEER)
        await wait_for(lambda: room.beats(PEER))
        room.clock.move(1)
        links = room.peers.links
        room.peers.connections[PEER].closed.set_result(Unavailable("changed", code=CREDENTIALS_CHANGED))
        await wait_for(lambda: room.peers.links > links)
    assert output(lines) == []


async def test_a_connection_task_that_ends_by_itself_ends_the_agent() -> None:
    room = Room()
    await room.registry.publish_own_head(Head(SOME_KEY))
    room.peers.stray = True
    await room.know(PEER)
    with pytest.raises(ExceptionGroup, match="unhandled errors") as caught:
        await asyncio.create_task(room.heartbeat.run())
    assert "_maintain_connection" in str(caught.value.exceptions[0])
