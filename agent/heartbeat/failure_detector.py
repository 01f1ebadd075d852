"""The failure detector: it decides which heads are up, from the heartbeats that this head and the others receive."""

from collections.abc import Callable, Iterator
from datetime import datetime, timedelta
from uuid import uuid4

import structlog

from agent import __version__
from agent.base.clock import Clock
from agent.base.errors import Unavailable
from agent.base.text.formatting import rfc3339
from agent.config import LiveConfig
from agent.heartbeat.message import MAX_AGE, PROTOCOL, HeartbeatMessage
from agent.heartbeat.monitored_peer import NEVER, MonitoredPeer
from agent.heartbeat.state_rules import ObserverState, is_restart_pending, is_silent, next_state
from agent.log.setup import run_outside_request
from agent.peers.head_status import ClusterView, HeadState, HeadStatus, QuorumState, maintenance_end, quorum_state
from agent.tls.cluster_members import ClusterMembers, Head

log = structlog.get_logger()

TICKS_PER_INTERVAL = 4
"""How often `tick` must be called in each heartbeat interval."""
_MAX_TICK_GAP = 1 + 1 / TICKS_PER_INTERVAL
"""Heartbeat intervals between two ticks. After a longer gap this head's process was paused."""
JOIN_GRACE = 60.0
"""Seconds for which a head may be silent after it joined, because its agent restarts."""
_MAX_REPORT_AGE = 20.0
"""A heartbeat reports the heads that its sender heard within this many timeouts."""

StateCallback = Callable[[MonitoredPeer, HeadState], None]
"""Receives a head whose state has changed, and its former state."""


