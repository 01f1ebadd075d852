"""Files that an object describes by a checksum, without a `filename`."""

from collections.abc import Sequence
from typing import Any, override

import pytest

from agent.files.file_entries import FileStat, Obstacle, RemovalSlot
from agent.files.platform.objects import PlatformObject
from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.fakes.memory_files import MemoryFiles

CONTENTS = {
    "iso": bytes(32769) + b"CD001",
    "squashfs": b"hsqs",
    "kernel": b"MZ\0\0zimg",
    "cpio": b"070701",
    "gzip": b"\x1f\x8b\x08",
    "unknown": b"\0\0",
    "of-that-size": bytes(77),
    "of-that-size.old.00": bytes(77),
}
FILE = {"chksum": "5" * 40, "size": 77}
EL7 = PlatformObject("repo", "3" * 32, "el7", {"iso": FILE})


def make_site(store: MemoryFiles, *objects: PlatformObject) -> FilesSetup:
    for name, content in CONTENTS.items():
        store.put(name, content)
    return FilesSetup(store, SetReferences(others=list(objects)))


@pytest.mark.parametrize(
    ("kind", "body", "kept"),
    [
        ("repo", {"iso": FILE}, "iso of-that-size"),
        ("repo", {"iso": {**FILE, "filename": None}}, "iso of-that-size"),
        ("repo", {"iso": {**FILE, "filename": ""}}, "iso of-that-size"),
        ("repo", {"iso": {**FILE, "size": "77"}}, "iso of-that-size"),
        ("repo", {"iso": {"chksum": "5"}}, "iso unknown of-that-size"),
        ("repo", {"iso": {**FILE, "size": "4.5 GiB"}}, "iso unknown of-that-size"),
        ("repo", {"iso": {**FILE, "size": 0}}, "iso unknown of-that-size"),
        ("image", {"content": FILE}, "squashfs gzip of-that-size"),
        ("image", {"content": {"cwsquash": FILE}}, "squashfs gzip of-that-size"),
        ("bootconfig", {"kernel": FILE, "initramfs": {"filename": "x"}}, "kernel gzip of-that-size"),
        ("bootconfig", {"initramfs": [FILE]}, "cpio gzip of-that-size"),
        ("gitrepo", {"archive": {"content": FILE}}, "of-that-size"),
        ("gitrepo", FILE, "of-that-size"),
        ("distro", {"extra": {"chksum": "5"}}, "iso squashfs kernel cpio gzip unknown of-that-size"),
        ("repo", {"iso": {**FILE, "filename": "x"}}, ""),
        ("repo", {"urls": ["http://mirror/el7"]}, ""),
        ("repo", {"iso": None}, ""),
        ("repo", {"iso": {}}, ""),
        ("repo", {"iso": {"chksum": None, "filename": None, "size": 0}}, ""),
        ("repo", {"iso": {"chksum": "", "filename": ""}}, ""),
    ],
)
async def test_each_file_that_may_be_meant_is_kept(kind: str, body: dict[str, Any], kept: str) -> None:
    site = make_site(MemoryFiles(), PlatformObject(kind, "3" * 32, "el7", body))
    reasons = await site.kept()
    assert reasons.keys() == set(kept.split())
    assert all(" el7, " in reason for reason in reasons.values())
    assert set(await site.unused()) == CONTENTS.keys() - reasons.keys()


async def test_the_reason_names_the_object_with_the_size_of_the_file() -> None:
    el9 = PlatformObject("repo", "4" * 32, "el9", {"iso": {**FILE, "size": len(CONTENTS["iso"])}})
    assert "repository el9" in (await make_site(MemoryFiles(), EL7, el9).kept())["iso"]


async def test_files_go_back_if_such_an_object_appears_during_their_removal() -> None:
    class InterleavedFiles(MemoryFiles):
        @override
        async def move_to_trash(
            self, files: Sequence[FileStat], slot: RemovalSlot | None = None
        ) -> list[Obstacle | None]:
            site.references.others.append(EL7)
            return await super().move_to_trash(files, slot)

    store = InterleavedFiles()
    site = make_site(store)
    removal = await site.service.remove(force=True)
    assert store.files.keys() == {file.filename for file in removal.kept} == {"iso", "of-that-size"}


async def test_files_that_may_be_meant_are_not_deleted_from_the_trash() -> None:
    store = MemoryFiles()
    site = make_site(store)
    await site.service.remove(force=True)
    site.references.others.append(EL7)
    await site.wait(site.live.config.files.trash_ttl)
    await site.service.trash.maintain()
    assert {name for _, name in store.trashed} == {"iso", "of-that-size"}
    deleted, kept = await site.service.trash.empty()
    assert (deleted, ["repository el7" in file.reason for file in kept]) == ([], [True, True])

    site.references.others.clear()
    await site.service.trash.maintain()
    assert not store.trashed
