"""Asks the other heads for their text files. Each head has its own store, and a text on one may name a file on all."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Container
from typing import NamedTuple
from urllib.parse import urlsplit

import msgspec

from agent.base.api.wire import SEARCH_ID_HEADER
from agent.base.errors import AgentError
from agent.files.references.match.hosts import shorten_host
from agent.files.references.texts.memory import READ_TEXTS, TextsAnswer
from agent.files.wire import UnaskedHead
from agent.heads.peer_status import PeerStatus
from agent.peers.messages import MAX_LIST_RESPONSE_BYTES, PeerClient
from agent.tls.cluster_members import ClusterMembers, Head

_TIMEOUT, _SEARCH_TIMEOUT = 10.0, 25.0
"""Seconds for an answer, and for one after a new search. The lock of a removal lasts a minute."""
_RELEASES_WITHOUT_TEXTS = ("0.1.", "0.2.", "0.3.", "0.4.")


class Hosts(NamedTuple):
    """The addresses and the short names of this head, and of the others."""

    own: set[str]
    others: set[str]


class OtherHeads:
    """The other heads that have a store."""

    def __init__(self, peers: PeerClient, members: Callable[[], ClusterMembers], status: PeerStatus) -> None:
        self._peers = peers
        self._members = members
        self._status = status

    @property
    def heads(self) -> dict[str, Head]:
        """By uid. Raises Unavailable."""
        members = self._members()
        return {uid: one for uid, one in members.heads.items() if uid != members.self_uid and not one.witness}

    def list_hosts(self) -> Hosts:
        """Return the names by which a URL can lead to a head. Raises Unavailable."""
        members = self._members()
        hosts = Hosts({shorten_host(socket.gethostname())}, set())
        for uid, head in members.heads.items():
            names = filter(None, (urlsplit(head.url or "").hostname, head.host_name, *head.addresses))
            (hosts.own if uid == members.self_uid else hosts.others).update(map(shorten_host, names))
        return hosts

    def list_askable(self) -> list[str]:
        """Return the uids of the heads that should answer: they are not down, and have an agent that can."""
        heads = self.heads.items()
        return [uid for uid, head in heads if head.url and _tells_texts(head) and not self._status.is_gone(uid)]

    def list_unasked(self, current: Container[str], remembered: Container[str]) -> list[UnaskedHead]:
        """Return the heads whose texts are not `current`. Of those `remembered`, there is an earlier answer."""
        return [
            UnaskedHead(uid, self._explain(uid, head, is_remembered=uid in remembered))
            for uid, head in self.heads.items()
            if uid not in current
        ]

    def _explain(self, uid: str, head: Head, *, is_remembered: bool) -> str:
        if not _tells_texts(head):
            return "its agent is older than 0.5.0"
        reason = "it is down" if self._status.is_gone(uid) else "it does not answer"
        return f"{reason}, so its last answer counts" if is_remembered else reason

    async def ask(self, uid: str, digest: str, search_id: str = "") -> TextsAnswer | None:
        """Return the texts of a head, or None. With a `search_id`, it first scans its store, once for each ID."""
        path = READ_TEXTS.query(known=digest, fresh=bool(search_id)).path
        timeout = _SEARCH_TIMEOUT if search_id else _TIMEOUT
        headers = {SEARCH_ID_HEADER: search_id} if search_id else None
        try:
            response = await self._peers.request(
                uid, "GET", path, timeout=timeout, headers=headers, largest=MAX_LIST_RESPONSE_BYTES
            )
            return await asyncio.to_thread(_check_answer, response.data) if response.status == 200 else None
        except (AgentError, msgspec.ValidationError):
            return None


def _check_answer(data: object) -> TextsAnswer:
    answer = READ_TEXTS.decode(data)
    if answer.table is not None:
        answer.table.unpack()
    return answer


def _tells_texts(head: Head) -> bool:
    return head.version is not None and not head.version.startswith(_RELEASES_WITHOUT_TEXTS)
