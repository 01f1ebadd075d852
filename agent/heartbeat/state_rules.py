"""The rules that decide whether a head is up, suspect, down or unknown.

The functions are pure. Times are monotonic seconds.
"""

from typing import NamedTuple

from agent.config.sections import HeartbeatConfig
from agent.heartbeat.monitored_peer import NEVER, MonitoredPeer
from agent.peers.head_status import HeadState
from agent.peers.membership_state import MAX_QUORUM_LAG

HEARTBEATS_TO_BE_UP = 3
"""A suspect or down head is up again after this many heartbeats in a row."""
RESTART_TIMEOUT = 30.0
"""Seconds for which a head keeps its state after it announced a restart of its agent. A restart takes 2 to 3."""


class ObserverState(NamedTuple):
    """The state of this head as an observer of the others."""

    may_judge: bool = True
    """True if this head may report other heads as down."""
    observing_since: float = NEVER
    """Since when this head has listened without a long pause, and with a quorum. Earlier silence proves nothing."""
    pause_ended: float = NEVER
    """When this head's last short pause ended. A head that was up counts as heard at that time."""
    many_silent: bool = False
    """True if half of the other heads or more fell silent together. Then the likely cause is the network."""


def is_silent(peer: MonitoredPeer, now: float, observer: ObserverState, timeouts: HeartbeatConfig) -> bool:
    """Return whether no head has heard this one for `suspect` seconds."""
    last_heard = max(peer.last_heard, observer.pause_ended) if peer.state is HeadState.UP else peer.last_heard
    return now - last_heard >= timeouts.suspect


def is_restart_pending(peer: MonitoredPeer, now: float) -> bool:
    """Return whether a head has announced a restart of its agent, and still has time for it."""
    return peer.is_restarting and peer.state is not HeadState.DOWN and now - peer.last_heard < RESTART_TIMEOUT


def next_state(peer: MonitoredPeer, now: float, observer: ObserverState, timeouts: HeartbeatConfig) -> HeadState:
    """Return the state that a head has now.

    A silent head becomes suspect, and down after `timeout` seconds. Without a quorum it becomes unknown instead. An
    unknown head is up after one heartbeat.
    """
    if is_restart_pending(peer, now):
        return peer.state
    if peer.stopped_at is not None:
        return _next_state_if_stopped(peer, now, observer, timeouts)
    if is_silent(peer, now, observer, timeouts):
        return _next_state_if_silent(peer, now, observer, timeouts)
    if peer.state is HeadState.UP or not peer.consecutive_heartbeats:
        return peer.state if observer.may_judge or peer.state is not HeadState.DOWN else HeadState.UNKNOWN
    if peer.state is HeadState.UNKNOWN or peer.consecutive_heartbeats >= HEARTBEATS_TO_BE_UP:
        return HeadState.UP
    return HeadState.SUSPECT


def _next_state_if_stopped(
    peer: MonitoredPeer, now: float, observer: ObserverState, timeouts: HeartbeatConfig
) -> HeadState:
    """A head that announced its stop is down at once, unless it may have started again while this head was paused."""
    if not observer.may_judge:
        return HeadState.UNKNOWN
    may_run_again = peer.state is HeadState.UNKNOWN and peer.last_heard < observer.observing_since
    if may_run_again and now - observer.observing_since < timeouts.timeout:
        return HeadState.UNKNOWN
    return HeadState.DOWN


def _next_state_if_silent(
    peer: MonitoredPeer, now: float, observer: ObserverState, timeouts: HeartbeatConfig
) -> HeadState:
    if not observer.may_judge:
        return HeadState.UNKNOWN
    if peer.state is HeadState.DOWN:
        return HeadState.DOWN
    silent_since = peer.watched_since if peer.last_heard == NEVER else peer.last_heard
    timeout = timeouts.timeout
    if observer.many_silent:  # This head may be cut off, and must have the time to notice that it has no quorum.
        timeout = max(2 * timeout, MAX_QUORUM_LAG + 2 * timeouts.interval)
    if now - max(silent_since, observer.observing_since) >= timeout:
        return HeadState.DOWN
    return HeadState.UNKNOWN if peer.state is HeadState.UNKNOWN else HeadState.SUSPECT
