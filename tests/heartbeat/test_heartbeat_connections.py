"""Heads that beat to each other over real TLS, and what must not stop them."""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Callable, MutableMapping
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from agent.base.errors import Unavailable
from agent.heartbeat.message import HeartbeatMessage, encode
from agent.heartbeat.sender import open_heartbeat
from agent.records.record import Kind
from agent.records.record_store import Delete
from agent.tls.identity_files import HeadAddresses, IdentityFiles
from agent.web.connections.connection import MAX_BYTES_AHEAD
from tests.support.agents.local_head import (
    INTERVAL,
    QUICK,
    SUSPECT,
    TIMEOUT,
    LocalHead,
    built_heads,
    connected_heads,
    uid,
)
from tests.support.logs import log_lines
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

TRIO = 3
SECOND = round(1 / INTERVAL)
"""Beats in it: what has to be done within a second has so many, and as long as they take where a machine is busy."""


@pytest.fixture
async def heads(tmp_path: Path) -> AsyncIterator[list[LocalHead]]:
    """Three heads that hear each other."""
    async with connected_heads(tmp_path, TRIO) as made:
        for one in made:
            for other in made:
                await wait_for(up(one, other))
        yield made


@pytest.fixture
async def visited(tmp_path: Path) -> AsyncIterator[tuple[LocalHead, LocalHead]]:
    """A head, and another that it knows whose agent does not run: each link in its name is the test's.

    A link of that agent itself would take the place of the test's, maybe before what it has sent is read.
    """
    async with built_heads(tmp_path, 2) as (first, visitor):
        await first.know(visitor)
        async with first.serving():
            yield first, visitor


def up(one: LocalHead, other: LocalHead) -> Callable[[], bool]:
    """Return whether a head says of another that it is up."""
    return lambda: one.state_of(other) == "up"


@contextlib.asynccontextmanager
async def within_beats(most: float, of: LocalHead, to: LocalHead) -> AsyncIterator[None]:
    """Fail if one head beats more often to another before the block ends: a machine without time slows both."""
    before = beats_of(to, of)
    yield
    assert beats_of(to, of) - before <= most


def beats_of(here: LocalHead, other: LocalHead) -> int:
    """How many beats of another head have come."""
    return sum(beat.head == other.uid for beat in here.beats)


async def reissue(head: LocalHead) -> None:
    """Let its agent issue another certificate for the same key: it finds one with the wrong names."""
    wrong = HeadAddresses(("former-name",), (head.address,), ())
    IdentityFiles(head.state, head.uid, lambda: wrong).load_or_issue(head.clock.now())
    await head.agent.certificate.renewer.check()


async def remove(here: LocalHead, gone: LocalHead) -> None:
    """Remove the record of a head."""
    await here.records.commit(Delete(Kind.HEAD, gone.uid))
    await here.agent.registry.load()


@contextlib.asynccontextmanager
async def by_hand(
    at: LocalHead, shown: LocalHead, source: str = "127.0.0.1"
) -> AsyncIterator[aiohttp.ClientWebSocketResponse]:
    """Connect to a head with another head's certificate."""
    connector = aiohttp.TCPConnector(ssl=shown.client_context(), local_addr=(source, 0))
    async with (
        aiohttp.ClientSession(connector=connector) as client,
        client.ws_connect(f"{at.url}/api/v1/head/heartbeat") as websocket,
    ):
        yield websocket


async def ended(link: aiohttp.ClientWebSocketResponse) -> None:
    """Wait until the other end has closed it."""
    assert (await link.receive(30)).type in (aiohttp.WSMsgType.CLOSE, aiohttp.WSMsgType.CLOSED)


def connect(sender: LocalHead, to: LocalHead):
    """Open a connection as the agent of a head does."""
    return open_heartbeat(sender.agent.peers, to.uid)


