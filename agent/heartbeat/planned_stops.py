"""Decides which heads are away after an orderly stop, as for a reboot, and still have time to return."""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import NamedTuple

from agent.base.clock import Clock
from agent.config import LiveConfig
from agent.heartbeat.failure_detector import FailureDetector
from agent.heartbeat.losses import LossHistory
from agent.heartbeat.monitored_peer import MonitoredPeer
from agent.peers.head_status import HeadState

MAX_DOWNTIME = 600.0
"""Seconds. A longer `[heads] evict_after` delays no alert."""
RETURN_TIME = 30.0
"""Seconds in which a head that is up again opens its connections, and its etcd member catches up."""


class PlannedStop(NamedTuple):
    """A stop that a head has announced."""

    time: datetime
    deadline: datetime
    """When the head counts as lost."""


class PlannedStops:
    """A head's downtime begins with its first stop. Further stops before the deadline do not move that."""

    def __init__(self, detector: FailureDetector, history: LossHistory, live: LiveConfig, clock: Clock) -> None:
        self._detector = detector
        self._history = history
        self._live = live
        self._clock = clock
        detector.on_change(self._on_state_change)

    def find(self, uid: str) -> PlannedStop | None:
        """Return the stop of a head that has not been heard since, unless its deadline has passed."""
        peer = self._detector.peers.get(uid)
        stop = self._find_last_stop(peer) if peer is not None else None
        return stop if stop is not None and self._clock.now() < stop.deadline else None

    def is_returning(self, uid: str) -> bool:
        """Return whether a head restarts its agent, or has just come back from a planned stop."""
        peer = self._detector.peers.get(uid)
        if peer is None:
            return False
        if peer.stopped_at is not None:
            return peer.is_restarting and peer.state is HeadState.UP
        now = self._clock.monotonic()
        has_crashed = peer.last_heartbeat is not None and peer.last_heartbeat.crashed
        is_silent = now - peer.last_heard >= self._live.config.heartbeat.suspect
        if has_crashed or is_silent or now - peer.returned_at >= RETURN_TIME:
            return False
        if now - peer.returned_at < self._live.config.heartbeat.timeout:  # The others connect to each new run.
            return True
        return self._find_downtime(uid, self._clock.now()) is not None

    def list_excused(self) -> set[str]:
        """Return the uids of the heads that are away as planned, or returning."""
        return {uid for uid in self._detector.peers if self.find(uid) or self.is_returning(uid)}

    def judge_all(self) -> dict[str, bool]:
        """Return whether each other head is away as planned. Those of which this head knows nothing are left out."""
        return {
            uid: self.find(uid) is not None
            for uid, peer in self._detector.peers.items()
            if peer.state is not HeadState.UNKNOWN or peer.stopped_at is not None
        }

    @property
    def _downtime(self) -> timedelta:
        return timedelta(seconds=min(self._live.config.heads.evict_after, MAX_DOWNTIME))

    def _find_last_stop(self, peer: MonitoredPeer) -> PlannedStop | None:
        if peer.stopped_at is None or peer.state is HeadState.UP:  # It stays up during a restart of its agent.
            return None
        time = self._clock.now() - timedelta(seconds=self._clock.monotonic() - peer.stopped_at)
        return PlannedStop(time, (self._find_downtime(peer.uid, time) or time) + self._downtime)

    def _find_downtime(self, uid: str, time: datetime) -> datetime | None:
        """Return the beginning of the head's downtime that includes `time`."""
        began = self._history.read_first_stop(uid)
        return began if began is not None and began <= time < began + self._downtime else None

    def _on_state_change(self, peer: MonitoredPeer, _before: HeadState) -> None:
        if (stop := self._find_last_stop(peer)) is not None:
            self._history.record_first_stop(peer.uid, stop.deadline - self._downtime)
