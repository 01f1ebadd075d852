"""Faults of the platform."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from urllib.parse import urlsplit

import pytest
from aiohttp import web

from agent.files.platform.client import TIMEOUT
from tests.faults.checks import Work, is_named, is_well, raises_no_alarm, rest_works
from tests.faults.heads import Head, Site
from tests.support.fakes.platform_server import application, from_objects, serving, tls
from tests.support.keys.pki import authority, certificate

pytestmark = [pytest.mark.bus, pytest.mark.release]
NAME = "127-0-0-1.test"
OBJECTS = {kind: {"1" * 32: {"content": {"filename": "file"}}} for kind in ("images", "bootconfigs", "repos")}


@dataclass
class Platform:
    """Its web server. `settings` is the start of the section [files]."""

    settings: str = ""
    is_gone: bool = False
    runs: asyncio.Event = field(default_factory=asyncio.Event)
    requests: int = 0

    async def respond(self, request: web.Request) -> web.StreamResponse:
        self.requests += 1
        await self.runs.wait()
        if self.is_gone:
            request.transport.abort()
        return from_objects(request, OBJECTS)


@pytest.fixture
async def platform(site: Site) -> AsyncIterator[Platform]:
    ca, made, directory = authority(), Platform(), site.directory
    (directory / "ca.pem").write_text(ca.pem)
    (directory / "token").write_text("secret")
    (directory / "head0/store").mkdir(parents=True)
    (directory / "head0/store/file").write_text("content")
    made.runs.set()
    context = tls(certificate(ca, names=[NAME]).write(directory / "platform.pem"))
    async with serving(application("secret", made.respond), context) as url:
        made.settings = (
            f"[files]\nplatform_url = https://{NAME}:{urlsplit(url).port}/api/v1\n"
            f"platform_ca = {directory}/ca.pem\nplatform_token = {directory}/token\n"
        )
        yield made
        made.runs.set()


@pytest.fixture
async def head(site: Site, platform: Platform) -> Head:
    one = await site.start(edit=lambda text: text.replace("[files]\n", platform.settings))
    await is_well(one)
    await one.lists_files()
    return one


def the_rest(head: Head) -> list[Work]:
    async def lists() -> None:
        for path in ("/images", "/head/files/trash"):
            await head.daemon.data("GET", path)

    return [head.writes_records, head.controls_services, head.gives_metrics, lists]


async def query(head: Head) -> None:
    assert (await head.daemon.ask("GET", "/head/files/unused"))[0] == 503


async def test_the_platform_is_gone(head: Head, platform: Platform) -> None:
    platform.is_gone = True
    await query(head)
    await is_named(head, "cannot read the platform's.*curl", "files unused")
    await rest_works(head, the_rest(head), [lambda: query(head)])

    platform.is_gone = False
    await is_well(head)


async def test_the_platform_hangs(head: Head, platform: Platform) -> None:
    platform.runs.clear()
    before = platform.requests
    # Each search reads once, and all other requests share a reading. The periodic scan may add one at the end.
    paths = ["/head/files/unused", "/head/files/missing", "/head/files/references"] * 6
    answers = await head.site.hurry(asyncio.gather(*(head.daemon.ask("GET", path) for path in paths)))
    assert {status for status, _ in answers} == {503}
    assert platform.requests - before < len(paths) / 2, "each request has waited for all earlier ones"
    await is_named(head, "cannot read the platform's.*within 30 s.*curl", "files unused")
    await rest_works(head, the_rest(head))

    platform.runs.set()
    await is_well(head)


async def test_the_platform_is_slow(head: Head, platform: Platform) -> None:
    platform.runs.clear()
    before, search = platform.requests, asyncio.create_task(head.lists_files())
    while platform.requests == before:  # noqa: ASYNC110
        await asyncio.sleep(0.01)
    await head.site.skip(TIMEOUT / 6)
    await raises_no_alarm(head, [head.writes_records, head.gives_metrics])
    platform.runs.set()
    await search
