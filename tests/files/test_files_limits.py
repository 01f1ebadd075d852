"""Endless answers and many URLs, with a complete agent under a cap on memory."""

from collections.abc import Callable
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web

from tests.support.agents.daemon import configure, ready
from tests.support.agents.local_platform import local_platform
from tests.support.fakes.platform_server import success

pytestmark = pytest.mark.release

FILES = "[files]\nmin_age = 1s\n"
MIB = 2**20
PAGES: dict[str, Callable[[int], dict[str, Any]]] = {
    "32 MiB": lambda page: {f"{page:032}": {"description": "x" * MIB}},
    "1,000,000 values": lambda page: {f"{page:032}": {"tags": [{}] * 50_000}},
    "50,000 objects": lambda page: {f"{page:016}{number:016}": {} for number in range(5000)},
    "1,000 pages": lambda _: {},
}


@pytest.mark.parametrize("limit", PAGES)
async def test_a_platform_that_pages_without_end_is_refused(tmp_path: Path, limit: str) -> None:
    is_endless = False

    async def respond(request: web.Request) -> web.StreamResponse:
        if not is_endless:
            return success({"1" * 32: {"filename": "a"}})
        page = int(request.query.get("page", 0))
        return success(PAGES[limit](page), next=f"?page={page + 1}")

    async with AsyncExitStack() as stack:
        keys = await stack.enter_async_context(local_platform(tmp_path, respond))
        head = stack.enter_context(ready(configure(tmp_path / "head", FILES + keys)))
        await head.unused()
        head.cap_memory(200 * MIB)
        is_endless = True
        assert f"the limit of {limit}" in (await head.answer("GET", "/head/files/unused", status=503))["reason"]
        is_endless = False
        assert await head.unused() == set()


async def test_a_repository_with_12000_urls_takes_little_memory(tmp_path: Path) -> None:
    with ready(configure(tmp_path, FILES)) as head:
        urls = [f"http://mirror/pub/site/repo{number}/$releasever/$basearch/os" for number in range(12_000)]
        await head.answer("POST", "/repos", {"name": "many", "urls": urls})
        (head.store / "repo11999/9/x86_64/os").mkdir(parents=True)
        for name in ("repo11999/9/x86_64/os/a.rpm", *map(str, range(19))):
            (head.store / name).write_bytes(b"\0")
        head.cap_memory(100 * MIB)
        answer = await head.answer("GET", "/head/files/unused")
        assert (answer["meta"]["scanned"], answer["meta"]["files"] + answer["meta"]["kept_total"]) == (20, 20)
        assert answer["meta"]["kept"][-1]["field"] == "urls[11999]"