class FailureDetector:
    """Tracks the other heads. `receive` takes each heartbeat, and `tick` applies the time that has passed."""

    def __init__(
        self,
        get_members: Callable[[], ClusterMembers],
        self_uid: str,
        live: LiveConfig,
        clock: Clock,
        run_id: str | None = None,
        can_write: Callable[[], bool] = lambda: True,
        is_removed: Callable[[], bool] = lambda: False,
    ) -> None:
        """`can_write` returns whether this head can write to the database."""
        self.self_uid = self_uid
        self.run_id = run_id or uuid4().hex
        self.quorum_state = QuorumState.ALONE
        self.peers: dict[str, MonitoredPeer] = {}
        """The other heads by uid, as of the last tick."""
        self.follows_crash = False
        """The last run of this agent did not stop cleanly."""
        self._get_members = get_members
        self._can_write = can_write
        self._is_removed = is_removed
        self._live = live
        self._clock = clock
        self._seq = 0
        self._started = clock.now()
        self._members: ClusterMembers | None = None
        self._callbacks: list[StateCallback] = []
        self._crash_callbacks: list[Callable[[MonitoredPeer], None]] = []
        now = clock.monotonic()
        self._last_tick = now
        self._tick_due: float | None = None
        """When the next tick is due. None before the first tick, and once its delay is logged."""
        self._observing_since = now
        self._pause_ended = NEVER
        self._pause_began = now
        """When the last pause began. Heartbeats that are read until `_backlog_until` may be as old as that."""
        self._backlog_until = NEVER

    @property
    def tick_interval(self) -> float:
        """Seconds between two ticks. A single head has nothing to detect, and wakes up less often."""
        return self._live.config.heartbeat.interval / (TICKS_PER_INTERVAL if self.peers else 1)

    def on_change(self, callback: StateCallback) -> None:
        """Call `callback` after each change of a head's state."""
        self._callbacks.append(callback)

    def on_crash(self, callback: Callable[[MonitoredPeer], None]) -> None:
        """Call `callback` when an agent that this head has heard returns from a crash. It may never have been down."""
        self._crash_callbacks.append(callback)

    def receive(self, heartbeat: HeartbeatMessage, now: float) -> None:
        """Process a heartbeat that arrived at monotonic second `now` from the head that it names."""
        self._check_for_pause(now)
        if heartbeat.head not in self.peers:
            self._update_peers()
        sender = self.peers.get(heartbeat.head)
        if sender is None:
            return
        sender.reconsider_former_run(heartbeat, now, self._live.config.heartbeat.interval)
        if not sender.is_new(heartbeat):
            return
        if heartbeat.boot != sender.run_id:
            if heartbeat.crashed and sender.run_id:
                for callback in self._crash_callbacks:
                    callback(sender)
            for uid, heard_at in _reports(sender):
                if uid in self.peers:  # The first heartbeat of the new run reports no other heads yet.
                    self.peers[uid].report_heard(heard_at)
        sender.receive(heartbeat, now if now >= self._backlog_until else self._pause_began)
        heard_since = sender.last_direct - self._live.config.heartbeat.suspect
        for uid, (run_id, age) in {**heartbeat.restarts, **heartbeat.stopped}.items():
            if (peer := self.peers.get(uid)) is not None:
                is_heard = peer.last_direct > heard_since
                is_restart = uid in heartbeat.restarts
                peer.report_stopped(run_id, sender.last_direct - age, is_heard=is_heard, is_restart=is_restart)
        if heartbeat.stopping or heartbeat.stopped or any(p.state is not HeadState.UP for p in self.peers.values()):
            self._evaluate(now)

    def adopt_stop(self, uid: str, run_id: str, age: float, *, is_restart: bool) -> None:
        """Record that a head announced its stop `age` seconds ago, unless this head knows a run of it."""
        self._update_peers()
        if (peer := self.peers.get(uid)) is not None and not peer.run_id:
            peer.report_stopped(run_id, self._clock.monotonic() - age, is_heard=False, is_restart=is_restart)

    def tick(self) -> None:
        """Update the states for the time that has passed."""
        now = self._clock.monotonic()
        self._check_for_pause(now)
        self._last_tick = now
        self._update_peers()
        self._tick_due = now + self.tick_interval
        self._evaluate(now)

    def next_heartbeat(self, *, stopping: bool = False, restarting: bool = False) -> HeartbeatMessage:
        """Return the next heartbeat that this head sends."""
        self._seq += 1
        now, peers = self._clock.monotonic(), self.peers.values()
        oldest = now - _MAX_REPORT_AGE * self._live.config.heartbeat.timeout
        heard = {peer.uid: round(now - peer.last_direct, 3) for peer in peers if peer.last_direct > oldest}
        stopped = {}
        restarts = {}
        for peer in peers:
            if peer.stopped_at is None:
                continue
            age = min(round(now - peer.stopped_at, 3), MAX_AGE)  # It may come from a hostile head.
            if peer.is_restarting:
                restarts[peer.uid] = (peer.run_id, age)
            if peer.state is not HeadState.UP and not is_restart_pending(peer, now):
                stopped[peer.uid] = (peer.run_id, age)
        return HeartbeatMessage(
            head=self.self_uid,
            boot=self.run_id,
            seq=self._seq,
            heard=heard,
            stopped=stopped,
            stopping=stopping,
            restarting=restarting,
            protocol=PROTOCOL,
            version=__version__,
            restarts=restarts,
            crashed=self.follows_crash,
        )

    def cluster_view(self, members: ClusterMembers, now: datetime) -> ClusterView:
        """Return the states of these members. `now` is the wall clock's time."""
        moment = self._clock.monotonic()
        self._check_for_pause(moment)
        self._update_peers(members)
        self._evaluate(moment)
        stopped_for = {
            peer.uid: moment - peer.state_since
            for peer in self.peers.values()
            if peer.stopped_at is not None and peer.state is HeadState.DOWN
        }
        statuses = {uid: self._head_status(uid, moment, now) for uid in members.heads}
        return ClusterView(self.quorum_state, "local", statuses, stopped_for)

    def is_heard(self, peer: MonitoredPeer) -> bool:
        """Return whether this head itself receives heartbeats from a peer."""
        return self._clock.monotonic() - peer.last_direct < self._live.config.heartbeat.suspect

    def record_answer(self, uid: str, *, has_answered: bool) -> None:
        """Record whether the agent of a head has just answered a request."""
        peer = self.peers.get(uid)
        if peer is None:
            return
        if not has_answered:
            peer.answers_since = NEVER
        elif peer.answers_since <= peer.last_heard:
            peer.answers_since = self._clock.monotonic()

    def are_heartbeats_overdue(self, uid: str) -> bool:
        """Return whether a head has answered requests for a whole timeout, and no head has heard it meanwhile.

        One answer proves nothing: a head that comes back answers before it has opened its connections.
        """
        peer = self.peers.get(uid)
        if peer is None or peer.answers_since <= peer.last_heard:
            return False
        return self._clock.monotonic() - peer.answers_since >= self._live.config.heartbeat.timeout

    def find_head(self, uid: str) -> Head | None:
        """Return the last known record of a head. It may be this one."""
        if self._members is None:
            self._update_peers()
        return self._members.heads.get(uid) if self._members else None

    def is_in_maintenance(self, uid: str) -> bool:
        """Return whether a head is in maintenance."""
        return maintenance_end(self.find_head(uid), self._clock.now()) is not None

    def last_heartbeat(self, uid: str) -> HeartbeatMessage | None:
        """Return the last heartbeat that this head received from another one."""
        peer = self.peers.get(uid)
        return peer.last_heartbeat if peer is not None else None

    def _check_for_pause(self, now: float) -> None:
        """Excuse the other heads for the time in which this process was paused. After a long pause, start again."""
        timeouts = self._live.config.heartbeat
        if now - self._last_tick <= timeouts.interval * _MAX_TICK_GAP:
            return
        run_outside_request(self._log_pause, now)
        self._pause_began, self._backlog_until = self._last_tick, now + timeouts.interval / 2
        if now - self._last_tick < timeouts.timeout:
            self._pause_ended = now
        else:
            self._change_states([(peer, HeadState.UNKNOWN) for peer in self.peers.values()], now)
        self._last_tick = self._observing_since = now

    def _log_pause(self, now: float) -> None:
        """Log a pause that the other heads can have noticed. It is a warning if they can have called this head down."""
        timeouts = self._live.config.heartbeat
        if self._tick_due is None or now - self._tick_due < timeouts.suspect:
            return
        seconds = round(now - self._tick_due, 1)
        self._tick_due = None
        if seconds < timeouts.timeout:
            log.info("Agent was paused", seconds=seconds)
        else:
            todo = "check whether the machine was frozen, was swapping, or was short of processor time"
            log.warning("Agent was paused", seconds=seconds, todo=todo)

    def _update_peers(self, members: ClusterMembers | None = None) -> None:
        """Follow the list of members. If it cannot be read, the last one stays in use."""
        if members is None:
            try:
                members = self._get_members()
            except Unavailable:
                return
        if members is self._members:
            return
        is_first, self._members = self._members is None, members
        others = members.heads.keys() - {self.self_uid}
        now = self._clock.monotonic()
        for uid in others - self.peers.keys():
            peer = self.peers[uid] = MonitoredPeer(uid, now, state_since=now)
            if not is_first:
                peer.joined_at = now
                peer.watched_since += JOIN_GRACE if members.heads[uid].url is not None else 0.0
        self.peers = {uid: self.peers[uid] for uid in sorted(others)}

    def _evaluate(self, now: float) -> None:
        timeouts, peers = self._live.config.heartbeat, self.peers.values()
        for peer in peers:
            self._update_last_heard(peer, now)
            if peer.state is not HeadState.UP:
                peer.count_heartbeat(timeouts)
        observer = self._observer_state(now)
        states = [(peer, next_state(peer, now, observer, timeouts)) for peer in peers]
        self._change_states([(peer, state) for peer, state in states if state is not peer.state], now)

    def _update_last_heard(self, peer: MonitoredPeer, now: float) -> None:
        """Use the reports of other heads if this head does not hear the peer itself."""
        suspect = self._live.config.heartbeat.suspect
        peer.report_heard(peer.last_direct)
        if peer.last_heard >= now - suspect and peer.state is HeadState.UP:
            return
        for reporter in self.peers.values():
            if reporter.last_heartbeat is not None and (age := reporter.last_heartbeat.heard.get(peer.uid)) is not None:
                heard_at = reporter.last_direct - age
                peer.report_heard(heard_at)
                if peer.uid not in reporter.last_heartbeat.stopped:
                    peer.report_running(heard_at - suspect)

    def _observer_state(self, now: float) -> ObserverState:
        heads = self._members.heads if self._members is not None else {}
        before = self.quorum_state
        # A head that has read its own removal is not among `heads`, and is not alone for that.
        self.quorum_state = quorum_state(1 + len(self.peers), can_write=self._can_write())
        if before is QuorumState.MINORITY and self.quorum_state is not QuorumState.MINORITY:
            self._observing_since = now
        # Without a quorum, a head in a cluster of two still reports the other one as down. It cannot act on that.
        # To a head that was removed, the other sends no heartbeats.
        is_one_of_two = len(heads) == 2 and self.self_uid in heads and not self._is_removed()
        may_judge = self.quorum_state is not QuorumState.MINORITY or is_one_of_two
        observer = ObserverState(may_judge, self._observing_since, self._pause_ended)
        timeouts = self._live.config.heartbeat
        silent = sum(
            peer.state is HeadState.SUSPECT or (peer.state is HeadState.UP and is_silent(peer, now, observer, timeouts))
            for peer in self.peers.values()
            if peer.stopped_at is None
        )
        return observer._replace(many_silent=silent > 1 and 2 * silent >= len(self.peers))

    def _change_states(self, changes: list[tuple[MonitoredPeer, HeadState]], now: float) -> None:
        if not changes:
            return
        wall_clock, former = self._clock.now(), [(peer, peer.state) for peer, _ in changes]
        for peer, state in changes:
            peer.state_since_rfc3339 = rfc3339(wall_clock)
            if peer.last_heard != NEVER:
                peer.last_seen = rfc3339(wall_clock - timedelta(seconds=now - peer.last_heard))
            peer.set_state(state, now)
        for callback in self._callbacks:
            for peer, before in former:
                run_outside_request(callback, peer, before)

    def _head_status(self, uid: str, moment: float, now: datetime) -> HeadStatus:
        heard_by = dict(self._observers(uid, moment))
        if uid == self.self_uid:
            return HeadStatus(HeadState.UP, rfc3339(now), rfc3339(self._started), heard_by)
        peer = self.peers[uid]
        last_seen = peer.last_seen
        if peer.last_heard > peer.state_since or (peer.state is HeadState.UP and peer.last_heard != NEVER):
            last_seen = rfc3339(now - timedelta(seconds=moment - peer.last_heard))
        return HeadStatus(peer.state, last_seen, peer.state_since_rfc3339, heard_by)

    def _observers(self, uid: str, now: float) -> Iterator[tuple[str, float]]:
        """Yield the heads that received heartbeats from this one, and how many seconds ago."""
        for peer in self.peers.values():
            if peer.uid == uid and peer.last_direct != NEVER:
                yield self.self_uid, round(now - peer.last_direct, 3)
            elif peer.last_heartbeat is not None and uid in peer.last_heartbeat.heard:
                yield peer.uid, round(now - peer.last_direct + peer.last_heartbeat.heard[uid], 3)


def _reports(sender: MonitoredPeer) -> Iterator[tuple[str, float]]:
    """Yield the heads that a peer's last heartbeat reports, and when that peer heard them."""
    if sender.last_heartbeat is not None:
        for uid, age in sender.last_heartbeat.heard.items():
            yield uid, sender.last_direct - age
