"""A simulated cluster. It measures how soon failures are detected, and finds wrong verdicts."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from agent.config import Config, LiveConfig
from agent.heartbeat.monitored_peer import MonitoredPeer
from agent.peers.head_status import HeadState
from agent.tls.cluster_members import ClusterMembers
from tests.simulator.link import Link, Network
from tests.simulator.machine import Machine
from tests.simulator.shared import SharedDatabase
from tests.simulator.world import World, untraced
from tests.support.fakes.cluster_members import CLUSTER, head

MARGIN = 5.0
"""Seconds. For one timeout after its return, a head may still become down."""


class Awaited(NamedTuple):
    """A change of state that another head has to detect."""

    what: str
    state: HeadState
    at: float


@dataclass
class Findings:
    """The results. `took` has latencies in seconds by event."""

    took: defaultdict[str, list[float]] = field(default_factory=lambda: defaultdict(list))
    false_down: list[str] = field(default_factory=list)
    """Living heads that were reported as down: by which head, and when."""
    missed: list[str] = field(default_factory=list)
    """Changes that were not detected."""
    head_hours: float = 0.0

    def add(self, other: Findings) -> None:
        """Add the results of another run."""
        for what, seconds in other.took.items():
            self.took[what] += seconds
        self.false_down += other.false_down
        self.missed += other.missed
        self.head_hours += other.head_hours


class Cluster:
    """Heads that exchange heartbeats."""

    def __init__(self, heads: int, seed: int, network: Network, *, shared: bool = False) -> None:
        self.world = World(seed)
        self.database = SharedDatabase(self.world) if shared else None
        self.findings = Findings()
        self.live = LiveConfig(Config())
        uids = [f"{number:032d}" for number in range(heads)]
        records = dict.fromkeys(uids, head())
        self.machines = {
            uid: Machine(
                uid, ClusterMembers(CLUSTER, uid, records, {}, 1), self.live, self.world, network.loss, self.database
            )
            for uid in uids
        }
        self.links: dict[tuple[str, str], Link] = {}
        for sender in self.machines.values():
            for receiver in self.machines.values():
                if sender is not receiver:
                    link = Link(self.world, network, sender, receiver)
                    self.links[sender.uid, receiver.uid] = link
                    sender.links.append(link)
                    receiver.inward.append(link)
        self._absent: dict[str, float] = {}
        """Until when each failed head may be reported as down."""
        self._awaited: dict[str, dict[str, Awaited]] = defaultdict(dict)
        """By observer and head."""
        for machine in self.machines.values():
            machine.on_state_change = self._on_state_change
            machine.start()
        self.world.after(0.0, self._tick)

    @property
    def uids(self) -> list[str]:
        """All heads, in order."""
        return list(self.machines)

    def run(self, seconds: float) -> None:
        """Simulate this many seconds."""
        self.world.run(seconds)
        self.findings.head_hours += seconds * len(self.machines) / 3600

    @untraced()
    def states(self, observer: str) -> Mapping[str, HeadState]:
        """The states of all heads, as one head reports them."""
        machine = self.machines[observer]
        assert machine.detector is not None
        look = machine.verdicts.cluster_view if machine.verdicts else machine.detector.cluster_view
        outlook = look(machine.members, machine.clock.now())
        return {uid: condition.state for uid, condition in outlook.statuses.items()}

    def leave(self, uid: str) -> None:
        """From now on the head may be reported as down."""
        self._absent[uid] = float("inf")

    def come_back(self, uid: str) -> None:
        """Soon the head must not be reported as down any more."""
        self._absent[uid] = min(self._absent.get(uid, 0.0), self.world.now + MARGIN)

    def wait_for(self, what: str, uid: str, state: HeadState, observers: Iterable[str]) -> None:
        """Measure how long each observer needs to report this state."""
        for observer in observers:
            if observer != uid:
                self._awaited[observer][uid] = Awaited(what, state, self.world.now)

    def settle_accounts(self) -> None:
        """Record all changes that were not detected."""
        for observer, awaited in self._awaited.items():
            self.findings.missed += [f"{a.what}: {uid} by {observer} since {a.at:.1f}" for uid, a in awaited.items()]
            awaited.clear()

    def _tick(self) -> None:
        for machine in self.machines.values():
            machine.tick()
        self.world.after(self.live.config.heartbeat.interval / 4, self._tick)

    def _on_state_change(self, observer: Machine, peer: MonitoredPeer) -> None:
        awaited = self._awaited[observer.uid].get(peer.uid)
        if awaited is not None and awaited.state is peer.state:
            del self._awaited[observer.uid][peer.uid]
            self.findings.took[awaited.what].append(self.world.now - awaited.at)
        if peer.state is HeadState.DOWN and self._absent.get(peer.uid, 0.0) < self.world.now:
            self.findings.false_down.append(f"{peer.uid} by {observer.uid} at {self.world.now:.2f}")
