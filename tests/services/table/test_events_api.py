"""GET /head/services/events."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest

from agent.services.table.events import ServiceEvents
from agent.systemd.units import SystemdDisconnected, Unit, UnitChanged, UnitRemoved, UnitSnapshot
from agent.web.connections.event_streams import EventStreams, event_stream
from agent.web.router import Route
from tests.support.systemd.service_events import supervisor_with
from tests.support.waiting import wait_for
from tests.support.web.events import PATH, events, next_of, rest_of
from tests.support.web.http import client, served
from tests.support.web.routes import agent_routes

UNIT = Unit("clusterware-a.service", active_state="active", sub_state="running", main_pid=7, description="d" * 500)
LIMIT = 60
ASK = f"GET {PATH} HTTP/1.1\r\nHost: head\r\n\r\n".encode()


class EventsSetup:
    """The services of a head, and the open event streams."""

    def __init__(self) -> None:
        self.changes = ServiceEvents()
        self.changes.on_event(UnitSnapshot((UNIT,)))
        self.streams = EventStreams(LIMIT, write_timeout=0.3)

    def change(self, pid: int) -> None:
        self.changes.on_event(UnitChanged(replace(UNIT, main_pid=pid)))

    @property
    def routes(self) -> list[Route]:
        return agent_routes(supervisor=supervisor_with(self.changes))


@pytest.fixture
def setup() -> EventsSetup:
    return EventsSetup()


@pytest.fixture
async def http(setup: EventsSetup, tmp_path: Path) -> AsyncIterator[aiohttp.ClientSession]:
    async with served(tmp_path / "socket", setup.routes, streams=setup.streams), client(tmp_path / "socket") as session:
        yield session


async def test_a_client_gets_the_table_and_then_changes(http: aiohttp.ClientSession, setup: EventsSetup) -> None:
    async with http.get(PATH) as response:
        assert response.status == 200
        assert response.content_type == "text/event-stream"
        assert response.headers["Cache-Control"] == "no-store"
        stream = events(response)
        table = await next_of(stream)
        assert (table.name, table.names) == ("table", ["clusterware-a"])
        setup.change(8)
        changed = await next_of(stream)
        assert (changed.name, changed.data["pid"]) == ("changed", 8)
        assert changed.id != table.id
        setup.changes.on_event(UnitRemoved(UNIT.name))
        assert await next_of(stream) == ("removed", {"name": "clusterware-a", "unit": UNIT.name}, "3")
        setup.changes.on_event(SystemdDisconnected("the bus is away"))
        assert (await next_of(stream)).data == {"reason": "the bus is away"}
        setup.changes.on_event(UnitSnapshot((UNIT,)))
        assert (await next_of(stream)).names == ["clusterware-a"]


async def test_a_client_that_reconnects_gets_the_table_again(http: aiohttp.ClientSession, setup: EventsSetup) -> None:
    async with http.get(PATH) as response:
        last = await next_of(events(response))
    setup.changes.on_event(UnitRemoved(UNIT.name))
    async with http.get(PATH, headers={"Last-Event-ID": str(last.id)}) as response:
        assert (await next_of(events(response))).names == []


async def test_fifty_clients_get_all_events(http: aiohttp.ClientSession, setup: EventsSetup) -> None:
    async def read() -> list[int]:
        async with http.get(PATH) as response:
            stream = events(response)
            return [(await next_of(stream)).data[0]["pid"], (await next_of(stream)).data["pid"]]

    async with asyncio.TaskGroup() as group:
        readers = [group.create_task(read()) for _ in range(50)]
        await wait_for(lambda: len(setup.streams) == 50)
        setup.change(9)
    assert [reader.result() for reader in readers] == [[7, 9]] * 50
    await wait_for(lambda: not len(setup.streams))


async def test_the_number_of_streams_is_limited(http: aiohttp.ClientSession, setup: EventsSetup) -> None:
    responses = [await http.get(PATH) for _ in range(LIMIT)]
    async with http.get(PATH) as one_more:
        assert one_more.status == 503
        assert (await one_more.json())["code"] == "readers"
    responses[0].close()
    await wait_for(lambda: len(setup.streams) < LIMIT)
    async with http.get(PATH) as again:
        assert again.status == 200
    for response in responses:
        response.close()
    await wait_for(lambda: not len(setup.streams))


async def test_the_number_of_streams_of_one_client_is_limited(tmp_path: Path, setup: EventsSetup) -> None:
    setup.streams = EventStreams(LIMIT, max_per_origin=3)
    async with served(tmp_path / "socket", setup.routes, streams=setup.streams), client(tmp_path / "socket") as http:
        responses = [await http.get(PATH) for _ in range(3)]
        async with http.get(PATH) as one_more:
            assert one_more.status == 503
            assert "3 event streams of your address" in (await one_more.json())["reason"]
        for response in responses:
            response.close()
        await wait_for(lambda: not len(setup.streams))


async def test_a_client_that_does_not_read_is_disconnected(
    http: aiohttp.ClientSession, setup: EventsSetup, tmp_path: Path
) -> None:
    reader, writer = await asyncio.open_unix_connection(str(tmp_path / "socket"), limit=1024)
    writer.write(ASK)
    async with http.get(PATH) as response:
        stream = events(response)
        await next_of(stream)
        await wait_for(lambda: len(setup.streams) == 2)
        pid = 1000
        async with asyncio.timeout(30):
            while len(setup.streams) == 2:
                setup.change(pid := pid + 1)
                assert (await next_of(stream)).data["pid"] == pid
    with contextlib.suppress(ConnectionError):
        async with asyncio.timeout(5):
            while await reader.read(65536):
                continue
    writer.close()


async def test_a_disconnected_client_is_removed_at_once(
    http: aiohttp.ClientSession, setup: EventsSetup, tmp_path: Path
) -> None:
    _, writer = await asyncio.open_unix_connection(str(tmp_path / "socket"))
    writer.write(ASK)
    await wait_for(lambda: len(setup.streams) == 1)
    writer.transport.abort()
    await wait_for(lambda: not len(setup.streams))


async def test_an_idle_stream_sends_comments(tmp_path: Path, setup: EventsSetup) -> None:
    reader = setup.changes.subscribe()
    chunks = event_stream(reader.take_events, reader.has_events, lambda _: b"x", keep_alive=0.01)
    assert [await anext(chunks) for _ in range(3)] == [b"retry: 1000\n\n", b"x", b": still here\n\n"]
    await chunks.aclose()


async def test_a_head_request_has_no_body(http: aiohttp.ClientSession, setup: EventsSetup) -> None:
    async with http.head(PATH) as response:
        assert response.status == 200
        assert await response.read() == b""
    await wait_for(lambda: not len(setup.streams))


async def test_a_stopping_agent_ends_the_streams(tmp_path: Path, setup: EventsSetup) -> None:
    place = tmp_path / "socket"
    async with client(place) as http:
        async with served(place, setup.routes, streams=setup.streams, drain=0.2) as api:
            response = await http.get(PATH)
            stream = events(response)
            await next_of(stream)
            api.stop()
            assert [(last.name, last.data) for last in await rest_of(stream)] == [
                ("end", {"reason": "this agent is stopping"})
            ]
            async with http.get(PATH) as refused:
                assert (refused.status, (await refused.json())["code"]) == (503, "stopping")
        place.unlink()
        async with (
            served(place, setup.routes),
            http.get(PATH) as again,
        ):
            assert (await next_of(events(again))).names == ["clusterware-a"]


async def test_open_streams_do_not_delay_a_stop(tmp_path: Path, setup: EventsSetup) -> None:
    place = tmp_path / "socket"
    async with client(place) as http:
        async with served(place, setup.routes, streams=setup.streams):
            streams = [events(await http.get(PATH)) for _ in range(5)]
            for stream in streams:
                await next_of(stream)
        for stream in streams:
            assert [last.name for last in await rest_of(stream)] == ["end"]