async def test_a_head_that_announces_its_stop_is_down_at_once(heads: list[LocalHead]) -> None:
    first, second, third = heads
    async with within_beats(SUSPECT / INTERVAL, first, second):
        third.agent.heartbeats.service.announce_stop(restarting=False)
        await wait_for(lambda: first.state_of(third) == second.state_of(third) == "down")
    count = beats_of(first, third)
    await wait_for(lambda: beats_of(first, second) > count + 2)
    assert beats_of(first, third) == count


async def test_the_connection_of_a_removed_head_is_closed(visited: tuple[LocalHead, LocalHead]) -> None:
    first, third = visited
    with log_lines() as lines:
        async with by_hand(first, third) as link:
            await link.send_bytes(encode(HeartbeatMessage(head=third.uid, boot="boot", seq=1)))
            await remove(first, third)
            assert [line["peer"] for line in lines if line["event"] == "Heartbeat link closed"] == [third.uid]
            await ended(link)


async def test_invalid_heartbeats_are_logged_once(visited: tuple[LocalHead, LocalHead]) -> None:
    first, second = visited
    sent = 0

    async def send_no_beat() -> None:
        nonlocal sent
        async with by_hand(first, second) as link:
            await link.send_bytes(b"{no beat %d" % sent)
            sent += 1
            await ended(link)

    def closed() -> list[str]:
        return [line["log_level"] for line in lines if "invalid heartbeat" in str(line.get("reason"))]

    with log_lines() as lines:
        while "warning" not in closed():
            await send_no_beat()
        for _ in range(20):
            await send_no_beat()
    assert len(closed()) == sent
    assert sorted(set(closed())) == ["debug", "warning"]
    assert closed().count("warning") == 1


async def test_a_head_with_a_newer_protocol_is_up(visited: tuple[LocalHead, LocalHead]) -> None:
    first, newer = visited
    frame = '{"head":"%s","boot":"b","seq":%d,"protocol":2,"version":"9.0","heard":"in words now","stopped":7}'
    with log_lines() as lines:
        async with by_hand(first, newer) as link:
            while first.state_of(newer) != "up" or beats_of(first, newer) < 10:
                count = beats_of(first, newer)
                await link.send_bytes((frame % (newer.uid, count)).encode())
                await wait_for(lambda: beats_of(first, newer) > count)  # noqa: B023  it ends before that changes
    output = [line for line in lines if line["event"] == "Head has a newer protocol"]
    assert [(line["head_uid"], line["version"], line["protocol"]) for line in output] == [(newer.uid, "9.0", 2)]


async def test_a_heartbeat_in_another_heads_name_is_refused(visited: tuple[LocalHead, LocalHead]) -> None:
    first, second = visited
    with log_lines() as lines:
        async with by_hand(first, second) as link:
            await link.send_bytes(encode(HeartbeatMessage(head=uid(4), boot="forged", seq=10**6)))
            await ended(link)
    assert not [beat for beat in first.beats if beat.boot == "forged"]
    assert f"it sent a heartbeat of head {uid(4)}" in [line.get("reason") for line in lines]


@pytest.mark.parametrize(
    "frame",
    [b"\xff", b'{"head":"\xff"}', b"{}", b'{"head":7}', b"[" * 5000, b"x" * 65_000, b" " * 70_000],
    ids=lambda frame: f"{frame[:12]}",
)
async def test_invalid_frames_close_only_their_connection(heads: list[LocalHead], frame: bytes) -> None:
    first, second, third = heads
    async with by_hand(first, third) as link:
        await link.send_bytes(frame)
        await ended(link)
    count = beats_of(first, third)
    await wait_for(lambda: beats_of(first, third) > count)  # its own agent has linked again
    assert first.state_of(second) == "up"


async def test_a_bug_in_the_receiver_closes_the_connection(visited: tuple[LocalHead, LocalHead]) -> None:
    """Otherwise the unread records would fill the memory."""
    first, other = visited

    class Failing(list):
        def append(self, _beat) -> None:
            raise ZeroDivisionError

    first.beats = Failing()
    with log_lines() as lines:
        async with by_hand(first, other) as link:
            await link.send_bytes(encode(HeartbeatMessage(head=other.uid, boot="boot", seq=1, stopping=True)))
            await wait_for(lambda: "Connection raised an exception" in warnings(lines))
            assert not first.agent.heartbeats.connections
            await ended(link)


