"""The state of the other heads, for locks and the file store."""

from __future__ import annotations

import asyncio

from agent.base.errors import AgentError
from agent.heads.service import HeadService
from agent.peers.head_registry import HeadRegistry
from agent.peers.head_status import HeadState, HeadStatus
from agent.peers.messages import MAX_LIST_RESPONSE_BYTES, PeerClient

_TIMEOUT = 10.0
"""Seconds."""


class PeerStatus:
    """Answers questions about the other heads."""

    def __init__(self, registry: HeadRegistry, heads: HeadService, peers: PeerClient) -> None:
        self._registry = registry
        self._heads = heads
        self._peers = peers

    def is_gone(self, uid: str) -> bool:
        """Return whether a head is down, or no longer in the cluster."""
        return uid not in self._registry.members.heads or self._state(uid) is HeadState.DOWN

    async def missing_files(self) -> list[set[str]]:
        """Ask each other head that is up which files are missing there. Heads that do not answer are left out."""
        heads = self._registry.members.heads.items()
        others = [uid for uid, head in heads if head.url and uid != self._registry.self_uid]
        up = [uid for uid in others if self._state(uid) is HeadState.UP]
        answers = await asyncio.gather(*(ask_missing_files(self._peers, uid, _TIMEOUT) for uid in up))
        return [answer for answer in answers if answer is not None]

    def _state(self, uid: str) -> HeadState:
        return self._heads.observed_view().statuses.get(uid, HeadStatus(HeadState.UNKNOWN)).state


async def ask_missing_files(peers: PeerClient, uid: str, timeout: float) -> set[str] | None:
    """Return the files that a head lacks, or None without an answer. An agent of 0.2 has this route too."""
    path = "/head/files/missing"
    try:
        response = await peers.request(uid, "GET", path, timeout=timeout, largest=MAX_LIST_RESPONSE_BYTES)
    except AgentError:
        return None
    if response.status != 200 or not isinstance(response.data, list):
        return None
    return {str(missing["filename"]) for missing in response.data}
