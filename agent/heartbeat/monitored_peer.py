"""The state that the failure detector keeps for each other head."""

from collections import deque
from dataclasses import dataclass, field

from agent.config.sections import HeartbeatConfig
from agent.heartbeat.message import HeartbeatMessage
from agent.peers.head_status import HeadState

NEVER = float("-inf")
_MAX_OLD_RUNS = 8


@dataclass(slots=True)
class _LateHeartbeats:
    """The heartbeats of a former run that have arrived after its successor began."""

    run_id: str
    first_received_at: float
    highest_seq: int


@dataclass(slots=True, eq=False)
class MonitoredPeer:
    """One other head. Times are monotonic seconds of this head."""

    uid: str
    watched_since: float
    """When this head began to expect heartbeats from it."""
    joined_at: float = NEVER
    """When this head saw it join. Reports about earlier times concern a former membership."""
    state: HeadState = HeadState.UNKNOWN
    state_since: float = NEVER
    state_since_rfc3339: str | None = None
    """The same time by this head's wall clock. None if the state never changed."""
    last_direct: float = NEVER
    """When this head last received a heartbeat from it."""
    last_heard: float = NEVER
    """When any head last received a heartbeat from it, as far as this head knows."""
    last_seen: str | None = None
    """`last_heard` by this head's wall clock at the last change of state."""
    stopped_at: float | None = None
    """When it announced its stop. None once it is heard again."""
    returned_at: float = NEVER
    """When this head learned that it runs again after an announced stop or restart."""
    answers_since: float = NEVER
    """When its agent first answered a request after `last_heard`. An earlier time means nothing."""
    consecutive_heartbeats: int = 0
    """Heartbeats in a row since it was last silent. Not counted while it is up."""
    run_id: str = ""
    """Identifies the run of its agent."""
    seq: int = -1
    last_heartbeat: HeartbeatMessage | None = None
    _last_counted: float = NEVER
    _is_stop_a_restart: bool = False
    """Kept only in memory. If all other agents restart too, a head that stays silent counts as crashed."""
    _is_stop_indirect: bool = False
    """Only other heads report that it stopped."""
    _wrongly_stopped_run_id: str = ""
    """A run that was reported as stopped, and then sent a heartbeat to this head."""
    _old_run_ids: deque[str] = field(default_factory=lambda: deque(maxlen=_MAX_OLD_RUNS))
    _late: _LateHeartbeats | None = None

    @property
    def is_restarting(self) -> bool:
        """Return whether it announced that its agent restarts, and has not been heard since."""
        return self.stopped_at is not None and self._is_stop_a_restart

    @property
    def silent_since(self) -> float:
        """Its last heartbeat. Without any: its join, or the start of this agent."""
        return next(time for time in (self.last_heard, self.joined_at, self.watched_since) if time != NEVER)

    def is_joining(self, now: float) -> bool:
        """Return whether it has just joined, and still has time for its first heartbeat."""
        return self.last_heard == NEVER and now < self.watched_since

    def reconsider_former_run(self, heartbeat: HeartbeatMessage, now: float, interval: float) -> None:
        """Accept a former run again if it goes on sending heartbeats. Those of a run that has ended come in one burst.

        The agent on a copy of the head's machine looks like a new run, until it notices the original and stops.
        """
        if heartbeat.boot not in self._old_run_ids:
            return
        late = self._late
        if late is None or late.run_id != heartbeat.boot:
            self._late = _LateHeartbeats(heartbeat.boot, now, heartbeat.seq)
        elif heartbeat.seq > late.highest_seq:
            late.highest_seq = heartbeat.seq
            if now - late.first_received_at >= interval / 2:
                self._old_run_ids.remove(heartbeat.boot)
                self._late = None

    def is_new(self, heartbeat: HeartbeatMessage) -> bool:
        """Return False for a heartbeat of a former run, and for one that a later heartbeat has overtaken."""
        if heartbeat.boot == self.run_id:
            return heartbeat.seq > self.seq and (self.stopped_at is None or self._is_stop_indirect)
        return heartbeat.boot not in self._old_run_ids

    def receive(self, heartbeat: HeartbeatMessage, received_at: float) -> None:
        """Record a heartbeat that this head received."""
        if heartbeat.boot != self.run_id:
            self._note_return(received_at)
            self._begin_run(heartbeat.boot)
        elif self.stopped_at is not None:
            self._wrongly_stopped_run_id, self.stopped_at = heartbeat.boot, None
        self.seq = heartbeat.seq
        self.last_heartbeat = heartbeat
        self.last_direct = max(self.last_direct, received_at)
        if heartbeat.stopping:
            self._mark_stopped(received_at, is_restart=heartbeat.restarting)

    def report_heard(self, heard_at: float) -> None:
        """Record that some head received a heartbeat from it."""
        if heard_at >= self.joined_at:
            self.last_heard = max(self.last_heard, heard_at)

    def report_stopped(self, run_id: str, stopped_at: float, *, is_heard: bool, is_restart: bool = False) -> None:
        """Record that it announced its stop to another head.

        This head ignores an outdated report. If such a report was wrong before, it also ignores further ones for the
        same run while it receives heartbeats itself (`is_heard`).
        """
        is_outdated = run_id in self._old_run_ids or (run_id != self.run_id and self.last_heard > stopped_at)
        if self.stopped_at is not None or is_outdated or stopped_at < self.joined_at:
            return
        if is_heard and run_id == self._wrongly_stopped_run_id:
            return
        if run_id != self.run_id:
            self._begin_run(run_id)
        self._mark_stopped(stopped_at, is_restart=is_restart)
        self._is_stop_indirect = True

    def report_running(self, since: float) -> None:
        """Record that other heads receive heartbeats of a run that began before `since`."""
        if self.stopped_at is not None and since > self.stopped_at:
            self._note_return(self.last_heard)
            self._begin_run("")

    def count_heartbeat(self, timeouts: HeartbeatConfig) -> None:
        """Count the latest heartbeat of a head that is not up. A burst counts as one."""
        pause = self.last_heard - self._last_counted
        if self.last_heard <= self.state_since or self.stopped_at is not None or pause < timeouts.interval / 2:
            return
        self.consecutive_heartbeats = self.consecutive_heartbeats + 1 if pause < timeouts.suspect else 1
        self._last_counted = self.last_heard

    def set_state(self, state: HeadState, now: float) -> None:
        """Change the state."""
        if not (self.state is HeadState.DOWN and state is HeadState.SUSPECT):  # This change is the first of the row.
            self.consecutive_heartbeats = 0
        self.state = state
        self.state_since = now

    def _mark_stopped(self, stopped_at: float, *, is_restart: bool) -> None:
        self.stopped_at = stopped_at
        self._is_stop_a_restart = is_restart
        self._is_stop_indirect = False
        self.report_heard(stopped_at)

    def _note_return(self, heard_at: float) -> None:
        if self.stopped_at is not None:
            self.returned_at = heard_at

    def _begin_run(self, run_id: str) -> None:
        if self.run_id:
            self._old_run_ids.append(self.run_id)
        self.run_id, self.seq, self.stopped_at = run_id, -1, None
