"""Limits the memory of a TLS connection: asyncio's buffer, and the size of the handshake."""

import asyncio
import ssl
from asyncio.sslproto import SSLProtocol
from collections.abc import Callable
from contextvars import ContextVar
from typing import override

from agent.tls.system_policy import PolicyContext

BUFFER_BYTES = 16 * 1024
"""The largest TLS record (RFC 8446, section 5.1)."""
HANDSHAKE_TIMEOUT = 10.0
"""Seconds."""
LARGE_HANDSHAKE_BYTES, MAX_HANDSHAKE_BYTES = 3 * 1024, 16 * 1024
"""Bytes from the other end. OpenSSL can need 45 times as much memory for them, until the connection ends."""

ADMIT_LARGE_HANDSHAKE: ContextVar[Callable[[], bool]] = ContextVar("admit_large_handshake", default=lambda: True)
"""Returns whether there is room for a large handshake. The task that accepts a connection sets it."""

# asyncio allocates 256 KiB for each connection, and has no parameter for that. A test checks that this line works.
SSLProtocol.max_size = BUFFER_BYTES


def widen_read_buffer(transport: asyncio.BaseTransport, size: int) -> None:
    """Let one authenticated connection take `size` bytes from its socket at once, instead of one record.

    Each turn of the event loop costs more than decrypting a record does. A test checks that this works.
    """
    protocol = transport._ssl_protocol  # type: ignore[attr-defined]
    protocol.max_size = size
    protocol.get_buffer(size)  # The buffer stays, while OpenSSL is still asked for one record at a time.
    del protocol.max_size


class HandshakeTooLarge(ssl.SSLError):
    """The handshake exceeds a limit."""


class LimitedSslObject(ssl.SSLObject):
    """A connection whose handshake fails if it is too large."""

    incoming: ssl.MemoryBIO
    outgoing: ssl.MemoryBIO
    _handshake_bytes = 0

    @override
    def do_handshake(self) -> None:
        """Continue the handshake. OpenSSL gets the input in pieces, so that it parses nothing beyond the limits."""
        unread = self.incoming.read()
        while True:
            piece, unread = unread[:LARGE_HANDSHAKE_BYTES], unread[LARGE_HANDSHAKE_BYTES:]
            self.incoming.write(piece)
            try:
                super().do_handshake()
            except ssl.SSLWantReadError:
                self._count(len(piece))
                if not unread:
                    raise
            else:
                self.incoming.write(unread)
                return

    def _count(self, size: int) -> None:
        before = self._handshake_bytes
        self._handshake_bytes += size
        if self._handshake_bytes > MAX_HANDSHAKE_BYTES:
            raise HandshakeTooLarge("the TLS handshake is too large")
        has_become_large = before <= LARGE_HANDSHAKE_BYTES < self._handshake_bytes
        if has_become_large and self.server_side and not ADMIT_LARGE_HANDSHAKE.get()():
            raise HandshakeTooLarge("there is no room for another large TLS handshake")


class LimitedContext(PolicyContext):
    """A context whose connections are of the class `LimitedSslObject`, or of a subclass."""

    sslobject_class = LimitedSslObject

    @override
    def wrap_bio(
        self,
        incoming: ssl.MemoryBIO,
        outgoing: ssl.MemoryBIO,
        server_side: bool = False,  # the signature is the standard library's
        server_hostname: str | bytes | None = None,
        session: ssl.SSLSession | None = None,
    ) -> ssl.SSLObject:
        """See ssl.SSLContext."""
        connection = super().wrap_bio(incoming, outgoing, server_side, server_hostname, session)
        assert isinstance(connection, LimitedSslObject)
        connection.incoming, connection.outgoing = incoming, outgoing
        return connection
