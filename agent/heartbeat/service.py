"""The heartbeat service: it sends this head's heartbeats to all other heads, and runs the failure detector."""

import asyncio
import random
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from typing import NoReturn, Protocol

import structlog

from agent.base.clock import Clock
from agent.base.errors import AgentError, TimedOut, Unavailable
from agent.base.histogram import Histogram
from agent.base.jobs.loops import Loops, run_forever, seconds_until_next
from agent.base.jobs.outage import Outage
from agent.base.text.advice import Message, Worded, systemctl
from agent.config import LiveConfig
from agent.heartbeat.failure_detector import FailureDetector
from agent.heartbeat.message import HeartbeatMessage, encode
from agent.peers.head_registry import HeadRegistry
from agent.peers.head_status import HeadState
from agent.peers.messages import CREDENTIALS_CHANGED
from agent.tls.cluster_members import ClusterMembers

log = structlog.get_logger()

MIN_RETRY_DELAY, MAX_RETRY_DELAY = 0.2, 2.0
"""Seconds before the next attempt to connect. The delay doubles after each failure, and has jitter."""
CONNECT_SPACING = 0.05
"""Seconds between the first connections to two heads. The process would keep the memory of simultaneous handshakes."""
_MAX_LOGGED_REASONS = 1
_TODO = Message(t"run there: {systemctl('status', 'clusterware-head-agent')}")

LAG_BUCKETS = (0.001, 0.005, 0.02, 0.1, 0.25, 1.0, 3.0)
"""Seconds."""


class HeartbeatConnection(Protocol):
    """An open connection to another head."""

    @property
    def round_trip(self) -> float | None:
        """The round-trip time in seconds. None if the connection broke."""
        ...

    def send(self, frame: bytes) -> None:
        """Queue a frame. It does not arrive if the connection has broken."""
        ...

    async def run(self) -> Unavailable:
        """Send the frames until the connection breaks, and return the reason.

        Its code is `CREDENTIALS_CHANGED` if that head's `connection_key` or this head's certificate has changed.
        """
        ...


OpenConnection = Callable[[str], AbstractAsyncContextManager[HeartbeatConnection]]
"""Connects to the head with this uid. Raises Unavailable, NotFound, and Forbidden if that head refuses."""


