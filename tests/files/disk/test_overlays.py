"""A listing looks for qcow2 overlays only among likely names. A removal reads every file."""

from __future__ import annotations

import pytest

from agent.records.record import Kind, Record
from tests.files.disk.test_local_store import files, root
from tests.support.fakes.file_service import FilesSetup, SetReferences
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
    assert list((await setup.service.space.find_removable(["base"])).files) == removable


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
