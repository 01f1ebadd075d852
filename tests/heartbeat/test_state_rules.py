"""The rules that decide the state of a head."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.config.sections import HeartbeatConfig
from agent.heartbeat.message import HeartbeatMessage
from agent.heartbeat.monitored_peer import NEVER, MonitoredPeer
from agent.heartbeat.state_rules import HEARTBEATS_TO_BE_UP, RESTART_TIMEOUT, ObserverState, is_silent, next_state
from agent.peers.head_status import HeadState

TIMEOUTS = HeartbeatConfig(interval=1.0, suspect=3.0, timeout=5.0)
NOW = 1000.0
UP, SUSPECT, DOWN, UNKNOWN = HeadState.UP, HeadState.SUSPECT, HeadState.DOWN, HeadState.UNKNOWN
ATTENTIVE = ObserverState()
RESTARTING = HeartbeatMessage(head="peer", boot="run", seq=1, stopping=True, restarting=True)

moments = st.floats(NOW - 100, NOW)
peers = st.builds(
    MonitoredPeer,
    uid=st.just("peer"),
    watched_since=moments,
    state=st.sampled_from([UP, SUSPECT, DOWN, UNKNOWN]),
    last_heard=st.just(NEVER) | moments,
    consecutive_heartbeats=st.integers(0, 40),
    stopped_at=st.none() | moments,
)
observers = st.builds(
    ObserverState, may_judge=st.booleans(), observing_since=moments, pause_ended=moments, many_silent=st.booleans()
)


def after(silence: float, state: HeadState = UP, observer: ObserverState = ATTENTIVE) -> HeadState:
    """The next state of a head that was last heard `silence` seconds ago."""
    return next_state(MonitoredPeer("peer", 0.0, state=state, last_heard=NOW - silence), NOW, observer, TIMEOUTS)


def stopped(silence: float, state: HeadState = UP, observer: ObserverState = ATTENTIVE) -> HeadState:
    """The same for a head that announced its stop then."""
    heard = NOW - silence
    peer = MonitoredPeer("peer", 0.0, state=state, last_heard=heard, stopped_at=heard)
    return next_state(peer, NOW, observer, TIMEOUTS)


@pytest.mark.parametrize(
    ("silence", "expected"), [(0, UP), (2.9, UP), (3.0, SUSPECT), (4.9, SUSPECT), (5.0, DOWN), (900, DOWN)]
)
def test_a_silent_head_becomes_suspect_then_down(silence: float, expected: HeadState) -> None:
    assert after(silence) is expected


def test_many_silent_heads_have_twice_the_timeout() -> None:
    observer = ObserverState(many_silent=True)
    assert after(9.9, SUSPECT, observer) is SUSPECT
    assert after(10.0, SUSPECT, observer) is DOWN


def test_a_stopped_head_is_down_at_once() -> None:
    assert stopped(0.0) is DOWN


@pytest.mark.parametrize("state", [UP, SUSPECT, DOWN])
def test_a_restarting_head_keeps_its_state_for_a_while(state: HeadState) -> None:
    for silence, expected in ((RESTART_TIMEOUT - 0.1, state), (RESTART_TIMEOUT, DOWN)):
        heard = NOW - silence
        peer = MonitoredPeer("peer", 0.0, state=state)
        peer.receive(RESTARTING, heard)
        assert next_state(peer, NOW, ATTENTIVE, TIMEOUTS) is expected


def test_a_stopped_head_is_unknown_right_after_a_pause() -> None:
    assert stopped(60, UNKNOWN, ObserverState(observing_since=NOW - 2)) is UNKNOWN
    assert stopped(60, UNKNOWN, ObserverState(observing_since=NOW - 5)) is DOWN


@pytest.mark.parametrize(("watched", "expected"), [(0.0, UNKNOWN), (4.9, UNKNOWN), (5.0, DOWN)])
def test_a_head_that_was_never_heard_is_down_after_a_timeout(watched: float, expected: HeadState) -> None:
    assert next_state(MonitoredPeer("peer", NOW - watched), NOW, ATTENTIVE, TIMEOUTS) is expected


@pytest.mark.parametrize(
    ("state", "heartbeats", "expected"),
    [(DOWN, 0, DOWN), (DOWN, 1, SUSPECT), (SUSPECT, 2, SUSPECT), (SUSPECT, 3, UP), (UNKNOWN, 1, UP)],
)
def test_heartbeats_in_a_row_bring_a_head_back(state: HeadState, heartbeats: int, expected: HeadState) -> None:
    peer = MonitoredPeer("peer", 0.0, state=state, last_heard=NOW, consecutive_heartbeats=heartbeats)
    assert next_state(peer, NOW, ATTENTIVE, TIMEOUTS) is expected


def test_a_short_pause_excuses_only_heads_that_were_up() -> None:
    observer = ObserverState(observing_since=NOW - 1, pause_ended=NOW - 1)
    assert after(4.0, observer=observer) is UP
    assert after(60.0, SUSPECT, observer) is SUSPECT


@given(peers, observers)
def test_without_a_quorum_no_head_becomes_down(peer: MonitoredPeer, observer: ObserverState) -> None:
    assert next_state(peer, NOW, observer._replace(may_judge=False), TIMEOUTS) is not DOWN


@given(peers, observers)
def test_no_silent_head_is_down_within_a_timeout_after_a_pause(peer: MonitoredPeer, observer: ObserverState) -> None:
    if peer.state is not DOWN and peer.stopped_at is None:
        assert next_state(peer, NOW, observer._replace(observing_since=NOW - 4.9), TIMEOUTS) is not DOWN


@given(peers, observers)
def test_only_silent_or_stopped_heads_become_down(peer: MonitoredPeer, observer: ObserverState) -> None:
    if peer.state is not DOWN and next_state(peer, NOW, observer, TIMEOUTS) is DOWN:
        assert peer.stopped_at is not None or is_silent(peer, NOW, observer, TIMEOUTS)


@given(peers, observers)
def test_only_recent_heartbeats_make_a_head_up(peer: MonitoredPeer, observer: ObserverState) -> None:
    if peer.state is not UP and next_state(peer, NOW, observer, TIMEOUTS) is UP:
        assert not is_silent(peer, NOW, observer, TIMEOUTS)
        assert peer.consecutive_heartbeats >= (1 if peer.state is UNKNOWN else HEARTBEATS_TO_BE_UP)
