"""Where the agent cannot see whether a file is open, time must tell: a day from the last change or reference."""

import asyncio
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial

import pytest

from agent.config import Config, FilesConfig, LiveConfig
from agent.files.platform.objects import PlatformObjects
from agent.files.references.roots.record_objects import RecordObjects
from agent.files.references.roots.released_names import delete_expired, list_release_records, list_releases
from agent.images.objects.record_collections import object_records
from agent.records.record import Kind
from tests.support.fakes.file_service import FilesSetup
from tests.support.fakes.memory_files import MemoryFiles
from tests.support.fakes.memory_state import MemoryState
from tests.support.fakes.memory_store import MemoryStore

HOUR, DAY = 3600.0, 86400.0


async def delete_an_image(files: MemoryFiles, backend: str = "sqlite") -> FilesSetup:
    setup = FilesSetup(files, records=MemoryStore(backend=backend))
    setup.clock.set_back((setup.clock.now() - datetime.now(UTC)).total_seconds())  # A change has the machine's time.
    setup.set(min_age=HOUR)
    setup.references = RecordObjects(
        setup.records, setup.live, setup.clock, lambda: asyncio.sleep(0, result=True), lambda: files.has_reliable_leases
    )
    files.put("a.img")
    files.move(2 * DAY)
    images = object_records(setup.records)[Kind.IMAGE]
    await images.create({"name": "a", "content": {"filename": "a.img"}})
    await images.delete("a")
    return replace(setup)


async def assert_kept_for_a_day(setup: FilesSetup) -> None:
    for seconds in (0, 2 * HOUR, 21 * HOUR):
        await setup.wait(seconds)
        assert await setup.unused() == []
    await setup.wait(2 * HOUR)
    assert await setup.unused() == ["a.img"]


async def test_the_day_counts_from_the_last_reference_of_an_object() -> None:
    await assert_kept_for_a_day(await delete_an_image(MemoryFiles(has_reliable_leases=False)))


@pytest.mark.parametrize("way", ["link", "text"])
async def test_the_day_counts_from_the_last_indirect_reference(way: str) -> None:
    files = MemoryFiles(has_reliable_leases=False)
    setup = FilesSetup(files)
    setup.references.filenames |= {"link", "text"}
    files.put("a.img")
    files.put("text", b"kernel a.img\n" if way == "text" else b"nothing\n")
    files.symlinks = {"link": "a.img"} if way == "link" else {}
    files.move(2 * DAY)
    assert await setup.unused() == []
    files.put("text", b"nothing at all\n")
    files.symlinks = {}
    await assert_kept_for_a_day(setup)


async def test_the_day_counts_from_the_last_reference_of_the_platform() -> None:
    files = MemoryFiles(has_reliable_leases=False)
    setup = FilesSetup(files)
    setup.set(platform_url="https://platform.invalid/api/v1")
    objects = {kind: {"1": {"content": {"filename": "other"}}} for kind in ("image", "bootconfig", "repo")}
    objects["image"]["2"] = {"content": {"filename": "a.img"}}
    fetch = partial(asyncio.sleep, 0, result=objects)
    platform = PlatformObjects(fetch, files.stat_files, MemoryState(), setup.live, setup.clock, lambda: False)
    setup = replace(setup, references=platform)
    files.put("a.img")
    files.move(2 * DAY)
    assert await setup.unused() == []
    del objects["image"]["2"]
    await assert_kept_for_a_day(setup)


async def test_a_head_with_leases_leaves_the_released_names_for_heads_without() -> None:
    setup = await delete_an_image(MemoryFiles(), "etcd")
    for seconds, unused, releases in ((0, [], 1), (2 * HOUR, ["a.img"], 1), (DAY, ["a.img"], 0)):
        await setup.wait(seconds)
        assert (await setup.unused(), len(await list_releases(setup.records))) == (unused, releases)


@pytest.mark.parametrize("other", ["this release", "an earlier release"])
async def test_each_head_keeps_its_own_min_age(other: str) -> None:
    patient = await delete_an_image(MemoryFiles(), "etcd")
    patient.set(min_age=10 * DAY)
    assert await patient.unused() == []
    live = LiveConfig(Config(files=FilesConfig(min_age=HOUR)))
    hasty = RecordObjects(patient.records, live, patient.clock, lambda: asyncio.sleep(0, result=True))
    await hasty.list_released()
    await patient.wait(9 * DAY)
    if other == "this release":
        assert await hasty.list_released() == {}
        assert len(await list_releases(patient.records)) == 1
    else:
        records = await list_release_records(patient.records)
        await delete_expired(patient.records, records, patient.clock.now(), live.config.files)
    assert await patient.unused() == []
    await patient.wait(2 * DAY)
    assert (await patient.unused(), await list_releases(patient.records)) == (["a.img"], [])
    await patient.wait(200 * DAY)
    await hasty.list_released()
    assert await patient.records.list_records(Kind.RELEASE) == []


async def test_nothing_leaves_the_trash_early() -> None:
    files = MemoryFiles(has_reliable_leases=False, full=99.0)
    setup = FilesSetup(files)
    files.put("a.img")
    files.move(DAY)
    await setup.service.remove(force=True)
    for seconds, left in ((6 * DAY, 1), (DAY, 0)):
        await setup.wait(seconds)
        await setup.service.trash.maintain()
        assert len(files.trashed) == left
