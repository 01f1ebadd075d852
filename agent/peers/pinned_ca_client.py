"""The HTTPS client for agents that are not members of this head's cluster."""

from datetime import datetime
from typing import Any

from agent.base.clock import Clock
from agent.base.errors import Unavailable
from agent.peers.http import client_session, send_request
from agent.peers.messages import PeerResponse
from agent.tls.client_contexts import pinned_ca_context, unverified_context

UNVERIFIED_TIMEOUT = 10.0
"""Seconds."""
REQUEST_TIMEOUT = 60.0
"""Seconds. The other head may have to change the etcd members first."""
_ACK_TIMEOUT = 5.0
_MAX_UNVERIFIED_BYTES = 2**20
"""The maximum size of a response that is not verified."""


class PinnedCaClient:
    """Opens a new connection for each request."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock

    async def probe(self, url: str) -> tuple[PeerResponse, datetime | None]:
        """Send GET /head/peerurl without verification. Returns the answer and the server's time. Raises Unavailable."""
        async with client_session(unverified_context(), _ACK_TIMEOUT) as client:
            answer = await send_request(
                client,
                "the agent",
                url,
                "GET",
                "/head/peerurl",
                None,
                timeout=UNVERIFIED_TIMEOUT,
                headers={},
                largest=_MAX_UNVERIFIED_BYTES,
            )
        data = answer.data
        if answer.status == 200 and not (isinstance(data, dict) and {"uid", "cluster", "ca_pem"} <= data.keys()):
            raise Unavailable(
                f"the server at {url} is not a head agent: its answer lacks the uid, the cluster or the CA",
                code="unreachable",
            )
        return answer, answer.date

    async def request(
        self,
        url: str,
        ca_pem: str,
        token: str | None,
        method: str,
        path: str,
        body: Any = None,
        *,
        head: str | None = None,
        timeout: float = REQUEST_TIMEOUT,
    ) -> PeerResponse:
        """Send a request, if this CA has issued the certificate of the server. Raises Unavailable."""
        headers = {"Authorization": f"Bearer {token}"} if token is not None else {}
        async with client_session(pinned_ca_context(ca_pem, self._clock.now, head), _ACK_TIMEOUT) as client:
            return await send_request(
                client,
                "the agent",
                url,
                method,
                path,
                body,
                timeout=timeout,
                headers=headers,
                largest=16 * _MAX_UNVERIFIED_BYTES,
            )
