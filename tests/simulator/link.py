"""A simulated TCP connection that carries the heartbeats of one head to another."""

from typing import TYPE_CHECKING, NamedTuple

from agent.heartbeat.message import HeartbeatMessage
from agent.heartbeat.sender import SYN_TIMEOUT
from agent.heartbeat.service import MAX_RETRY_DELAY, MIN_RETRY_DELAY
from agent.peers.client import ACK_TIMEOUT_INTERVALS
from agent.peers.http import CONNECT_TIMEOUT
from tests.simulator.world import World

if TYPE_CHECKING:
    from tests.simulator.machine import Machine

_FLIGHTS = 4
"""Round trips for TLS and the HTTP upgrade, before the first heartbeat."""


class Network(NamedTuple):
    """The properties of the network. Times are seconds."""

    loss: float = 0.0
    """The share of lost packets in each direction."""
    retransmission: float = 0.2
    """The first retransmission timeout of TCP."""
    linear: int = 6
    """The timeout doubles after this many retransmissions (TCP_THIN_LINEAR_TIMEOUTS)."""
    user_timeout: float = ACK_TIMEOUT_INTERVALS
    """TCP_USER_TIMEOUT."""
    knock: float = SYN_TIMEOUT
    """The timeout of the first packet of a connection."""
    connecting: float = CONNECT_TIMEOUT
    """The timeout of the whole attempt to connect."""
    soon: float = MIN_RETRY_DELAY
    """The delay before the second attempt. It doubles each time."""
    later: float = MAX_RETRY_DELAY
    """The maximum delay."""
    datagrams: bool = False
    """Simulate UDP: lost packets are not repeated."""


class Link:
    """Carries heartbeats from one machine to another."""

    def __init__(self, world: World, network: Network, sender: Machine, receiver: Machine) -> None:
        self.sender = sender
        self.receiver = receiver
        self.clear = False
        """Connected, not cut, and without waiting packets."""
        self._world = world
        self._network = network
        self._cuts = 0
        self._return_cuts = 0
        self._connected = False
        self._waiting: list[HeartbeatMessage] = []
        """Heartbeats that are not acknowledged. The first one delays the others."""
        self._first_sent = 0.0
        self._retries = 0
        self._unacknowledged: float | None = None
        self._pause = network.soon
        self._connection = 0
        """The number of this connection. Events of former connections are ignored."""

    def cut(self, change: int, *, forth: bool = True, back: bool = True) -> None:
        """Cut (1) or repair (-1) one direction or both. Cuts add up."""
        self._cuts += change * forth
        self._return_cuts += change * back
        self._settle()

    def connect(self) -> None:
        """Open a new connection."""
        self._connected, self._waiting = False, []
        self._connection += 1
        self._settle()
        self._attempt(self._connection)

    def close(self) -> None:
        """Close the connection at the sender."""
        self._connected, self._waiting = False, []
        self._connection += 1
        self._settle()

    def reset(self) -> None:
        """Reset the connection at the receiver, as after the end of its process."""
        if self._connected:
            self.connect()
        self._settle()

    def send(self, beat: HeartbeatMessage) -> None:
        """Send a heartbeat while the link is not clear."""
        if not self._connected:
            return
        if self._is_given_up():
            self.connect()
        elif self._waiting:
            self._waiting.append(beat)
        elif self._goes_through():
            self.receiver.take(beat)
        else:
            self.lose(beat)

    def lose(self, beat: HeartbeatMessage) -> None:
        """Send a heartbeat whose first packet is lost."""
        if not self._network.datagrams:
            self._waiting, self._first_sent, self._retries = [beat], self._world.now, 0
            self._settle()
            self._retry_after(self._network.retransmission)

    def _is_given_up(self) -> bool:
        """Return whether acknowledgements have been missing for longer than TCP_USER_TIMEOUT."""
        if not self._return_cuts or self._network.datagrams:
            self._unacknowledged = None
        elif self._unacknowledged is None:
            self._unacknowledged = self._world.now
        else:
            return self._world.now - self._unacknowledged >= self._network.user_timeout
        return False

    def _retry_after(self, wait: float) -> None:
        left = self._first_sent + self._network.user_timeout - self._world.now
        self._retries += 1
        longer = wait if self._retries <= self._network.linear else wait * 2
        self._world.after(min(wait, left), self._retry, self._connection, longer)

    def _retry(self, connection: int, wait: float) -> None:
        if connection != self._connection:
            return
        if self._goes_through():
            beats, self._waiting = self._waiting, []
            self._settle()
            for beat in beats:  # all that was held up comes at once
                self.receiver.take(beat)
        elif self._world.now - self._first_sent >= self._network.user_timeout - 1e-6:
            self.connect()
        else:
            self._retry_after(wait)

    def _attempt(self, connection: int, knocked: float = 0.0) -> None:
        """Send the first packet, and repeat it until it is answered."""
        network = self._network
        if connection != self._connection:
            return
        if not self._is_answered():
            if knocked < network.connecting:
                self._world.after(network.knock, self._attempt, connection, knocked + network.knock)
            else:
                self._pause = network.soon
                self._attempt_later(connection)
        elif not self.receiver.listens:
            self._attempt_later(connection)
        else:
            takes = self._time_to_open()
            if self.receiver.frozen or takes > network.connecting:
                self._pause = network.soon
                self._world.after(network.connecting, self._attempt_later, connection)
            else:
                self._world.after(takes, self._open, connection)

    def _attempt_later(self, connection: int) -> None:
        self._world.after(self._pause * self._world.random.uniform(0.5, 1), self._attempt, connection)
        self._pause = min(2 * self._pause, self._network.later)

    def _open(self, connection: int) -> None:
        if connection != self._connection:
            return
        if self._cuts or self._return_cuts or not self.receiver.powered:  # cut off meanwhile
            self._world.after(self._network.user_timeout, self._attempt_later, connection)
            return
        self._connected, self._unacknowledged, self._pause = True, None, self._network.soon
        self._settle()
        self.sender.greet(self)

    def _is_answered(self) -> bool:
        """Return whether a packet and its answer arrive."""
        chance, loss = self._world.random.random, self._network.loss
        way = not self._cuts and not self._return_cuts and self.receiver.powered
        return way and chance() >= loss and chance() >= loss

    def _time_to_open(self) -> float:
        """Seconds for TLS and the HTTP upgrade."""
        total = 0.0
        for _ in range(_FLIGHTS):
            wait = self._network.retransmission
            while self._world.random.random() < self._network.loss:
                total, wait = total + wait, wait * 2
        return total

    def _goes_through(self) -> bool:
        open_way = not self._cuts and self.receiver.powered
        return open_way and self._world.random.random() >= self._network.loss

    def _settle(self) -> None:
        self.clear = self._connected and not (
            self._waiting or self._cuts or self._return_cuts or not self.receiver.powered
        )
