"""Decides which heads are away after an orderly stop, as for a reboot, and still have time to return."""

from datetime import datetime, timedelta
from typing import NamedTuple

from agent.base.clock import Clock
from agent.config import LiveConfig
from agent.heartbeat.failure_detector import FailureDetector
from agent.heartbeat.losses import LossHistory
from agent.heartbeat.monitored_peer import MonitoredPeer
from agent.heartbeat.state_rules import is_restart_pending
from agent.peers.head_status import HeadState

MAX_DOWNTIME = 600.0
"""Seconds. A longer `[heads] evict_after` delays no alert."""
MAX_DOWNTIMES_PER_HOUR = 2
"""An update may need a second reboot. A head that needs more is probably in a loop."""
RETURN_TIME = 30.0
"""Seconds in which a head that is up again opens its connections, and its etcd member catches up."""


class PlannedStop(NamedTuple):
    """A stop that a head has announced."""

    time: datetime
    deadline: datetime
    """When the head counts as lost."""


class PlannedStops:
    """A head's downtime begins with its first stop. Further stops before the deadline do not move that.

    A restart of the agent is no downtime, even if it fails. The findings, the journal and the alerts all ask here.
    """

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
            return self._is_restarting(uid)
        now = self._clock.monotonic()
        has_crashed = peer.last_heartbeat is not None and peer.last_heartbeat.crashed
        is_silent = now - peer.last_heard >= self._live.config.heartbeat.suspect
        if has_crashed or is_silent or now - peer.returned_at >= RETURN_TIME:
            return False
        if now - peer.returned_at < self._live.config.heartbeat.timeout:  # The others connect to each new run.
            return True
        return self._find_downtime(uid, self._clock.now()) is not None

    def is_absence_planned(self, uid: str) -> bool:
        """Return whether a head is in maintenance, or has announced a stop or a restart that is not overdue."""
        return self._detector.is_in_maintenance(uid) or self.find(uid) is not None or self._is_restarting(uid)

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

    def _is_restarting(self, uid: str) -> bool:
        peer = self._detector.peers.get(uid)
        return peer is not None and is_restart_pending(peer, self._clock.monotonic())

    def _find_last_stop(self, peer: MonitoredPeer) -> PlannedStop | None:
        if peer.stopped_at is None or peer.is_restarting:
            return None
        time = self._clock.now() - timedelta(seconds=self._clock.monotonic() - peer.stopped_at)
        began = self._find_downtime(peer.uid, time)
        if began is None and self._history.count_downtimes(peer.uid, time) >= MAX_DOWNTIMES_PER_HOUR:
            return None
        return PlannedStop(time, min(began or time, time) + self._downtime)

    def _find_downtime(self, uid: str, time: datetime) -> datetime | None:
        """Return the beginning of the head's downtime that includes `time`."""
        began = self._history.read_first_stop(uid)
        # The time of a stop is derived from two clocks, so it may come out earlier than when it was saved.
        return began if began is not None and abs(time - began) < self._downtime else None

    def _on_state_change(self, peer: MonitoredPeer, _before: HeadState) -> None:
        stop = self._find_last_stop(peer)
        if stop is not None and self._find_downtime(peer.uid, stop.time) is None:
            self._history.record_first_stop(peer.uid, stop.time)
