"""Measures asyncio's buffer for TLS."""

import asyncio
import socket
import ssl
import tracemalloc

from agent.tls.limits import LimitedContext


async def largest_allocation():
    """Return the bytes of the largest object that a TLS connection has during its handshake."""
    loop = asyncio.get_running_loop()
    near, far = socket.socketpair()
    far.settimeout(0)
    context = LimitedContext(ssl.PROTOCOL_TLS_CLIENT)
    tracemalloc.start()
    with far:
        connecting = loop.create_task(
            loop.create_connection(asyncio.Protocol, sock=near, ssl=context, server_hostname=b"x")
        )
        await loop.sock_recv(far, 1)
        traces = tracemalloc.take_snapshot().traces
        tracemalloc.stop()
    await asyncio.gather(connecting, return_exceptions=True)
    return max(trace.size for trace in traces)
