"""The calling end of a heartbeat link, at servers and kernels that do not answer as they should."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import stat

import pytest

from agent.base.clock import SystemClock
from agent.base.errors import Unavailable
from agent.compat.heartbeats import connect_to_old_head
from agent.heartbeat.sender import SYN_TIMEOUT, open_channel
from agent.tls.client_contexts import pinned_ca_context, unverified_context
from tests.support.agents.local_head import TIMEOUT
from tests.support.keys.pki import authority
from tests.support.waiting import wait_for

TCP_AGAIN = 1.0
"""Seconds after which TCP sends a first packet again that was not answered, from the same port (RFC 6298, 2.1)."""
SYN_SENT = 2
"""TCP_SYN_SENT of tcp_states.h."""


async def connect_sender(context, uid, url, ack_timeout):
    async with open_channel(context, uid, url, ack_timeout, connect_to_old_head):
        pass


async def test_a_lost_first_packet_causes_a_new_attempt() -> None:
    """A listener without room drops it; what comes before long, and is let in once there is room, is a new attempt."""
    assert SYN_TIMEOUT < TCP_AGAIN / 2
    with socket.create_server(("127.0.0.1", 0), backlog=0) as full, contextlib.ExitStack() as stack:
        full.settimeout(0)
        stack.enter_context(socket.create_connection(address := full.getsockname()))
        loop = asyncio.get_running_loop()
        task = loop.create_task(connect_sender(unverified_context(), "far", f"https://127.0.0.1:{address[1]}", TIMEOUT))
        await wait_for(knocking)
        lost = knocking()
        await wait_for(lambda: knocking() - lost)
        stack.enter_context((await loop.sock_accept(full))[0])
        connection, (_, port) = await loop.sock_accept(full)
        stack.enter_context(connection)
        assert port not in lost
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


@pytest.mark.release
async def test_a_slow_handshake_is_not_a_lost_packet() -> None:
    """A busy head accepts the connection, and answers late. New attempts would only make it busier."""
    with socket.create_server(("127.0.0.1", 0)) as busy:
        busy.settimeout(0)
        context = pinned_ca_context(authority().pem, SystemClock().now)
        with pytest.raises(Unavailable):
            await connect_sender(context, "far", f"https://127.0.0.1:{busy.getsockname()[1]}", TIMEOUT)
        busy.accept()[0].close()
        with pytest.raises(BlockingIOError):
            busy.accept()


def knocking() -> set[int]:
    """The ports of this process whose first packet is not answered yet."""
    found = set()
    for number in map(int, os.listdir("/proc/self/fd")):
        with contextlib.suppress(OSError):  # what listed them is closed by now
            if stat.S_ISSOCK(os.fstat(number).st_mode):
                with socket.socket(fileno=os.dup(number)) as sock:
                    if sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)[0] == SYN_SENT:
                        found.add(sock.getsockname()[1])
    return found
