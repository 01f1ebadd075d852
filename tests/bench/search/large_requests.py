"""The requests whose work follows a search, and the checks of their answers."""

import asyncio
import json
import os
import sys
from asyncio.subprocess import PIPE
from collections import Counter
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, NamedTuple

import aiohttp
import msgspec

from tests.bench.search.site import Site
from tests.support.agents.daemon import ROOT, Daemon


class Request(NamedTuple):
    """`preparation` is a method and a path, whose answer lists the unused files. Its time does not count."""

    send: Callable[[Daemon, aiohttp.ClientSession], Coroutine[Any, Any, bytes]]
    check: Callable[[Site, bytes], None]
    preparation: tuple[str, str] | None = None


class _Reference(msgspec.Struct, gc=False):
    filename: str


class _References(msgspec.Struct):
    data: list[_Reference]


async def _get(path: str, _agent: Daemon, http: aiohttp.ClientSession) -> bytes:
    async with http.get(path) as response:
        assert response.ok, await response.text()
        return await response.read()


async def _run_ctl(command: str, agent: Daemon, _http: aiohttp.ClientSession) -> bytes:
    argv = [sys.executable, "-m", "agent.ctl", "--json", *command.split()]
    env = {**os.environ, "CW_HEADCTL_SOCKET": str(agent.unix)}
    process = await asyncio.create_subprocess_exec(*argv, cwd=ROOT, env=env, stdout=PIPE, stderr=PIPE)
    output, _ = await process.communicate()
    return output


def _check_unused(site: Site, answer: bytes) -> None:
    site.check(json.loads(answer))


def _check_references(site: Site, answer: bytes) -> None:
    counts = Counter(reference.filename for reference in msgspec.json.decode(answer, type=_References).data)
    namesakes = [name for name in site.needed if name.endswith("/ks.cfg")]
    assert {counts[name] for name in namesakes} == {len(namesakes)}, "not each menu refers to each ks.cfg"


def _check_status(_site: Site, answer: bytes) -> None:
    assert json.loads(answer).get("findings"), answer
    assert b"no result within" not in answer, "a check has timed out"


def _check_deleted(site: Site, answer: bytes) -> None:
    deleted = {file["filename"] for file in json.loads(answer).get("removed", ())}
    assert deleted == site.unused, f"{len(deleted)} of {len(site.unused)} files were deleted"


REQUESTS = {
    "list-unused": Request(partial(_get, "/head/files/unused"), _check_unused),
    "references": Request(partial(_get, "/head/files/references"), _check_references),
    "status": Request(partial(_run_ctl, "status"), _check_status, ("GET", "/head/files/unused")),
    "empty-trash": Request(
        partial(_run_ctl, "files empty-trash --yes"), _check_deleted, ("DELETE", "/head/files/unused?force=1")
    ),
}
