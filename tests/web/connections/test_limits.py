"""How many connections may be open, and which one makes room for the next."""

import asyncio

from agent.web.connections.limits import MAX_LARGE_HANDSHAKES, ConnectionLimiter, ConnectionLimits
from tests.base.skipping_loop import without_waiting
from tests.support.waiting import wait_for


class Connection:
    """One whose client's turn it is, unless told otherwise."""

    def __init__(self) -> None:
        self.awaits_client = True
        self.idle_since = 0.0
        self.closed = False

    def abort(self) -> None:
        """Note it."""
        self.closed = True


def entered(limiter: ConnectionLimiter, number: int, origin: str) -> list[Connection]:
    """So many, all of which found room."""
    connections = [Connection() for _ in range(number)]
    assert [limiter.acquire(connection, origin) for connection in connections] == [True] * number
    return connections


def test_the_oldest_connection_of_a_full_address_is_closed() -> None:
    limiter = ConnectionLimiter(100, 5)
    other = entered(limiter, 1, "192.0.2.2")
    many = entered(limiter, 8, "192.0.2.1")
    assert [connection.closed for connection in many] == [True] * 3 + [False] * 5
    assert not other[0].closed
    assert len(limiter) == 6


def test_a_full_pool_closes_a_connection_of_the_busiest_address() -> None:
    limiter = ConnectionLimiter(10, 8)
    one, many = entered(limiter, 2, "192.0.2.1"), entered(limiter, 8, "192.0.2.2")
    others = [entered(limiter, 1, f"192.0.2.{number}")[0] for number in range(3, 8)]
    assert [connection.closed for connection in many] == [True] * 5 + [False] * 3
    assert not any(connection.closed for connection in one + others)


def test_a_connection_with_a_request_in_progress_stays() -> None:
    limiter = ConnectionLimiter(100, 3)
    busy = entered(limiter, 3, "192.0.2.1")
    for connection in busy:
        connection.awaits_client = False
    assert not limiter.acquire(Connection(), "192.0.2.1")
    assert limiter.acquire(Connection(), "192.0.2.2")
    busy[1].awaits_client = True
    assert limiter.acquire(Connection(), "192.0.2.1")
    assert [connection.closed for connection in busy] == [False, True, False]


def test_a_pool_that_is_full_of_requests_in_progress_takes_no_more() -> None:
    limiter = ConnectionLimiter(3, 100)
    for connection in entered(limiter, 3, "192.0.2.1"):
        connection.awaits_client = False
    assert not limiter.acquire(Connection(), "192.0.2.2")


def test_the_limit_depends_on_the_file_descriptors() -> None:
    limiter = ConnectionLimiter(10**9, 10**9)
    assert 0 < limiter.limit < 10**9


@without_waiting
async def test_a_connection_in_use_does_not_time_out() -> None:
    limiter, now = ConnectionLimiter(timeout=1.0), asyncio.get_running_loop().time
    (used, idle) = entered(limiter, 2, "192.0.2.1")
    used.idle_since = now() + 20
    await wait_for(lambda: idle.closed)
    assert not used.closed
    await wait_for(lambda: used.closed)
    assert now() >= used.idle_since + 1.0


async def test_only_an_idle_connection_times_out() -> None:
    limiter = ConnectionLimiter(timeout=0.01)
    idle, busy = entered(limiter, 2, "192.0.2.1")
    busy.awaits_client = False
    await wait_for(lambda: idle.closed)
    assert not busy.closed
    busy.awaits_client = True
    await wait_for(lambda: busy.closed)
    assert len(limiter) == 0


def test_a_released_connection_is_not_closed() -> None:
    limiter = ConnectionLimiter(2, 2)
    (gone,) = entered(limiter, 1, "192.0.2.1")
    limiter.release(gone)
    limiter.release(gone)
    entered(limiter, 3, "192.0.2.1")
    assert not gone.closed


def test_large_handshakes_are_refused_until_the_closed_ones_have_freed_their_memory() -> None:
    limits = ConnectionLimits()
    burst = [Connection() for _ in range(3 * MAX_LARGE_HANDSHAKES)]
    admitted = [connection for connection in burst if limits.acquire_large_handshake(connection, "192.0.2.1")]
    assert [connection.closed for connection in admitted] == [True] * MAX_LARGE_HANDSHAKES + [
        False
    ] * MAX_LARGE_HANDSHAKES
    limits.release_large_handshake(admitted[0])
    assert limits.acquire_large_handshake(Connection(), "192.0.2.1")
