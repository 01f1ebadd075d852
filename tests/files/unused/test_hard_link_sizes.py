"""A file counts in a promise of space only if all of its names go."""

import asyncio
import os

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.files.disk.local_store import LocalFileStore
from tests.support.examples import scale_examples
from tests.support.fakes.file_service import FilesSetup
from tests.support.fakes.memory_files import MemoryFiles
from tests.support.machine.disks import DISKS
from tests.support.machine.file_trees import write

BLOCK = 4096
RELEASES = ("7.7", "7.8", "7.9")
releases = st.sets(st.sampled_from(RELEASES), min_size=1)


def build(packages):
    store = MemoryFiles()
    for number, places in enumerate(packages):
        first, *others = (f"centos/{release}/{number}.rpm" for release in sorted(places))
        store.put(first)
        for other in others:
            store.link(first, other)
    return FilesSetup(store).service


@pytest.mark.release
@settings(max_examples=scale_examples(60), deadline=None)
@given(st.lists(releases, min_size=1, max_size=5), releases)
def test_plans_and_results_count_the_files_of_which_no_name_stays(packages, chosen):
    def freed_by(names):
        return BLOCK * sum(places <= names for places in packages)

    async def check():
        service = build(packages)
        usage = await service.directories.measure("centos", lambda search: asyncio.sleep(0, ()))
        assert all(entry.freed == freed_by({entry.name.removeprefix("centos/")}) for entry in usage.entries)
        assert usage.total.freed == freed_by(set(RELEASES))
        for dry_run in (True, False):
            names = [f"centos/{release}" for release in chosen]
            removal = await service.remove(names, dry_run=dry_run, force=True, recursive=True)
            assert removal.meta["bytes"] == freed_by(chosen)

        service = build(packages)
        await service.remove(force=True)
        trash = await service.trash.list_files()
        plan = {(file.filename, file.slot) for file in trash if file.filename.split("/")[1] in chosen}
        deleted, _ = await service.trash.empty(plan)
        assert sum(file.size for file in deleted) == freed_by(chosen)

    asyncio.run(check())


async def test_a_name_that_fails_to_move_frees_nothing():
    service = build([{"7.8", "7.9"}])
    service._store.stuck["centos/7.9/0.rpm"] = "Input/output error"
    removal = await service.remove(force=True)
    assert (removal.meta["files"], removal.meta["bytes"]) == (1, 0)


async def test_in_the_trash_the_name_that_expires_last_has_the_size(tmp_path):
    write(tmp_path, [".trash/0001/a", ".trash/0002/other"])
    os.link(tmp_path / ".trash/0001/a", tmp_path / ".trash/0002/b")
    os.utime(tmp_path / ".trash/0001", (0, 0))
    store = LocalFileStore(DISKS, tmp_path)
    try:
        sizes = {file.filename: file.size for file in await store.list_trash()}
    finally:
        store.close()
    assert (sizes["a"], sizes["b"] > 0) == (0, True)