class HeartbeatService:
    """Sends heartbeats over one connection to each other head, and passes received ones to the failure detector."""

    def __init__(
        self,
        live: LiveConfig,
        registry: HeadRegistry,
        open_connection: OpenConnection,
        detector: FailureDetector,
        loops: Loops,
        clock: Clock,
        is_down: Callable[[str], bool],
        is_absence_planned: Callable[[str], bool],
    ) -> None:
        """If a head is known to be down, or is away as planned, it is no news that heartbeats do not reach it."""
        self._is_down = is_down
        self._is_absence_planned = is_absence_planned
        self._live = live
        self._registry = registry
        self._open_connection = open_connection
        self._detector = detector
        self._clock = clock
        self._loop = loops.add("heartbeat", live.config.heartbeat.interval)
        self._connections: dict[str, HeartbeatConnection] = {}
        self._members_changed = asyncio.Event()
        self._stopped = False
        self.tick_lag = Histogram(LAG_BUCKETS)
        """By how many seconds each tick was late."""
        registry.on_change(self._on_members_change)

    @property
    def connection_count(self) -> int:
        """The number of open connections to other heads."""
        return len(self._connections)

    def round_trips(self) -> dict[str, float]:
        """Return the round-trip time to each connected head, in seconds."""
        round_trips = {uid: connection.round_trip for uid, connection in self._connections.items()}
        return {uid: seconds for uid, seconds in round_trips.items() if seconds is not None}

    async def run(self) -> None:
        """Connect, send heartbeats, and run the failure detector, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(run_forever(self._send_periodically))
            group.create_task(run_forever(self._run_detector))
            await self._maintain_connections(group)

    def receive(self, heartbeat: HeartbeatMessage) -> None:
        """Process a heartbeat. The caller has authenticated its sender."""
        self._detector.receive(heartbeat, self._clock.monotonic())

    async def wait_for_connections(self) -> None:
        """Wait briefly until an announcement can reach every head that is up. One may have just restarted its agent."""
        deadline = self._clock.monotonic() + MAX_RETRY_DELAY + 2 * MIN_RETRY_DELAY
        while self._clock.monotonic() < deadline:
            up = {uid for uid, peer in self._detector.peers.items() if peer.state is HeadState.UP}
            if up & self._target_uids() <= self._connections.keys():
                return
            await asyncio.sleep(CONNECT_SPACING)

    def announce_stop(self, *, restarting: bool) -> None:
        """Tell every other head that this agent stops or restarts. No heartbeat follows."""
        self._stopped = True
        self._broadcast(self._detector.next_heartbeat(stopping=True, restarting=restarting))

    def _on_members_change(self, _members: ClusterMembers) -> None:
        self._members_changed.set()

    async def _run_detector(self) -> None:
        while True:
            self._detector.tick()
            delay = seconds_until_next(self._clock.now().timestamp(), self._detector.tick_interval)
            due = self._clock.monotonic() + delay
            await asyncio.sleep(delay)
            self.tick_lag.observe(max(0.0, self._clock.monotonic() - due))

    async def _send_periodically(self) -> None:
        """Send a heartbeat at each full interval of the wall clock.

        So the heartbeats of all heads arrive together, and wake the process once per interval.
        """
        while True:
            interval = self._live.config.heartbeat.interval
            self._loop.set_interval(interval)
            if self._connections and not self._stopped:
                self._broadcast(self._detector.next_heartbeat())
            self._loop.record_run(self._clock.monotonic())
            await asyncio.sleep(seconds_until_next(self._clock.now().timestamp(), interval))

    def _broadcast(self, heartbeat: HeartbeatMessage) -> None:
        frame = encode(heartbeat)
        for connection in list(self._connections.values()):
            connection.send(frame)

    async def _maintain_connections(self, group: asyncio.TaskGroup) -> None:
        """Run one task for each other head."""
        tasks: dict[str, asyncio.Task[NoReturn]] = {}
        while True:
            self._members_changed.clear()
            targets = self._target_uids()
            for uid in tasks.keys() - targets:
                tasks.pop(uid).cancel()
            for number, uid in enumerate(targets - tasks.keys()):
                tasks[uid] = group.create_task(run_forever(self._maintain_connection, uid, number * CONNECT_SPACING))
            await self._members_changed.wait()

    def _target_uids(self) -> set[str]:
        """Return all other heads, or none if this head was removed from the cluster."""
        try:
            members = self._registry.members
        except Unavailable:
            return set()  # `_on_members_change` follows when they are known.
        is_member = members.self_uid in members.heads and self._registry.problem is None
        return set(members.heads) - {members.self_uid} if is_member else set()

    async def _maintain_connection(self, uid: str, first_delay: float) -> None:
        """Connect to another head, and connect again whenever the connection breaks."""
        await asyncio.sleep(first_delay)
        outage, delay = Outage(self._clock.monotonic(), _MAX_LOGGED_REASONS), MIN_RETRY_DELAY
        while True:
            began, heartbeat = self._clock.monotonic(), self._live.config.heartbeat
            error, seconds_open = await self._run_connection(uid, outage)
            now = self._clock.monotonic()
            if seconds_open > heartbeat.interval or self._is_expected(uid, error):
                outage = Outage(now, _MAX_LOGGED_REASONS)
            if now - began > MAX_RETRY_DELAY:
                delay = MIN_RETRY_DELAY
            if error.code != CREDENTIALS_CHANGED and outage.should_log(error.reason, now, heartbeat.timeout):
                log.warning(
                    "Heartbeats do not reach a head", head_uid=uid, reason=Worded(error.message), todo=Worded(_TODO)
                )
            else:
                log.debug("Heartbeat link not open", head_uid=uid, reason=error.reason)
            if error.code != CREDENTIALS_CHANGED or seconds_open <= heartbeat.interval:
                await asyncio.sleep(delay * random.uniform(0.5, 1))
                delay = min(2 * delay, MAX_RETRY_DELAY)

    def _is_expected(self, uid: str, error: AgentError) -> bool:
        """A join restarts the head's agent, while its socket lets the others wait. That explains no refusal."""
        peer = self._detector.peers.get(uid)
        is_joining = peer is not None and peer.is_joining(self._clock.monotonic())
        return (is_joining and isinstance(error, TimedOut)) or self._is_absence_planned(uid) or self._is_down(uid)

    async def _run_connection(self, uid: str, outage: Outage) -> tuple[AgentError, float]:
        """Connect, and send heartbeats until the connection breaks. Returns the error, and how long it was open."""
        opened_at = None
        try:
            async with self._open_connection(uid) as connection:
                opened_at = self._clock.monotonic()
                error = await self._send_until_closed(uid, connection, outage)
        except AgentError as err:
            kind = TimedOut if isinstance(err.__cause__, TimeoutError) else Unavailable
            error = kind(err.reason, code=err.code)  # The traceback would keep the whole connection in memory.
        return error, self._clock.monotonic() - opened_at if opened_at is not None else 0.0

    async def _send_until_closed(self, uid: str, connection: HeartbeatConnection, outage: Outage) -> AgentError:
        self._connections[uid] = connection
        if outage.end():
            seconds = round(self._clock.monotonic() - outage.began, 1)
            log.info("Heartbeats reach a head again", head_uid=uid, after=seconds)
        else:
            log.debug("Heartbeats reach a head", head_uid=uid)
        try:
            if not self._stopped:
                connection.send(encode(self._detector.next_heartbeat()))
            return await connection.run()
        finally:
            if self._connections.get(uid) is connection:
                del self._connections[uid]
