"""The failure detector: which states follow from the heartbeats that arrive, and from those that do not."""

import asyncio
from contextvars import copy_context
from dataclasses import replace
from typing import NamedTuple

import msgspec
import pytest
from hypothesis import strategies as st

from agent.base.errors import Unavailable
from agent.config import Config, LiveConfig
from agent.heartbeat.failure_detector import JOIN_GRACE, FailureDetector
from agent.heartbeat.firewall_check import FirewallCheck, log_state_change
from agent.heartbeat.message import MAX_AGE, HeartbeatMessage, decode, encode
from agent.heartbeat.monitored_peer import MonitoredPeer
from agent.log.setup import CALLER, REQUEST_ID
from agent.peers.head_status import ClusterView, HeadState, HeadStatus, QuorumState
from agent.tls.cluster_members import ClusterMembers, Head
from tests.support.any_input import for_any
from tests.support.fakes.clock import StillClock
from tests.support.fakes.cluster_members import CLUSTER, ME, OTHER, PEER, SOME_KEY, UNKNOWN_UID, Roster, head, members
from tests.support.fakes.peers import MemoryPeers
from tests.support.logs import log_lines
from tests.support.waiting import wait_for

URL = "https://10.0.0.9:52390"
UP, SUSPECT, DOWN, UNKNOWN = HeadState.UP, HeadState.SUSPECT, HeadState.DOWN, HeadState.UNKNOWN


class Change(NamedTuple):
    """A change of a head's state."""

    uid: str
    before: HeadState
    after: HeadState


class Observer:
    """The detector of this head, with a clock that the test moves."""

    def __init__(self, *uids: str) -> None:
        self.clock = StillClock()
        self.roster = Roster(members({uid: head() for uid in uids}))
        self.live = LiveConfig(Config())
        self.can_write = True
        self.is_removed = False
        self.detector = FailureDetector(
            self.roster, ME, self.live, self.clock, "run", lambda: self.can_write, lambda: self.is_removed
        )
        self.changes: list[Change] = []
        self.detector.on_change(self._on_change)
        self.seq = dict.fromkeys(uids, 0)
        self.run_ids = dict.fromkeys(uids, "first")

    def _on_change(self, peer: MonitoredPeer, before: HeadState) -> None:
        self.changes.append(Change(peer.uid, before, peer.state))

    def receive(self, uid: str, heard: dict[str, float] | None = None, **fields: object) -> None:
        """Receive the next heartbeat of a head."""
        self.seq[uid] += 1
        heartbeat = HeartbeatMessage(head=uid, boot=self.run_ids[uid], seq=self.seq[uid], heard=heard or {})
        self.detector.receive(msgspec.structs.replace(heartbeat, **fields), self.clock.monotonic())

    def wait(self, seconds: float, *senders: str, heard: dict[str, float] | None = None) -> None:
        """Let time pass. The senders send a heartbeat each second."""
        for quarter in range(round(seconds * 4)):
            self.clock.move(0.25)
            self.detector.tick()
            if quarter % 4 == 3:
                for uid in senders:
                    self.receive(uid, heard)

    def view(self) -> ClusterView:
        """The states of all heads."""
        assert isinstance(self.roster.now, ClusterMembers)
        return self.detector.cluster_view(self.roster.now, self.clock.now())

    def __getitem__(self, uid: str) -> HeadState:
        return self.view().statuses[uid].state


@pytest.fixture
def three() -> Observer:
    """The detector of one of three heads. All are up."""
    observer = Observer(PEER, OTHER)
    observer.wait(3, PEER, OTHER)
    assert (observer[PEER], observer[OTHER], observer.view().quorum_state) == (UP, UP, QuorumState.MAJORITY)
    return observer


def test_a_single_head_is_up() -> None:
    observer = Observer()
    observer.wait(20)
    assert observer.view().statuses == {ME: HeadStatus(UP, "2030-05-01T12:00:20.000Z", "2030-05-01T12:00:00.000Z")}
    assert observer.view().quorum_state is QuorumState.ALONE


def test_one_of_three_heads_fails(three: Observer) -> None:
    three.wait(3, PEER)
    assert three[OTHER] is SUSPECT
    three.wait(2, PEER)
    assert (three[PEER], three[OTHER]) == (UP, DOWN)
    status = three.view().statuses[OTHER]
    assert (status.last_seen, status.since) == ("2030-05-01T12:00:03.000Z", "2030-05-01T12:00:08.000Z")
    assert [change[1:] for change in three.changes if change.uid == OTHER] == [
        (UNKNOWN, UP),
        (UP, SUSPECT),
        (SUSPECT, DOWN),
    ]


