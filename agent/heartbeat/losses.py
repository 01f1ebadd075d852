"""Remembers when each head was lost without announcing it. This head's own agent counts too.

The same file has the beginnings of each head's recent planned downtimes.
"""

import asyncio
from contextlib import suppress
from datetime import UTC, datetime

import msgspec
from msgspec import Struct

from agent.base.clock import Clock
from agent.base.state_file import PersistentState, StateSaver, Timestamp, read_or_empty
from agent.base.text.formatting import rfc3339
from agent.heartbeat.failure_detector import FailureDetector
from agent.heartbeat.monitored_peer import MonitoredPeer
from agent.peers.head_status import HeadState

STATE_FILE = "lost-heads.json"
WINDOW = 3600.0
"""Seconds for which a loss or a planned downtime counts."""
_MAX_LOSSES = 1000
"""For each head."""
_SAVE_TIMEOUT = 2.0
"""Seconds for which a slow disk may delay the agent's start or stop."""


class _SavedLosses(Struct):
    is_running: bool = False
    """The agent has started, and has not announced its stop."""
    times: dict[str, list[Timestamp]] = {}
    """By membership. They are times of the wall clock, because they must outlast a reboot."""
    first_stops: dict[str, Timestamp] = {}
    """By uid."""
    downtimes: dict[str, list[Timestamp]] = {}
    """By membership, the recent first stops outside maintenance."""


class LossHistory:
    """A loss is a head that goes from up to down, or an agent that says that its last run has crashed."""

    def __init__(self, detector: FailureDetector, file: PersistentState, clock: Clock) -> None:
        self._detector = detector
        self._file = file
        self._clock = clock
        self._state = _SavedLosses()
        self._present: set[str] = set()
        """The heads that have been up since they were last down. So a crash that was noticed counts once."""
        self.saver = StateSaver("lost heads", file, lambda: msgspec.to_builtins(self._state))
        detector.on_change(self._on_state_change)
        detector.on_crash(self._on_crash)

    async def load(self) -> None:
        """Read the history, before the first heartbeat. If the file is damaged, the history starts again."""
        self._state = await read_or_empty(self._file, _SavedLosses)
        self._detector.follows_crash = self._state.is_running

    async def begin_run(self) -> None:
        """Record that this agent has started. A crash counts only once that is saved."""
        if self._state.is_running:
            self._record(self._detector.self_uid)
        self._state.is_running = True
        self.saver.changed.set()  # For the retries.
        await self._save_now()

    async def end_run(self) -> None:
        """Record that this agent stops cleanly. If the disk fails, the next run takes the stop for a crash."""
        self._state.is_running = False
        await self._save_now()

    async def _save_now(self) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(_SAVE_TIMEOUT):
                await self.saver.save()

    def count_recent(self) -> dict[str, int]:
        """Return the losses within WINDOW, by uid. Heads in maintenance are left out."""
        uids = (self._detector.self_uid, *self._detector.peers)
        return {uid: self._count_losses(uid) for uid in uids if not self._detector.is_in_maintenance(uid)}

    def _count_losses(self, uid: str) -> int:
        """Leave out what this head saw before it joined: the others send no heartbeats to a head that has left."""
        now = self._clock.now()
        own = self._detector.find_head(self._detector.self_uid)
        joined = own.joined if own and own.joined and own.joined <= rfc3339(now) else ""
        times = _list_recent(self._state.times.get(self._membership_of(uid), []), now)
        return sum(rfc3339(datetime.fromtimestamp(time, UTC)) >= joined for time in times)

    def read_first_stop(self, uid: str) -> datetime | None:
        """Return when the last planned downtime of a head began."""
        time = self._state.first_stops.get(uid)
        return datetime.fromtimestamp(time, UTC) if time is not None else None

    def record_first_stop(self, uid: str, time: datetime) -> None:
        """Save when a planned downtime began, so that a restart of this agent does not extend it."""
        kept = {other: began for other, began in self._state.first_stops.items() if other in self._detector.peers}
        self._state.first_stops = {**kept, uid: time.timestamp()}
        if not self._detector.is_in_maintenance(uid):
            self._state.downtimes.setdefault(self._membership_of(uid), []).append(time.timestamp())
            self._state.downtimes = _drop_expired(self._state.downtimes, self._clock.now())
        self.saver.changed.set()

    def count_downtimes(self, uid: str, until: datetime) -> int:
        """Return how many planned downtimes began in the WINDOW before `until`. For a head in maintenance, 0."""
        if self._detector.is_in_maintenance(uid):
            return 0
        return len(_list_recent(self._state.downtimes.get(self._membership_of(uid), []), until))

    def _on_state_change(self, peer: MonitoredPeer, _before: HeadState) -> None:
        if peer.state is HeadState.UP:
            self._present.add(peer.uid)
        elif peer.state is HeadState.DOWN and peer.uid in self._present:
            self._present.remove(peer.uid)
            if peer.stopped_at is None:
                self._record(peer.uid)

    def _on_crash(self, peer: MonitoredPeer) -> None:
        # An agent that could not save its stop believes in a crash.
        if peer.uid in self._present and peer.stopped_at is None:
            self._record(peer.uid)

    def _record(self, uid: str) -> None:
        if self._detector.is_in_maintenance(uid):
            return
        self._state.times.setdefault(self._membership_of(uid), []).append(self._clock.now().timestamp())
        self._state.times = _drop_expired(self._state.times, self._clock.now())
        self.saver.changed.set()

    def _membership_of(self, uid: str) -> str:
        """A head that joins again may be another machine, so its count starts again."""
        head = self._detector.find_head(uid)
        return f"{uid} {head.joined}" if head and head.joined else uid


def _list_recent(times: list[float], until: datetime) -> list[float]:
    end = until.timestamp()
    return [time for time in times if 0 <= end - time < WINDOW][-_MAX_LOSSES:]


def _drop_expired(by_membership: dict[str, list[float]], now: datetime) -> dict[str, list[float]]:
    return {membership: recent for membership, times in by_membership.items() if (recent := _list_recent(times, now))}
