"""A listing looks for qcow2 overlays only among likely names of its own scan. A removal scans again, and reads all."""

import errno
import os
from contextlib import closing
from dataclasses import replace

import pytest

from agent.files.disk.local_store import LocalFileStore
from agent.records.record import Kind, Record
from tests.files.disk.temporary_store import files, root
from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.machine.disks import DISKS
from tests.support.machine.store_files import put_overlay

__all__ = ["files", "root"]


@pytest.mark.parametrize("place", ["", ".trash/0001/"])
@pytest.mark.parametrize(("name", "is_read"), [("disk.rpm", False), ("a.py", False), ("a.so", False), ("disk", True)])
async def test_a_listing_skips_packages_and_sources(root, files, place, name, is_read):
    put_overlay(root, "base", "")
    put_overlay(root, place + name, "base")
    setup = FilesSetup(files, SetReferences({name}))
    removable = [] if is_read else ["base"]
    assert await setup.unused() == removable
    search = await setup.all_references.search()
    assert list((await setup.service.space.find_removable(["base"], search)).files) == removable


@pytest.mark.parametrize("dry_run", [False, True])
@pytest.mark.parametrize(("names", "overrule"), [(None, False), (["vm/base.img"], False), (["vm"], True)])
async def test_a_removal_finds_an_overlay_with_the_name_of_a_package(root, files, names, overrule, dry_run):
    put_overlay(root, "vm/base.img", "")
    put_overlay(root, "disk.rpm", "vm/base.img")
    guess = Record(Kind.BOOTCONFIG, "b" * 32, 1, {"cmdline": "disk=http://head/vm/$name.img"}, "boot")
    setup = FilesSetup(files, SetReferences({"disk.rpm"}, others=[guess] if overrule else []))
    removal = await setup.service.remove(names, force=True, overrule=overrule, dry_run=dry_run)
    assert removal.removed == []
    assert [file.reason for file in removal.meta["kept"]] == ["is the backing file of disk.rpm"]


async def test_a_clean_finds_an_overlay_with_the_name_of_a_package(root, files):
    put_overlay(root, "base.part", "")
    put_overlay(root, "disk.rpm", "base.part")
    setup = FilesSetup(files)
    assert await setup.leftovers.list_leftovers() == []
    outcomes = {}
    async with setup.lock.hold("clean") as lock:
        await setup.leftovers.remove_leftovers("upload", {"base.part"}, outcomes, lock)
    assert str(outcomes["base.part"]) == "is the backing file of disk.rpm"


async def test_a_listing_reads_each_directory_once(root, files, monkeypatch):
    put_overlay(root, "vm/base", "")
    put_overlay(root, "vm/top", "base")
    put_overlay(root, "vm/stray", "")
    setup = FilesSetup(files, SetReferences({"vm/top"}))
    listed = []
    scandir = os.scandir
    monkeypatch.setattr(os, "scandir", lambda path: listed.append(path) or scandir(path))
    result = await setup.service.find_unused()
    removable = await setup.service.space.find_removable(["vm/base", "vm/stray"], result.references)
    assert [file.stat.filename for file in result.unused] == list(removable.files) == ["vm/stray"]
    assert listed.count(f"{root}/vm/") == 1


@pytest.mark.parametrize("names", [None, ["base"]])
async def test_a_removal_finds_an_overlay_that_is_newer_than_its_search(root, names):
    class LateOverlay(LocalFileStore):
        async def inspect_files(self, files):
            put_overlay(root, "top", "base")
            return await super().inspect_files(files)

    put_overlay(root, "base", "")
    with closing(LateOverlay(DISKS, root)) as store:
        removal = await FilesSetup(store).service.remove(names, force=True)
    assert [file.reason for file in removal.meta["kept"]] == ["is the backing file of top"]


async def test_a_hidden_overlay_that_an_object_names_keeps_its_base(root, files):
    put_overlay(root, "base", "")
    put_overlay(root, ".top", "base")
    setup = FilesSetup(files, SetReferences({".top"}))
    assert await setup.unused() == []
    assert (await setup.service.remove(force=True)).removed == []


async def test_a_listing_scans_again_if_its_search_has_left_out_files(root, files):
    put_overlay(root, "base", "")
    setup = FilesSetup(files)
    search = replace(await setup.all_references.search(), incomplete={"big"})
    put_overlay(root, "big/top", "../base")
    assert (await setup.service.finder.try_overruling(search, ["base"], is_listing=True)).unused == []
    assert (await setup.service.space.find_removable(["base"], search)).files == {}


@pytest.mark.parametrize(("error", "unused", "scans"), [(errno.EIO, [], 2), (errno.EACCES, ["base"], 1)])
async def test_a_listing_scans_again_after_an_io_error(root, files, monkeypatch, error, unused, scans):
    put_overlay(root, "base", "")
    (root / "broken").mkdir()
    setup = FilesSetup(files)
    setup.set(unsearched=("broken",))
    failures = []
    scandir = os.scandir

    def fail(path):
        if path != f"{root}/broken/":
            return scandir(path)
        failures.append(path)
        raise OSError(error, os.strerror(error))

    monkeypatch.setattr(os, "scandir", fail)
    assert await setup.unused() == unused
    assert len(failures) == scans
