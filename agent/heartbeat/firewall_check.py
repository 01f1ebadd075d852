"""Detects that this head accepts no connections. It then receives no heartbeats, although the other heads run."""

import asyncio

import structlog

from agent.base.errors import AgentError
from agent.base.text.advice import Message, Worded, ctl
from agent.heartbeat.failure_detector import FailureDetector
from agent.heartbeat.monitored_peer import MonitoredPeer
from agent.peers.head_status import HeadState
from agent.peers.messages import PeerClient
from agent.web.wire import HEALTH

log = structlog.get_logger()

_TIMEOUT = 1.5
"""Seconds that a silent head has to answer."""


class FirewallCheck:
    """Asks a silent head before it counts as down, if this head receives no heartbeats at all."""

    def __init__(self, detector: FailureDetector, peers: PeerClient, ports: str) -> None:
        self.todo = Message(
            t"open the {ports} in the firewall of this head, or else run there `{ctl('doctor', on='other')}`"
        )
        self._detector = detector
        self._peers = peers
        self._unlogged: asyncio.Queue[tuple[MonitoredPeer, HeadState]] = asyncio.Queue()
        detector.on_change(self._on_state_change)

    async def is_blocked(self, uid: str) -> bool:
        """Return whether this head receives no heartbeats at all, and the agent of that head answers a request."""
        if self._receives_heartbeats:
            return False
        try:
            await self._peers.request(uid, "GET", HEALTH.path, timeout=_TIMEOUT)
        except AgentError:
            self._detector.record_answer(uid, has_answered=False)
            return False
        self._detector.record_answer(uid, has_answered=True)
        return True

    async def run(self) -> None:
        """Log the heads that seem down, after asking them. Runs until cancelled."""
        while True:
            peer, before = await self._unlogged.get()
            if await self.is_blocked(peer.uid):
                log.warning(
                    "Heartbeats do not arrive from a head that answers", head_uid=peer.uid, todo=Worded(self.todo)
                )
            elif peer.state is HeadState.DOWN:
                log_state_change(peer, before, is_alone=not self._receives_heartbeats)

    @property
    def _receives_heartbeats(self) -> bool:
        return any(map(self._detector.is_heard, self._detector.peers.values()))

    def _on_state_change(self, peer: MonitoredPeer, before: HeadState) -> None:
        has_gone_silent = peer.state is HeadState.DOWN and peer.stopped_at is None
        if has_gone_silent and self._detector.is_in_maintenance(peer.uid):
            log.info("Head is down", head_uid=peer.uid, before=str(before), last_seen=peer.last_seen, maintenance=True)
        elif has_gone_silent and not self._receives_heartbeats:
            self._unlogged.put_nowait((peer, before))
        else:
            log_state_change(peer, before)


def log_state_change(peer: MonitoredPeer, before: HeadState, *, is_alone: bool = False) -> None:
    """Log the new state of a head. If an operator has to act, this is a warning.

    `is_alone`: this head hears no other one, so it may lack the quorum for an eviction.
    """
    fields = {"head_uid": peer.uid, "before": str(before), "last_seen": peer.last_seen}
    silence = round(max(0.0, peer.state_since - peer.silent_since))
    match peer.state:
        case HeadState.DOWN if peer.stopped_at is not None:
            log.info("Head has stopped", **fields)
        case HeadState.DOWN if is_alone:
            advice = Message(t"for the next steps: {ctl('status')}")
            log.warning("Head is down", **fields, silence=silence, todo=Worded(advice))
        case HeadState.DOWN:
            todo = f"start its agent or, if it will not return, run: cw-headctl heads evict {peer.uid}"
            advice = Message(t"if it will not return: {ctl('heads', 'evict', peer.uid)}")
            log.warning("Head is down", **fields, silence=silence, todo=Worded(advice, todo))
        case HeadState.SUSPECT:
            log.info("Head is suspect", **fields, silence=silence if before is HeadState.UP else None)
        case HeadState.UNKNOWN:
            log.info("Head is unknown", **fields)
        case HeadState.UP:
            log.info("Head is up", **fields)
        case HeadState.MAINTENANCE:  # The failure detector never reports it.
            pass