async def test_heartbeats_do_not_count_as_bytes_ahead_of_a_request(visited) -> None:
    first, other = visited
    async with by_hand(first, other) as link:
        for number in range(1, 11):
            await link.send_bytes(
                encode(HeartbeatMessage(head=other.uid, boot="boot", seq=number)) + b" " * (MAX_BYTES_AHEAD // 4)
            )
            await wait_for(lambda number=number: beats_of(first, other) == number)


async def test_the_last_heartbeat_arrives_although_the_sender_ends_at_once(visited) -> None:
    first, other = visited
    await other.know(first)
    sending = asyncio.create_task(other.agent.heartbeats.service.run())
    await wait_for(lambda: first.beats)
    other.agent.heartbeats.service.announce_stop(restarting=True)
    sending.cancel()
    await asyncio.wait([sending])
    await wait_for(lambda: not first.agent.heartbeats.connections)
    assert first.beats[-1].restarting


async def test_a_heartbeat_of_the_first_release_is_understood(visited) -> None:
    """Its WebSocket has the same path. Its heartbeats have a digest of the list of heads."""
    first, old = visited
    frame = b'{"head":"%s","boot":"b","seq":1,"heard":{},"roster":"0f3a","version":"0.2.0"}' % old.uid.encode()
    async with by_hand(first, old) as link:
        await link.send_bytes(frame)
        await wait_for(lambda: first.beats == [HeartbeatMessage(head=old.uid, boot="b", seq=1, version="0.2.0")])


async def test_a_head_that_reads_nothing_loses_its_connection(visited: tuple[LocalHead, LocalHead]) -> None:
    first, other = visited
    await other.know(first)
    async with connect(other, first) as connection:
        for _ in range(1000):  # The receiver cannot run meanwhile.
            connection.send(bytes(60_000))
        assert "does not read the heartbeats" in (await connection.run()).reason


async def test_a_new_connection_replaces_the_old_one(visited: tuple[LocalHead, LocalHead]) -> None:
    first, third = visited
    async with by_hand(first, third) as older, by_hand(first, third) as newer:
        await ended(older)
        await newer.send_bytes(encode(HeartbeatMessage(head=third.uid, boot="newer", seq=1)))
        await wait_for(lambda: any(beat.boot == "newer" for beat in first.beats))


async def test_two_machines_with_one_uid_are_reported(visited: tuple[LocalHead, LocalHead]) -> None:
    """A copy that cannot reach its original does not stop itself. Their connections replace each other."""
    first, copied = visited
    with log_lines() as lines:
        async with asyncio.timeout(30):
            while not warnings(lines):
                async with by_hand(first, copied, "127.0.0.8") as older, by_hand(first, copied, "127.0.0.9"):
                    await ended(older)
    (line,) = (line for line in lines if line["event"] == "Two machines run as one head")
    assert (line["head_uid"], line["addresses"]) == (copied.uid, ["127.0.0.8", "127.0.0.9"])


async def test_an_idle_connection_is_closed(visited: tuple[LocalHead, LocalHead]) -> None:
    first, silent = visited
    with log_lines() as lines:
        async with by_hand(first, silent) as link:
            await link.send_bytes(encode(HeartbeatMessage(head=silent.uid, boot="boot", seq=1)))
            await ended(link)
    assert "no heartbeat arrived" in [line.get("reason") for line in lines]


async def test_a_request_without_an_upgrade_is_refused(heads: list[LocalHead]) -> None:
    first, second, _ = heads
    answer = await first.agent.peers.request(second.uid, "GET", "/head/heartbeat")
    assert (answer.status, answer.envelope["code"]) == (400, "no-upgrade")
    status, envelope = await first.ask("GET", "/head/heartbeat")
    assert (status, envelope["code"]) == (403, "heads-only")


async def test_a_stopping_agent_accepts_no_connections(heads: list[LocalHead]) -> None:
    first, second, third = heads
    async with by_hand(first, third) as link:
        first.agent.heartbeats.connections.close()
        await ended(link)
    with pytest.raises(Unavailable, match="is stopping"):
        async with connect(second, first):
            raise AssertionError("a stopping agent took a link")


async def test_a_new_certificate_does_not_interrupt_heartbeats(heads: list[LocalHead]) -> None:
    first, second, third = heads
    before = second.identity.fingerprint
    await reissue(second)
    assert second.identity.fingerprint != before
    count = beats_of(first, second)
    await wait_for(lambda: beats_of(first, second) > count + 5)
    assert first.state_of(second) == third.state_of(second) == "up"
    assert (await second.agent.peers.request(first.uid, "GET", "/test/known-head")).data["head"] == second.uid
    assert (await first.agent.peers.request(second.uid, "GET", "/test/known-head")).data["head"] == first.uid


async def test_a_hung_head_does_not_delay_the_others(tmp_path: Path) -> None:
    """Its kernel takes connections, and nobody answers them."""
    async with built_heads(tmp_path, 3) as (first, second, hung):
        await first.know(second, hung)
        await second.know(first, hung)
        async with first.serving(), second.serving():
            await wait_for(up(first, second))
            assert first.state_of(hung) != "up"


async def test_a_closed_connection_is_opened_again(heads: list[LocalHead]) -> None:
    first, _, third = heads
    async with connect(third, first) as connection, asyncio.timeout(5):
        first.agent.heartbeats.connections._connections[third.uid].close()
        assert "the connection was interrupted" in (await connection.run()).reason
        connection.send(b"late")
    count = beats_of(first, third)
    await wait_for(lambda: beats_of(first, third) > count)


async def test_reconnections_cause_no_warnings(tmp_path: Path) -> None:
    """Certificates that are exchanged, records that change, connections that are cut at either end or by both."""
    # A failed connection is logged after the timeout.
    patient = QUICK.replace(f"timeout = {TIMEOUT}s", "timeout = 60s")
    async with connected_heads(tmp_path, TRIO, patient) as (first, second, third):
        with log_lines() as lines:
            for turn in range(12):
                await reissue(second)
                await first.know(third, addresses=[third.address, f"127.0.1.{turn}"])
                for link in list(first.agent.heartbeats.connections._connections.values()):
                    with contextlib.suppress(OSError):  # A sender with a new certificate may have just closed it.
                        link._socket.shutdown(socket.SHUT_RDWR) if turn % 2 else link.close()
                    link.close()
                await asyncio.sleep(0.02)
            for other in (second, third):
                count = beats_of(first, other)
                await wait_for(lambda: beats_of(first, other) > count + 2)  # noqa: B023  it ends before that changes
    assert not warnings(lines)
    assert not [line for line in lines if "negative" in str(line.get("reason"))]


async def test_an_unknown_head_warns_once_until_it_is_known(
    tmp_path: Path,
) -> None:
    async with built_heads(tmp_path, 2) as (first, second), first.serving(), second.serving():
        await second.know(first)
        with log_lines() as lines:
            await wait_for(lambda: "Heartbeats do not reach a head" in warnings(lines))
            await first.know(second)
            await wait_for(up(first, second))
            await wait_for(lambda: "Heartbeats reach a head again" in [line["event"] for line in lines])
        assert warnings(lines).count("Heartbeats do not reach a head") == 1


def warnings(lines: list[MutableMapping[str, Any]]) -> list[str]:
    """Return the warnings, except those that a busy machine causes."""
    output = [line["event"] for line in lines if line["log_level"] in ("warning", "error", "critical")]
    return [event for event in output if event != "Periodic work overran its interval"]