def test_silent_heads_are_unknown_without_a_quorum(three: Observer) -> None:
    three.can_write = False
    three.wait(60)
    assert (three[PEER], three[OTHER], three.view().quorum_state) == (UNKNOWN, UNKNOWN, QuorumState.MINORITY)
    assert DOWN not in {change.after for change in three.changes}
    three.can_write = True
    three.wait(4.75, PEER)
    assert three[OTHER] is UNKNOWN, "a head has one timeout to answer after the quorum is back"
    three.wait(0.5, PEER)
    assert (three[PEER], three[OTHER]) == (UP, DOWN)


def test_the_other_of_two_heads_is_down_without_a_quorum() -> None:
    observer = Observer(PEER)
    observer.wait(3, PEER)
    observer.can_write = False
    observer.wait(5)
    assert (observer[PEER], observer.view().quorum_state) == (DOWN, QuorumState.MINORITY)


def test_a_removed_head_does_not_call_the_other_of_two_down() -> None:
    """Its stale records still list both heads, but the other one has stopped sending heartbeats to it."""
    observer = Observer(PEER)
    observer.wait(3, PEER)
    observer.can_write = False
    observer.is_removed = True
    observer.wait(20)
    assert observer[PEER] is UNKNOWN


def test_a_head_that_has_read_its_own_removal_is_not_alone() -> None:
    """Its records list only the other head."""
    observer = Observer(PEER)
    observer.wait(3, PEER)
    observer.roster.now = ClusterMembers(CLUSTER, ME, {PEER: head()}, {}, 2, frozenset())
    observer.can_write = False
    observer.is_removed = True
    observer.wait(20)
    assert (observer[PEER], observer.view().quorum_state) == (UNKNOWN, QuorumState.MINORITY)


def test_a_head_that_another_one_hears_is_up(three: Observer) -> None:
    three.wait(20, PEER, heard={OTHER: 0.4})
    assert three[OTHER] is UP
    assert three.view().statuses[OTHER].heard_by == {PEER: 0.4, ME: 20.0}
    three.wait(5, PEER, heard={OTHER: 3.4})
    assert three[OTHER] is SUSPECT


def test_a_heartbeat_reports_only_what_its_sender_heard_itself(three: Observer) -> None:
    three.wait(2, PEER, heard={OTHER: 0.1, ME: 0.3})
    heartbeat = three.detector.next_heartbeat()
    assert (heartbeat.head, heartbeat.boot, heartbeat.heard) == (ME, "run", {PEER: 0.0, OTHER: 2.0})
    assert three.detector.next_heartbeat().seq > heartbeat.seq
    assert decode(encode(heartbeat)) == heartbeat
    assert three.view().statuses[ME].heard_by == {PEER: 0.3}


def test_a_burst_counts_as_one_heartbeat(three: Observer) -> None:
    three.wait(6, PEER)
    for _ in range(10):
        three.receive(OTHER)
    assert three[OTHER] is SUSPECT
    three.wait(1, PEER, OTHER)
    assert three[OTHER] is SUSPECT
    three.wait(1, PEER, OTHER)
    assert three[OTHER] is UP


def test_single_heartbeats_do_not_bring_a_head_back(three: Observer) -> None:
    three.wait(6, PEER)
    for _ in range(4):
        three.receive(OTHER)
        three.wait(4, PEER)
    assert three[OTHER] is SUSPECT


def test_a_stopped_head_is_down_until_its_next_run(three: Observer) -> None:
    three.receive(OTHER, stopping=True)
    assert three[OTHER] is DOWN
    three.wait(30, PEER)
    assert three.view().stopped_for == {OTHER: 30.0}
    three.receive(OTHER)
    assert three[OTHER] is DOWN, "nothing follows the last heartbeat of a run"
    three.run_ids[OTHER] = "second"
    three.wait(3, PEER, OTHER)
    assert (three[OTHER], three.view().stopped_for) == (UP, {})


def test_a_restart_of_the_agent_changes_no_state(three: Observer) -> None:
    before = len(three.changes)
    three.receive(OTHER, stopping=True, restarting=True)
    three.wait(28, PEER)
    assert three[OTHER] is UP
    three.run_ids[OTHER] = "second"
    three.wait(10, PEER, OTHER)
    assert len(three.changes) == before
    three.receive(OTHER, stopping=True, restarting=True)
    three.wait(31, PEER)
    assert three[OTHER] is DOWN


