"""How the sender of heartbeats connects when its SYN is dropped, or the TLS handshake stalls."""

import asyncio
import contextlib
import os
import socket
import stat

import pytest

from agent.base.clock import SystemClock
from agent.base.errors import Unavailable
from agent.heartbeat.sender import SYN_TIMEOUT, open_websocket
from agent.tls.client_contexts import pinned_ca_context, unverified_context
from tests.support.agents.local_head import TIMEOUT
from tests.support.keys.pki import authority
from tests.support.waiting import wait_for

TCP_INITIAL_RTO = 1.0
"""Seconds until TCP retransmits a SYN, from the same port (RFC 6298, 2.1)."""
SYN_SENT = 2
"""TCP_SYN_SENT of tcp_states.h."""


async def connect_sender(context, uid, url, ack_timeout):
    async with open_websocket(context, uid, url, ack_timeout):
        pass


async def test_a_dropped_syn_causes_a_new_connection() -> None:
    """A full accept queue drops the SYN. The sender must connect from a new port, and not wait for a retransmission."""
    assert SYN_TIMEOUT < TCP_INITIAL_RTO / 2
    with socket.create_server(("127.0.0.1", 0), backlog=0) as full, contextlib.ExitStack() as stack:
        full.settimeout(0)
        stack.enter_context(socket.create_connection(address := full.getsockname()))
        loop = asyncio.get_running_loop()
        task = loop.create_task(connect_sender(unverified_context(), "far", f"https://127.0.0.1:{address[1]}", TIMEOUT))
        await wait_for(list_syn_sent_ports)
        dropped = list_syn_sent_ports()
        await wait_for(lambda: list_syn_sent_ports() - dropped)
        stack.enter_context((await loop.sock_accept(full))[0])
        connection, (_, port) = await loop.sock_accept(full)
        stack.enter_context(connection)
        assert port not in dropped
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


@pytest.mark.release
async def test_a_slow_tls_handshake_causes_no_new_connection() -> None:
    """A busy head completes the TCP handshake, but not that of TLS. Further connections would add to its load."""
    with socket.create_server(("127.0.0.1", 0)) as busy:
        busy.settimeout(0)
        context = pinned_ca_context(authority().pem, SystemClock().now)
        with pytest.raises(Unavailable):
            await connect_sender(context, "far", f"https://127.0.0.1:{busy.getsockname()[1]}", TIMEOUT)
        busy.accept()[0].close()
        with pytest.raises(BlockingIOError):
            busy.accept()


def list_syn_sent_ports() -> set[int]:
    """Return the local ports of this process's sockets in the state SYN-SENT."""
    found = set()
    for number in map(int, os.listdir("/proc/self/fd")):
        with contextlib.suppress(OSError):  # The descriptor of listdir is closed, and other sockets are not TCP.
            if stat.S_ISSOCK(os.fstat(number).st_mode):
                with socket.socket(fileno=os.dup(number)) as sock:
                    if sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)[0] == SYN_SENT:
                        found.add(sock.getsockname()[1])
    return found
