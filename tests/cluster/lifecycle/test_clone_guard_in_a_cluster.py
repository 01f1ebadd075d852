"""The agent of a head with an etcd member checks before a write that it is no copy."""

from contextlib import AsyncExitStack
from pathlib import Path

import pytest
from aiohttp import web

from agent.base.errors import Unavailable
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.support.agents.cluster_heads import cluster_heads


async def test_a_head_with_a_member_looks_for_its_original_before_it_writes(tmp_path: Path) -> None:
    async def answer_as_original(_: web.Request) -> web.Response:
        return web.json_response({"success": True, "data": {"run": "another run"}})

    app = web.Application()
    app.router.add_get("/{path:.*}", answer_as_original)
    async with cluster_heads(tmp_path, 1) as (head,), AsyncExitStack() as stack:
        await head.form()
        head.stop()
        await stack.enter_async_context(head.agent_stopped())
        await stack.enter_async_context(head.built())
        head.end.clear()
        original = web.AppRunner(app)
        await original.setup()
        stack.push_async_callback(original.cleanup)
        await web.TCPSite(original, "127.0.0.2", head.port, ssl_context=head.agent.tls.listener_context).start()
        record = await head.records.get(Kind.HEAD, head.uid)
        await head.write(Put(Kind.HEAD, head.uid, {**record.body, "url": f"https://127.0.0.2:{head.port}"}))
        await head.agent.registry.load()
        with pytest.raises(Unavailable, match="seems to be a copy"):  # noqa: PT012
            for port in range(1, 11):  # A check passes if the answer is late.
                await head.agent.registry.set_peer_url(f"https://10.0.0.1:{port}")
        assert head.end.is_set()