def test_a_head_that_has_missed_an_announced_restart_learns_it_from_another(three):
    three.receive(OTHER, stopping=True, restarting=True)
    relayed = three.detector.next_heartbeat()
    assert not relayed.stopped  # A head before 0.8.0 would call it down.
    started = Observer(PEER, OTHER)
    started.receive(PEER, relayed.heard, restarts=relayed.restarts)
    started.wait(28, PEER)
    assert (started[OTHER], started.detector.next_heartbeat().stopped) == (UNKNOWN, {})
    started.wait(3, PEER)
    assert (started[OTHER], OTHER in started.view().stopped_for) == (DOWN, True)


def test_another_head_reports_a_stop(three: Observer) -> None:
    three.receive(PEER, {OTHER: 0.5}, stopped={OTHER: ("first", 0.5)})
    assert three[OTHER] is DOWN
    three.wait(10, PEER)
    assert three.detector.next_heartbeat().stopped == {OTHER: ("first", 10.5)}


def test_another_head_reports_a_start(three: Observer) -> None:
    three.receive(OTHER, stopping=True)
    three.receive(PEER, {OTHER: 0.0}, stopped={OTHER: ("first", 0.0)})
    three.wait(10, PEER)
    assert three[OTHER] is DOWN
    three.wait(4, PEER, heard={OTHER: 0.5})
    assert three[OTHER] is UP
    three.run_ids[OTHER] = "second"
    three.wait(1, PEER, OTHER)
    assert three[OTHER] is UP


def test_a_wrong_report_of_a_stop_does_not_last(three: Observer) -> None:
    three.receive(PEER, stopped={OTHER: ("first", 0.0)})
    assert three[OTHER] is DOWN
    for _ in range(20):
        three.wait(1, PEER, OTHER)
        three.receive(PEER, stopped={OTHER: ("first", 0.0)})
    assert three[OTHER] is UP
    three.wait(3, PEER)
    three.receive(PEER, stopped={OTHER: ("first", 0.0)})
    assert three[OTHER] is DOWN


def test_a_late_report_of_a_stop_does_not_concern_the_next_run(three: Observer) -> None:
    three.run_ids[OTHER] = "second"
    three.wait(1, PEER, OTHER)
    for former_run in ("first", "an earlier one"):
        three.receive(PEER, stopped={OTHER: (former_run, 30.0)})
        assert three[OTHER] is UP


def test_old_heartbeats_prove_nothing(three: Observer) -> None:
    old = HeartbeatMessage(head=OTHER, boot="first", seq=three.seq[OTHER])
    three.run_ids[OTHER] = "second"
    three.receive(OTHER)
    former_run = HeartbeatMessage(head=OTHER, boot="first", seq=three.seq[OTHER] + 50)
    repeated = HeartbeatMessage(head=OTHER, boot="second", seq=three.seq[OTHER])
    for _ in range(6):
        three.wait(1, PEER)
        for heartbeat in (old, former_run, repeated):
            three.detector.receive(heartbeat, three.clock.monotonic())
    assert three[OTHER] is DOWN


@pytest.mark.parametrize("copy_ends", ["silently", "with a stop", "with a stop that another head reports"])
def test_a_head_is_up_again_after_a_copy_of_its_machine_has_sent_heartbeats(three: Observer, copy_ends: str) -> None:
    if copy_ends == "with a stop that another head reports":
        three.receive(PEER, stopped={OTHER: ("of the copy", 0.0)})
    else:
        three.receive(OTHER, boot="of the copy", stopping=copy_ends == "with a stop")
    three.wait(5, PEER, OTHER)
    assert three[OTHER] is UP
    three.receive(PEER, stopped={OTHER: ("of the copy", 0.0)})
    three.wait(30, PEER, OTHER)
    assert three[OTHER] is UP


def test_a_burst_of_a_former_run_does_not_end_a_stop(three: Observer) -> None:
    three.receive(OTHER, boot="second", stopping=True)
    for _ in range(5):
        three.receive(OTHER)
    three.wait(1, PEER)
    assert three.view().stopped_for == {OTHER: 1.0}


def test_a_short_pause_of_this_head_changes_no_state(three: Observer) -> None:
    three.clock.move(4.5)
    three.detector.tick()
    assert (three[PEER], three[OTHER]) == (UP, UP)
    three.wait(4.75, PEER)
    assert three[OTHER] is SUSPECT
    three.wait(0.5, PEER)
    assert three[OTHER] is DOWN


