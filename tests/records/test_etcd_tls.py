"""TLS for database requests through the agents of other heads."""

from __future__ import annotations

from pathlib import Path

import aiohttp
import pytest

from agent.base.clock import SystemClock
from agent.records.etcd.tls import HeadsTlsProvider, proxy_url
from tests.support.agents.local_head import LocalHead, connected_heads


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
