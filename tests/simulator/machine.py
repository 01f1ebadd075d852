"""A simulated head, with the real failure detector."""

from collections.abc import Callable

from agent.base.jobs.loops import seconds_until_next
from agent.config import LiveConfig
from agent.heartbeat.failure_detector import FailureDetector
from agent.heartbeat.message import HeartbeatMessage
from agent.heartbeat.monitored_peer import MonitoredPeer
from agent.heartbeat.verdicts import SharedFailureDetector
from agent.peers.head_status import HeadState
from agent.tls.cluster_members import ClusterMembers
from tests.simulator.link import Link
from tests.simulator.shared import SharedDatabase, finished
from tests.simulator.world import SimulatedClock, World

_MAX_LAG = 0.02
"""Seconds by which the event loop is late."""


class Machine:
    """A head. It is on or off, and its agent runs, hangs or is stopped."""

    def __init__(
        self,
        uid: str,
        members: ClusterMembers,
        live: LiveConfig,
        world: World,
        loss: float,
        database: SharedDatabase | None,
    ) -> None:
        self.uid = uid
        self.members = members
        self.links: list[Link] = []
        """The outgoing links."""
        self.inward: list[Link] = []
        self.powered = False
        self.frozen = False
        self.detector: FailureDetector | None = None
        """None while no agent runs."""
        self.verdicts: SharedFailureDetector | None = None
        """None without a shared database."""
        self.can_write = True
        """Return whether the database has a quorum for this head."""
        self.clock = SimulatedClock(world, world.random.uniform(0, 1e6))
        self.on_state_change: Callable[[Machine, MonitoredPeer], None] = lambda _machine, _peer: None
        self._live = live
        self._world = world
        self._loss = loss
        self._database = database
        self._inbox: list[HeartbeatMessage] = []
        self._owes_beat = False

    @property
    def listens(self) -> bool:
        """Return whether its agent has a socket. An agent that hangs has one too."""
        return self.detector is not None

    def start(self) -> None:
        """Start the agent, and the machine if it is off."""
        self.powered, self.frozen, self._inbox, self._owes_beat = True, False, [], False
        boot = f"{self._world.random.getrandbits(64):016x}"
        self.detector = FailureDetector(
            lambda: self.members, self.uid, self._live, self.clock, boot, lambda: self.can_write
        )
        self.detector.on_change(self._notify)
        if self._database is not None:
            store = self._database.open(self.uid)
            self.verdicts = SharedFailureDetector(store, lambda: self.members, self.detector, self.clock)
        for link in self.inward:
            link.reset()
        for link in self.links:
            link.connect()
        self._schedule_beat(boot)

    def kill(self) -> None:
        """Kill the agent. The kernel closes its connections."""
        self.detector, self.frozen = None, False
        for link in self.links:
            link.close()
        for link in self.inward:
            link.reset()

    def stop(self) -> None:
        """Stop the agent. It announces that, and closes its connections a second later."""
        assert self.detector is not None
        self._send(self.detector.next_heartbeat(stopping=True))
        self.detector = None
        self._world.after(1.0, self._end_connections)

    def switch_off(self) -> None:
        """Cut the power. No packet leaves the machine."""
        self.powered, self.detector, self.frozen = False, None, False
        for link in self.links:
            link.close()
        for link in self.inward:
            link.cut(0)

    def freeze(self) -> None:
        """Stop the process (SIGSTOP). The kernel still accepts data."""
        self.frozen = True

    def thaw(self) -> None:
        """Continue the process (SIGCONT). It reads all queued heartbeats, before or after the next tick."""
        if not self.frozen or self.detector is None:
            return
        self.frozen = False
        inbox, self._inbox = self._inbox, []
        if self._world.random.random() < 0.5:
            self.detector.tick()
        for beat in inbox:
            self.take(beat)
        if self._owes_beat:
            self._owes_beat = False
            self._beat(self.detector.run_id)

    def take(self, beat: HeartbeatMessage) -> None:
        """Receive a heartbeat."""
        if self.frozen:
            self._inbox.append(beat)
        elif self.detector is not None:
            self.detector.receive(beat, self.clock.monotonic())

    def greet(self, link: Link) -> None:
        """Send a heartbeat over a new connection."""
        if self.detector is not None and not self.frozen:
            link.send(self.detector.next_heartbeat())

    def tick(self) -> None:
        """Run the loops of the agent once."""
        if self.detector is not None and not self.frozen:
            self.detector.tick()
            self.agree()

    def agree(self) -> None:
        """Run the loop of the shared failure detector if it was woken."""
        if self.verdicts is not None and self.verdicts.changed.is_set() and self.detector and not self.frozen:
            self.verdicts.changed.clear()
            finished(self.verdicts.reconcile())

    def _notify(self, peer: MonitoredPeer, _before: HeadState) -> None:
        self.on_state_change(self, peer)

    def _beat(self, boot: str) -> None:
        if self.detector is None or self.detector.run_id != boot:
            return
        if self.frozen:
            self._owes_beat = True
            return
        self._send(self.detector.next_heartbeat())
        self._schedule_beat(boot)

    def _schedule_beat(self, boot: str) -> None:
        """Follow the wall clock, as the agent does."""
        wall_clock = self._world.now + self.clock.off.total_seconds()
        delay = seconds_until_next(wall_clock, self._live.config.heartbeat.interval)
        self._world.after(delay + self._world.random.uniform(0, _MAX_LAG), self._beat, boot)

    def _send(self, beat: HeartbeatMessage) -> None:
        chance, loss = self._world.random.random, self._loss
        for link in self.links:
            if not link.clear:
                link.send(beat)
            elif chance() >= loss:
                link.receiver.take(beat)
            else:
                link.lose(beat)

    def _end_connections(self) -> None:
        if self.detector is None:
            self.kill()
