"""TLS for database requests through the agents of other heads."""

from contextlib import AsyncExitStack
from pathlib import Path

import aiohttp
import pytest

from agent.base.clock import SystemClock
from agent.base.errors import Unavailable
from agent.records.etcd.client import DENIAL_TTL, EtcdClient
from agent.records.etcd.errors import RetryElsewhere
from agent.records.etcd.tls import HeadsTlsProvider, proxy_url
from tests.support.agents.local_head import LocalHead, built_heads, connected_heads
from tests.support.fakes.clock import StillClock
from tests.support.fakes.cluster_members import members


async def test_each_head_must_prove_its_present_record(tmp_path: Path) -> None:
    async with connected_heads(tmp_path, 3) as (first, second, third), aiohttp.ClientSession() as session:
        tls = HeadsTlsProvider(lambda: first.identity, first.members, SystemClock().now)

        async def ask(server: LocalHead, expected: LocalHead) -> None:
            async with session.get(f"{server.url}/test/known-head", **tls(proxy_url(expected.url))) as response:
                assert (await response.json())["data"]["head"] == first.uid

        await ask(second, second)
        await ask(third, third)
        with pytest.raises(aiohttp.ClientConnectorCertificateError, match=f"it belongs to head {third.uid}"):
            await ask(third, second)

        await first.know(second, key_sha256="0" * 64)  # The open connection must not be used again.
        with pytest.raises(aiohttp.ClientConnectorCertificateError, match="key_sha256"):
            await ask(second, second)


async def test_a_record_with_the_same_credentials_keeps_the_connections(tmp_path: Path) -> None:
    """aiohttp reuses a connection only with the same context."""
    async with built_heads(tmp_path, 2) as (first, second):
        await first.know(second)
        tls = HeadsTlsProvider(lambda: first.identity, first.members, SystemClock().now)
        before = tls(proxy_url(second.url))
        await first.know(second, host_name="head2", peer_url="https://head2:52392")
        assert tls(proxy_url(second.url)) == before


@pytest.mark.parametrize("changes", [{}, {"key_sha256": "0" * 64}], ids=["by the server", "by the client"])
async def test_a_refused_certificate_is_tried_once_a_second(tmp_path: Path, changes: dict[str, str]) -> None:
    async with built_heads(tmp_path, 2) as (first, second), second.serving([]), AsyncExitStack() as stack:
        await first.know(second, **changes)
        clock = StillClock()
        client = EtcdClient([], HeadsTlsProvider(lambda: first.identity, first.members, SystemClock().now), clock)
        stack.push_async_callback(client.close)

        async def refusal() -> str:
            with pytest.raises(RetryElsewhere) as refused:
                await client.status(proxy_url(second.url), seconds=30)
            return refused.value.reason

        reason = await refusal()
        assert "certificate" in reason
        await first.know(second)
        await second.know(first)
        assert await refusal() == reason
        clock.move(DENIAL_TTL)
        assert "no connection to the quorum" in await refusal()  # The other agent answers.


def test_no_request_goes_to_the_url_of_a_head_that_was_removed() -> None:
    tls = HeadsTlsProvider(lambda: None, members, SystemClock().now)
    with pytest.raises(Unavailable, match="has this URL any more"):
        tls(proxy_url("https://192.0.2.9:52390"))
