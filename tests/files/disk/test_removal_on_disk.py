"""What keeps a file on a real disk. Each race comes at a chosen step of the removal."""

import errno
import os
import struct
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import override

import pytest
from msgspec.structs import replace

from agent.base.errors import Conflict
from agent.config.values import DiskShare
from agent.files.disk.incoming_file import receive_file
from agent.files.disk.leases import CHANGED, IN_USE
from agent.files.disk.local_store import LocalFileStore, _move_to_trash
from agent.files.disk.store_root import StoreRoot
from agent.files.disk.trash_directory import TrashDirectory, original_path
from agent.files.file_entries import Obstacle
from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.machine.disks import DISKS


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """The only file of the store."""
    (tmp_path / "file").write_bytes(b"\0old")
    return tmp_path / "file"


@pytest.fixture
def files(tmp_path: Path) -> Iterator[LocalFileStore]:
    files = LocalFileStore(DISKS, tmp_path)
    yield files
    files.close()


def move_after(file: Path, race: Callable[[], object]) -> Obstacle | None:
    """Move the file to the trash. `race` comes after all checks, just before the rename."""

    class RacingTrash(TrashDirectory):
        @override
        def add(self, filename: str) -> str:
            race()
            return super().add(filename)

    with StoreRoot(file.parent) as store, RacingTrash(store) as trash:
        return _move_to_trash(store, trash, store.stat_file(file.name), {})


@pytest.mark.usefixtures("files")  # It ignores the signal of a broken lease.
def test_a_file_that_is_opened_just_before_the_rename_goes_back(file: Path) -> None:
    def open_file() -> None:
        with suppress(BlockingIOError):
            os.close(os.open(file, os.O_RDONLY | os.O_NONBLOCK))

    assert move_after(file, open_file) == IN_USE
    assert file.exists()


def test_a_file_that_takes_the_place_just_before_the_rename_goes_back(file: Path) -> None:
    new = file.with_name("new")
    new.write_bytes(b"new")
    assert move_after(file, lambda: new.rename(file)) is not None
    assert file.read_bytes() == b"new"


def test_a_file_that_gets_another_name_under_the_lease_stays(file: Path) -> None:
    class RacingRoot(StoreRoot):
        calls = 0

        @override
        def open_parent(self, path: str, *, make: bool = False) -> tuple[int, str]:
            self.calls += 1
            if self.calls == 2:  # The first call opens the file for the lease.
                file.with_name("other").hardlink_to(file)
            return super().open_parent(path, make=make)

    with StoreRoot(file.parent) as plain, RacingRoot(file.parent) as store, TrashDirectory(plain) as trash:
        assert _move_to_trash(store, trash, plain.stat_file(file.name), {}) == CHANGED
    assert file.exists()


async def test_a_file_that_changes_after_the_scan_is_not_listed_as_unused(file: Path, files: LocalFileStore) -> None:
    scanned = await files.stat_files([file.name])
    file.write_bytes(b"\0longer")
    (inspection,) = await files.inspect_files(scanned)
    assert inspection.obstacle == CHANGED


async def test_another_file_in_the_same_place_of_the_trash_is_not_deleted(file: Path, files: LocalFileStore) -> None:
    await files.move_to_trash(await files.stat_files([file.name]))
    (trashed,) = await files.list_trash()
    assert await files.purge([replace(trashed, inode=trashed.inode + 1)]) == [Obstacle("is not in the trash any more")]
    assert await files.list_trash() == [trashed]


async def test_a_link_in_its_place_does_not_release_a_referenced_file(file: Path, files: LocalFileStore) -> None:
    await files.move_to_trash(await files.stat_files([file.name]))
    file.symlink_to("nowhere")
    deleted, kept = await FilesSetup(files, SetReferences({file.name})).service.trash.empty()
    assert (deleted, [one.filename for one in kept]) == ([], [file.name])


async def test_an_upload_that_is_a_link_now_is_not_examined(tmp_path: Path, files: LocalFileStore) -> None:
    (tmp_path / "a.part").symlink_to("nowhere")
    setup = FilesSetup(files)
    search = await setup.service.finder.examine(["a.part"], await setup.all_references.search())
    assert (search.unused, search.kept) == ([], [])


async def test_a_backing_file_is_kept_with_its_other_names(tmp_path: Path, files: LocalFileStore) -> None:
    def write_qcow2(name: str, backing: bytes) -> None:
        header = struct.pack(">4sIQI", b"QFI\xfb", 3, 512, len(backing))
        (tmp_path / name).write_bytes(header.ljust(512, b"\0") + backing)

    write_qcow2("base", b"")
    write_qcow2("top", b"base")
    (tmp_path / "twin").hardlink_to(tmp_path / "base")
    kept = await FilesSetup(files, SetReferences({"top"})).kept()
    assert kept["base"] == "is the backing file of top"
    assert "hard links" in kept["twin"]


def test_a_deleted_file_that_nfs_keeps_open_is_not_in_the_trash() -> None:
    assert original_path(f"0001/.nfs{'0' * 24}") is None


async def test_a_transfer_does_not_continue_a_part_that_is_another_file(file: Path) -> None:
    file.with_name(".linked.part").hardlink_to(file)
    os.mkfifo(file.with_name(".fifo.part"))
    for part in (".linked.part", ".fifo.part"):
        with pytest.raises(Conflict, match="in the way"):
            async with receive_file(DISKS, file.parent, part, 1, DiskShare(), resumable=True):
                pass
    assert file.read_bytes() == b"\0old"


def test_a_file_of_another_quota_project_stays(file: Path) -> None:
    with StoreRoot(file.parent) as store, TrashDirectory(store) as trash:
        store.quota_project = 4711
        obstacle = _move_to_trash(store, trash, store.stat_file(file.name), {})
    assert obstacle is not None
    assert "quota project" in obstacle.reason


def test_an_open_file_stays_also_where_leases_are_not_reliable(file: Path) -> None:
    with StoreRoot(file.parent) as store, TrashDirectory(store) as trash, file.open("rb"):
        store.filesystem_type = 0
        assert _move_to_trash(store, trash, store.stat_file(file.name), {}) == IN_USE


def test_a_file_stays_if_each_slot_has_its_name_and_the_disk_has_no_room_for_another(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    with StoreRoot(file.parent) as store, TrashDirectory(store) as trash:
        slot = trash.add(file.name)
        file.write_bytes(b"\0new")
        monkeypatch.setattr(os, "mkdir", refuse)
        obstacle = _move_to_trash(store, trash, store.stat_file(file.name), {})
    assert obstacle is not None
    assert "every slot of the trash has a file of this name" in obstacle.reason
    assert file.read_bytes() == b"\0new"
    assert (file.parent / ".trash" / slot / file.name).read_bytes() == b"\0old"