@pytest.mark.parametrize("is_tick_first", [True, False])
def test_after_a_long_pause_queued_heartbeats_prove_nothing(three: Observer, *, is_tick_first: bool) -> None:
    three.wait(6, PEER)
    assert three[OTHER] is DOWN
    three.clock.move(60)
    if is_tick_first:
        three.detector.tick()
    for _ in range(60):
        three.receive(PEER)
    assert (three[PEER], three[OTHER]) == (UNKNOWN, UNKNOWN)
    assert three.detector.next_heartbeat().heard[PEER] >= 60.0, "a queued heartbeat may be as old as the pause"
    three.wait(2, PEER, OTHER)
    assert (three[PEER], three[OTHER]) == (UP, UP)
    assert [change.uid for change in three.changes if change.after is DOWN] == [OTHER]


def test_a_request_right_after_a_pause_finds_no_head_down(three: Observer) -> None:
    three.clock.move(60)
    assert three[PEER] is UNKNOWN


def test_setting_the_clock_changes_no_state(three: Observer) -> None:
    before = len(three.changes)
    three.clock.set_back(86400)
    three.wait(10, PEER, OTHER)
    three.clock.set_back(-2 * 86400)
    three.wait(10, PEER, OTHER)
    assert len(three.changes) == before


def test_many_silent_heads_are_down_one_timeout_later() -> None:
    peers = [PEER, OTHER, UNKNOWN_UID, "4" * 32]
    observer = Observer(*peers)
    observer.wait(3, *peers)
    observer.wait(9.75, *peers[:2])
    assert {observer[uid] for uid in peers[2:]} == {SUSPECT}
    observer.wait(0.5, *peers[:2])
    assert {observer[uid] for uid in peers[2:]} == {DOWN}


def test_a_reload_changes_the_timeouts(three: Observer) -> None:
    heartbeat = replace(three.live.config.heartbeat, suspect=8.0, timeout=12.0)
    three.live.config = replace(three.live.config, heartbeat=heartbeat)
    three.wait(7, PEER)
    assert three[OTHER] is UP
    three.wait(6, PEER)
    assert three[OTHER] is DOWN


def test_heartbeats_of_strangers_are_ignored(three: Observer) -> None:
    for uid in (UNKNOWN_UID, ME):
        three.detector.receive(HeartbeatMessage(head=uid, boot="b", seq=1, heard={OTHER: 0.0}), three.clock.monotonic())
    assert set(three.view().statuses) == {ME, PEER, OTHER}
    assert set(three.detector.peers) == {PEER, OTHER}


@pytest.mark.parametrize("url", [None, URL])
def test_a_new_head_may_be_silent_while_its_agent_restarts(three: Observer, url: str | None) -> None:
    new = msgspec.structs.replace(head(), url=url)
    three.roster.now = members({PEER: head(), OTHER: head(), UNKNOWN_UID: new})
    three.wait(6, PEER, OTHER)
    assert three[UNKNOWN_UID] is (DOWN if url is None else UNKNOWN)
    three.wait(JOIN_GRACE, PEER, OTHER)
    assert three[UNKNOWN_UID] is DOWN


def test_a_new_head_that_was_heard_has_the_normal_timeout(three: Observer) -> None:
    new = msgspec.structs.replace(head(), url=URL)
    three.roster.now = members({PEER: head(), OTHER: head(), UNKNOWN_UID: new})
    three.seq[UNKNOWN_UID], three.run_ids[UNKNOWN_UID] = 0, "s"
    three.wait(2, PEER, OTHER, UNKNOWN_UID)
    assert three[UNKNOWN_UID] is UP
    three.wait(6, PEER, OTHER)
    assert three[UNKNOWN_UID] is DOWN


@pytest.mark.parametrize(("heard", "stopped"), [({OTHER: 20.0}, {}), ({}, {OTHER: ("first", 20.0)})])
def test_reports_from_before_a_join_do_not_count(
    three: Observer, heard: dict[str, float], stopped: dict[str, tuple[str, float]]
) -> None:
    three.roster.now = members({PEER: head()})
    three.wait(9, PEER)
    three.roster.now = members({PEER: head(), OTHER: msgspec.structs.replace(head(), url=URL)})
    three.wait(1, PEER)
    three.receive(PEER, heard, stopped=stopped)
    assert three[OTHER] is UNKNOWN
    three.run_ids[OTHER] = "second"
    three.wait(2, PEER, OTHER)
    assert three[OTHER] is UP


def test_the_last_list_of_members_stays_in_use(three: Observer) -> None:
    three.roster.now = members({PEER: head(), UNKNOWN_UID: head()})
    three.wait(1, PEER)
    three.receive(OTHER)
    assert set(three.view().statuses) == {ME, PEER, UNKNOWN_UID}
    three.seq[UNKNOWN_UID], three.run_ids[UNKNOWN_UID] = 0, "s"
    three.roster.now = Unavailable("the database is away")
    three.wait(1, PEER, UNKNOWN_UID)
    three.roster.now = members({PEER: head(), UNKNOWN_UID: head()})
    assert three[UNKNOWN_UID] is UP


