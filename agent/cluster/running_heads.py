"""Tells whether the heads and their etcd run. That decides what to advise while the database does not answer."""

import asyncio
import socket
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from urllib.parse import urlsplit

from agent.base.errors import AgentError, Unavailable
from agent.heads.service import HeadService
from agent.peers.client import HttpPeerClient
from agent.peers.head_status import HeadState
from agent.tls.cluster_members import ClusterMembers
from agent.web.wire import HEALTH

_CONNECT_TIMEOUT = 0.2
_ANSWER_TIMEOUT = 0.4
"""Seconds. A check has 2 s, and has already waited for etcd."""


@dataclass(frozen=True, slots=True)
class RunningHeads:
    """`runs_etcd` is false on a single head, and if the site runs etcd."""

    heads: HeadService
    read_members: Callable[[], ClusterMembers]
    peers: HttpPeerClient
    runs_etcd: bool

    def is_majority_up(self, without: Iterable[str] = ()) -> bool:
        """Return whether the agents run etcd, and most heads of several are up. Those in `without` do not count."""
        if not self.runs_etcd or self.heads.problem:
            return False
        try:
            count = sum(bool(head.url) for head in self.read_members().heads.values())
            return count > 1 and 2 * len(self._list_up().difference(without)) > count
        except Unavailable:
            return False

    async def list_stopped_etcd(self) -> set[str]:
        """Return the heads that are up, and on which no etcd listens."""
        try:
            up = self._list_up()
            urls = {uid: head.peer_url for uid, head in self.read_members().heads.items() if uid in up}
        except Unavailable:
            return set()
        refusals = await asyncio.gather(*map(is_refused, urls.values()))
        return {uid for uid, has_refused in zip(urls, refusals, strict=True) if has_refused}

    async def list_answering(self, uids: Iterable[str]) -> set[str]:
        """Return those of the heads whose agent answers a request now."""
        answering = set()

        async def ask(uid: str) -> None:
            with suppress(AgentError):
                await self.peers.request(uid, "GET", HEALTH.path, timeout=_ANSWER_TIMEOUT)
                answering.add(uid)

        await asyncio.gather(*map(ask, uids))
        return answering

    def _list_up(self) -> set[str]:
        return self.heads.observed_view().heads_in_state(HeadState.UP)


async def is_refused(url: str | None) -> bool:
    """Return whether nothing listens at a URL. Any other failure may be the network's, and proves nothing."""
    if url is None:
        return False
    loop = asyncio.get_running_loop()
    has_refused = False
    with suppress(OSError, ValueError):
        parts = urlsplit(url)
        async with asyncio.timeout(_CONNECT_TIMEOUT):
            # A name can have several addresses, and etcd may listen on only one.
            for *_, address in await loop.getaddrinfo(parts.hostname, parts.port, type=socket.SOCK_STREAM):
                try:
                    transport, _ = await loop.create_connection(asyncio.Protocol, str(address[0]), int(address[1]))
                except OSError as err:
                    has_refused |= isinstance(err, ConnectionRefusedError)
                else:
                    transport.close()
                    return False
    return has_refused
