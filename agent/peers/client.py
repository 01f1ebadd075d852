"""The HTTPS client for the other members of the cluster."""

import ssl
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from datetime import datetime
from functools import lru_cache, partial
from typing import Any, NamedTuple, override

from agent.base.clock import Clock
from agent.base.errors import NotFound, Unavailable
from agent.base.text import advice
from agent.base.text.advice import Message
from agent.config import LiveConfig
from agent.peers.http import STREAM_BUFFER, client_session, keep_alive, open_stream, send_request
from agent.peers.messages import CREDENTIALS_CHANGED, MAX_RESPONSE_BYTES, PeerClient, PeerResponse
from agent.tls.ca_certificates import parse_cas
from agent.tls.client_contexts import cluster_context
from agent.tls.cluster_members import ClusterMembers, Head
from agent.tls.identity import HeadIdentity
from agent.tls.peer_authentication import NotAuthenticated, authenticate_server
from agent.tls.peer_certificate import PeerCertificate

ACK_TIMEOUT_INTERVALS = 1.3
"""A connection breaks after this many heartbeat intervals without an acknowledgement.

A new connection is then faster than TCP's next retransmission. The simulator in `tests/simulator` shows this.
"""


class Target(NamedTuple):
    """Another head, with the credentials at the time of the connection."""

    uid: str
    url: str
    record: Head
    identity: HeadIdentity
    context: ssl.SSLContext


class HttpPeerClient(PeerClient):
    """Opens a new connection for each request, so that each one uses the current credentials."""

    def __init__(
        self,
        live: LiveConfig,
        get_members: Callable[[], ClusterMembers],
        get_identity: Callable[[], HeadIdentity],
        clock: Clock,
    ) -> None:
        self._live = live
        self._get_members = get_members
        self._get_identity = get_identity
        self._clock = clock
        self._context = lru_cache(maxsize=1)(partial(cluster_context, check=self._check_certificate))
        self._certificate_ends: dict[str, datetime] = {}

    @override
    async def request(
        self,
        uid: str,
        method: str,
        path: str,
        body: Any = None,
        *,
        timeout: float = 10.0,
        headers: Mapping[str, str] | None = None,
        largest: int = MAX_RESPONSE_BYTES,
        is_relayed: bool = False,
    ) -> PeerResponse:
        """Send a request to another head. Raises Unavailable (`unreachable`) or NotFound."""
        target = self.target(uid)
        async with (
            keep_alive() as on_socket,
            client_session(target.context, self.ack_timeout, uid, on_socket) as client,
        ):
            response = await send_request(
                client,
                Message.of(advice.head(uid, "head ")),
                target.url,
                method,
                path,
                body,
                timeout=timeout,
                headers=headers or {},
                largest=largest,
                is_relayed=is_relayed,
            )
        return replace(response, uid=uid)

    @override
    @asynccontextmanager
    async def stream(
        self,
        uid: str,
        path: str,
        headers: Mapping[str, str],
        *,
        buffer: int = STREAM_BUFFER,
        on_headers: Callable[[Mapping[str, str]], object] | None = None,
    ) -> AsyncIterator[PeerResponse | AsyncIterator[bytes]]:
        """Open a stream of another head, and read up to twice `buffer` bytes ahead. Raises Unavailable or NotFound."""
        target = self.target(uid)
        name = Message.of(advice.head(uid, "head "))

        async def check_credentials(chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
            async for chunk in chunks:
                if not self.is_current(target):
                    raise Unavailable(
                        Message(t"the credentials for the stream of {advice.head(uid, 'head ')} changed"),
                        code=CREDENTIALS_CHANGED,
                    )
                yield chunk

        async with (
            client_session(target.context, self.ack_timeout, uid) as client,
            open_stream(client, name, target.url, path, headers, buffer, on_headers) as answer,
        ):
            yield replace(answer, uid=uid) if isinstance(answer, PeerResponse) else check_credentials(answer)

    def certificate_ends(self) -> dict[str, datetime]:
        """Return when the certificates of the other heads expire, as of their last connections."""
        return dict(self._certificate_ends)

    @property
    def ack_timeout(self) -> float:
        """Seconds without an acknowledgement after which a connection breaks."""
        return max(1.0, ACK_TIMEOUT_INTERVALS * self._live.config.heartbeat.interval)

    def is_current(self, target: Target) -> bool:
        """Return whether the credentials are still the same. If they cannot be read, they have not changed."""
        try:
            record = self._get_members().heads.get(target.uid)
            is_same_head = record is not None and record.connection_key == target.record.connection_key
            return is_same_head and self._get_identity() == target.identity
        except Unavailable:
            return True

    def target(self, uid: str) -> Target:
        """Return what a connection to another head needs. Raises NotFound or Unavailable."""
        members = self._get_members()
        record = members.heads.get(uid)
        if record is None or uid == members.self_uid:
            self._certificate_ends.pop(uid, None)
            raise NotFound(f"no other head of this cluster has the uid {uid[:40]!r}")
        if not record.url:
            raise Unavailable(
                Message(t"{advice.head(uid, 'head ')} cannot be reached: its record has no url"), code="unreachable"
            )
        if not _has_ca(record.ca_pem or ""):
            raise Unavailable(
                Message(
                    t"{advice.head(uid, 'head ')} cannot be reached: its record has no ca_pem, or no CA "
                    t"certificate in it"
                ),
                code="unreachable",
            )
        identity = self._get_identity()
        return Target(uid, record.url, record, identity, self._context(identity))

    def _check_certificate(self, certificate: PeerCertificate | None, uid: str) -> None:
        """Raise NotAuthenticated unless the certificate is that of this head."""
        try:
            record = self._get_members().heads[uid]
        except KeyError, Unavailable:
            raise NotAuthenticated(Message(t"the record of {advice.head(uid, 'head ')} is gone")) from None
        authenticate_server(certificate, uid, record, self._clock.now())
        if certificate is not None:
            self._certificate_ends[uid] = certificate.expires_at


@lru_cache(maxsize=32)
def _has_ca(ca_pem: str) -> bool:
    return bool(parse_cas(ca_pem))