def test_the_journal_has_each_change_without_the_request_that_found_it(three: Observer) -> None:
    three.detector.on_change(log_state_change)

    def answer_requests() -> None:
        REQUEST_ID.set("r-1")
        CALLER.set({"peer": "192.0.2.1", "actor": "alice"})
        three.wait(6, PEER)
        three.wait(10, PEER, OTHER)
        three.receive(PEER, stopping=True)

    with log_lines() as lines:
        copy_context().run(answer_requests)
    logged = [(line["log_level"], line["event"], line["head_uid"]) for line in lines]
    assert ("warning", "Head is down", OTHER) in logged
    assert ("info", "Head is up", OTHER) in logged
    assert logged[-1][1:] == ("Head has stopped", PEER)
    assert all(line.keys().isdisjoint(("request_id", "peer", "actor")) for line in lines)


def test_a_silent_head_in_maintenance_gets_no_advice(three: Observer) -> None:
    FirewallCheck(three.detector, MemoryPeers(), "port 52390")
    three.roster.now = members({PEER: head(), OTHER: Head(SOME_KEY, maintenance="9999-01-01T00:00:00.000Z")})
    with log_lines() as lines:
        three.wait(6, PEER)
    (down,) = (line for line in lines if line["event"] == "Head is down")
    assert (down["log_level"], down["head_uid"], "todo" in down) == ("info", OTHER, False)


async def test_a_head_that_hears_no_other_is_not_advised_to_evict():
    observer = Observer(PEER)
    observer.receive(PEER)
    check = asyncio.create_task(FirewallCheck(observer.detector, MemoryPeers(), "port 52390").run())
    with log_lines() as lines:
        observer.wait(6)
        await wait_for(lambda: any("todo" in line for line in lines))
    check.cancel()
    assert (lines[-1]["event"], lines[-1]["todo"].partition("cw-headctl ")[2]) == ("Head is down", "status")


def test_a_hostile_report_does_not_make_own_heartbeats_invalid() -> None:
    """This head passes the report on, and its age grows. The other heads would refuse all heartbeats of this head."""
    observer = Observer(PEER, OTHER)
    observer.receive(PEER, stopped={OTHER: ("any", MAX_AGE)})
    observer.wait(2, PEER)
    assert decode(encode(observer.detector.next_heartbeat())).stopped == {OTHER: ("any", MAX_AGE)}


_AGES = st.sampled_from([0.0, 1e-300, 0.5, 100.0, MAX_AGE])
_RUNS = st.sampled_from(["", "first", "\0", "x" * 64])
_UIDS = st.sampled_from([ME, PEER, OTHER, UNKNOWN_UID, ""])
_HEARTBEATS = st.builds(
    HeartbeatMessage,
    head=st.sampled_from([PEER, OTHER]),
    boot=_RUNS,
    seq=st.sampled_from([0, 1, 2, 2**53 - 1]),
    heard=st.dictionaries(_UIDS, _AGES),
    stopped=st.dictionaries(_UIDS, st.tuples(_RUNS, _AGES)),
    stopping=st.booleans(),
    restarting=st.booleans(),
)


@for_any(st.lists(st.tuples(_HEARTBEATS, st.sampled_from([0.0, 0.25, 2.0, 100.0]))))
def test_after_any_valid_heartbeats_this_head_sends_a_valid_one(steps: list[tuple[HeartbeatMessage, float]]) -> None:
    observer = Observer(PEER, OTHER)
    for heartbeat, pause in steps:
        observer.detector.receive(decode(encode(heartbeat)), observer.clock.monotonic())
        observer.clock.move(pause)
        observer.detector.tick()
        assert observer.view().statuses[ME].state is UP
        assert decode(encode(observer.detector.next_heartbeat())).head == ME


def test_the_silence_of_a_head_that_has_just_joined_counts_from_its_last_heartbeat():
    with log_lines() as lines:
        joined = {"watched_since": 100 + JOIN_GRACE, "joined_at": 100, "state": DOWN}
        log_state_change(MonitoredPeer(PEER, **joined, last_heard=110, state_since=115), SUSPECT)
        log_state_change(MonitoredPeer(PEER, **joined, state_since=165), UNKNOWN)
    assert [line["silence"] for line in lines] == [5, 65]
