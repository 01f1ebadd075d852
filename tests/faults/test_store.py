"""Faults of the file store."""

import itertools
import re
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path

import pytest

from tests.faults.checks import Work, is_named, is_well, rest_works
from tests.faults.heads import Head, Site
from tests.faults.slow_disk import raises_no_alarm
from tests.support.machine.disk_faults import disconnected, frozen, full, read_only, unanswered
from tests.support.machine.loop_disk import loop_disk
from tests.support.machine.small_disk import RARE_XFS
from tests.support.web.http import client

pytestmark = [pytest.mark.bus, pytest.mark.release]

Fault = Callable[[Path], AbstractContextManager[object]]
_numbers = itertools.count()


@pytest.fixture
def store(request: pytest.FixtureRequest, site: Site) -> Path:
    (site.directory / "head0").mkdir()
    filesystem = getattr(request, "param", "ext4")
    return site.stack.enter_context(loop_disk(site.directory / "head0/store", filesystem))


@pytest.fixture
async def head(site: Site, store: Path) -> Head:
    one = await site.start()
    await is_well(one)
    return one


async def upload(head: Head) -> int:
    name = f"upload{next(_numbers)}"
    await head.daemon.data("POST", "/images", {"name": name})
    async with client(head.daemon.unix) as http, http.put(f"/image/{name}/content", data=b"\0image") as answer:
        return answer.status


async def is_refused(head: Head) -> None:
    assert await upload(head) in (413, 503)


def without_files(head: Head) -> list[Work]:
    return [head.writes_records, head.controls_services, head.gives_metrics]


async def recovers(head: Head) -> None:
    await is_well(head)
    assert await upload(head) == 200
    await head.lists_files()


async def test_the_store_is_gone(head: Head, store: Path) -> None:
    with disconnected(store):
        await is_named(head, f"{re.escape(str(store))}.*is mounted", "cw-headctl config check")
        await rest_works(head, without_files(head), [partial(is_refused, head)])
    await recovers(head)


@pytest.mark.parametrize("hang", [unanswered, frozen])
async def test_the_store_hangs(head: Head, store: Path, hang: Fault) -> None:
    async def names_the_path(path: str) -> None:
        status, answer = await head.daemon.ask("GET", path)
        assert (status, str(store) in answer["reason"]) == (503, True)

    searches = [partial(names_the_path, f"/head/files/{what}") for what in ("unused", "trash")]
    with hang(store):
        await head.site.skip(30)
        named = await is_named(head, f"file store {re.escape(str(store))} does not answer", "file server, or thaw")
        await rest_works(head, without_files(head), [partial(is_refused, head), *searches])
        assert await head.problems() == [named]
    await recovers(head)


async def test_the_store_is_slow(head: Head, store: Path) -> None:
    await raises_no_alarm(head, store, [head.writes_records, head.controls_services])
    await recovers(head)


@pytest.mark.parametrize("store", ["ext4", RARE_XFS], indirect=True)
async def test_the_store_is_full(head: Head, store: Path) -> None:
    with full(store):
        assert (await is_named(head, "the disk is full", "cw-headctl files usage"))["subject"] == "file store"
        await rest_works(head, [*without_files(head), head.lists_files], [partial(is_refused, head)])
    await recovers(head)


async def test_the_store_is_read_only(head: Head, store: Path) -> None:
    with read_only(store):
        await is_named(head, f"{re.escape(str(store))}.*read-only.*findmnt", "cw-headctl config check")
        await rest_works(head, [*without_files(head), head.lists_files], [partial(is_refused, head)])
    await recovers(head)
