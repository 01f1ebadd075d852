"""Events of another head's services: with a certificate, and forwarded by X-Head."""

import asyncio
import ssl
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest

from agent.systemd.units import Unit, UnitChanged, UnitSnapshot
from agent.web.connections.event_streams import KEEP_ALIVE_INTERVAL
from tests.heartbeat.test_heartbeat_connections import remove
from tests.support.agents.local_head import LocalHead, connected_heads
from tests.support.waiting import wait_for
from tests.support.web.events import PATH, events, next_of, rest_of
from tests.support.web.http import client

pytestmark = pytest.mark.release

UNIT = Unit("clusterware-a.service", active_state="active", main_pid=7)


@pytest.fixture
async def heads(tmp_path: Path) -> AsyncIterator[list[LocalHead]]:
    async with connected_heads(tmp_path, 2) as made:
        for head in made:
            head.units.report(UnitSnapshot((UNIT,)))
        yield made


async def test_the_stream_of_a_removed_head_ends_at_once(heads: list[LocalHead]) -> None:
    first, second = heads
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(second.identity.certificate_path)
    async with (
        aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=context)) as session,
        session.get(f"{first.url}/api/v1{PATH}") as response,
    ):
        stream = events(response)
        assert (await next_of(stream)).names == ["clusterware-a"]
        await remove(first, second)
        async with asyncio.timeout(KEEP_ALIVE_INTERVAL / 2):  # it is not noticed with the next comment only
            (end,) = await rest_of(stream)
        assert end.name == "end"
        assert "has no record here" in end.data["reason"]
        assert not len(first.agent.api._streams)


async def test_events_of_another_head_are_forwarded(heads: list[LocalHead]) -> None:
    first, second = heads
    async with client(first.unix) as http, http.get(PATH, headers={"X-Head": second.uid}) as response:
        stream = events(response)
        assert (await next_of(stream)).names == ["clusterware-a"]
        first.units.report(UnitChanged(replace(UNIT, main_pid=1)))
        second.units.report(UnitChanged(replace(UNIT, main_pid=2)))
        assert (await next_of(stream)).data["pid"] == 2
        assert (len(first.agent.api._streams), len(second.agent.api._streams)) == (1, 1)
        second.agent.api._streams.close()
        assert [end.data for end in await rest_of(stream)] == [{"reason": "this agent is stopping"}]
    async with client(first.unix) as http, http.get(PATH, headers={"X-Head": second.uid}) as refused:
        assert (refused.status, (await refused.json())["code"]) == (503, "stopping")


async def test_a_forwarded_stream_lasts_until_the_credentials_change(heads: list[LocalHead]) -> None:
    first, second = heads
    async with client(first.unix) as http, http.get(PATH, headers={"X-Head": second.uid}) as response:
        stream = events(response)
        await next_of(stream)
        await first.know(second, description="rack 2", maintenance="2099-01-01T00:00:00.000Z")
        second.units.report(UnitChanged(replace(UNIT, main_pid=2)))
        assert (await next_of(stream)).data["pid"] == 2

        await first.know(second, key_sha256="0" * 64)
        second.units.report(UnitChanged(replace(UNIT, main_pid=3)))
        assert [event.name for event in await rest_of(stream)] == ["end"]


async def test_a_forwarded_stream_ends_on_both_heads(heads: list[LocalHead]) -> None:
    first, second = heads
    async with client(first.unix) as http, http.get(PATH, headers={"X-Head": second.uid}) as response:
        await next_of(events(response))
    await wait_for(lambda: not len(first.agent.api._streams) and not len(second.agent.api._streams))


async def test_an_unknown_head_is_an_error(heads: list[LocalHead]) -> None:
    first, _ = heads
    async with client(first.unix) as http, http.get(PATH, headers={"X-Head": "x" * 32}) as refused:
        assert (refused.status, (await refused.json())["code"]) == (404, "not-found")
