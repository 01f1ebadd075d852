"""How paths in the store are opened, recognized and renamed."""

import ctypes
import errno
from collections.abc import Callable
from pathlib import Path

import pytest

from agent.files.disk import syscalls
from agent.files.disk.local_store import LocalFileStore
from agent.files.disk.renames import _check_and_rename, move_in_one_step, move_own_file
from agent.files.disk.scanner import StoreScanner
from agent.files.disk.store_root import StoreRoot, path_in_store
from agent.files.file_store import PathStatus
from tests.support.machine.disks import DISKS
from tests.support.machine.store_files import put_overlay


def test_a_link_to_a_directory_is_not_entered(tmp_path: Path) -> None:
    (tmp_path / "outside").touch()
    (tmp_path / "store").mkdir()
    (tmp_path / "store/link").symlink_to(tmp_path)
    with StoreRoot(tmp_path / "store") as store, pytest.raises(NotADirectoryError):
        store.stat_file("link/outside")


def test_only_a_path_without_a_link_skips_the_check_whether_it_leads_outside(tmp_path: Path) -> None:
    root = tmp_path / "store"
    (root / "images").mkdir(parents=True)
    (root / "images/inside").write_text("1")
    (tmp_path / "outside").write_text("22")
    (root / "up").symlink_to(tmp_path)
    (root / "images/out").symlink_to(tmp_path / "outside")
    (root / "images/in").symlink_to("inside")
    with StoreRoot(root) as store:
        assert store.stat_without_links("images/inside")
        assert store.stat_path("images/inside") == PathStatus(1)
        assert store.stat_path("images/in") == PathStatus(1)
        assert store.stat_path("images/out") == PathStatus(2, is_outside=True)
        assert store.stat_path("up/outside") == PathStatus(2, is_outside=True)
        assert store.stat_path("../outside") is None


def test_another_path_to_the_root_leads_into_the_store(tmp_path: Path) -> None:
    root = tmp_path / "store"
    root.mkdir()
    (tmp_path / "export").symlink_to(root)
    assert path_in_store(f"{tmp_path}/export/a/b", str(root), root.stat()) == "a/b"


def test_a_rename_without_the_help_of_the_kernel_replaces_nothing(tmp_path: Path) -> None:
    (tmp_path / "source").write_text("old")
    (tmp_path / "target").write_text("new")
    with StoreRoot(tmp_path) as store, pytest.raises(FileExistsError):
        _check_and_rename("source", store.fd, "target", store.fd)
    assert (tmp_path / "target").read_text() == "new"


@pytest.mark.parametrize("move", [move_in_one_step, move_own_file])
def test_a_move_on_nfs_replaces_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, move: Callable[..., None]
) -> None:
    def refuse_flag(*_: object) -> int:
        ctypes.set_errno(errno.EINVAL)
        return -1

    monkeypatch.setattr(syscalls._LIBC, "renameat2", refuse_flag)
    (tmp_path / "source").write_text("old")
    (tmp_path / "target").write_text("new")
    with StoreRoot(tmp_path) as store:
        with pytest.raises(FileExistsError):
            move("source", store.fd, "target", store.fd)
        move("source", store.fd, "free", store.fd)
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == {"free": "old", "target": "new"}


@pytest.mark.parametrize(("backing", "is_trashed"), [("/mounted/on/the/nodes/base", False), ("base", True)])
async def test_a_base_is_needed_under_the_path_of_the_nodes_and_by_the_trash(
    tmp_path: Path, backing: str, *, is_trashed: bool
) -> None:
    (tmp_path / "base").touch()
    put_overlay(tmp_path, "overlay", backing)
    files = LocalFileStore(DISKS, tmp_path)
    try:
        if is_trashed:
            await files.prepare_removal()
            assert await files.move_to_trash(await files.stat_files(["overlay"])) == [None]
        assert list(await files.find_overlays(["base"])) == ["base"]
    finally:
        files.close()


def test_a_referenced_path_in_a_skipped_directory_may_be_a_link(tmp_path: Path) -> None:
    (tmp_path / "mounted").mkdir()
    scanner = StoreScanner({"mounted/latest"})
    with StoreRoot(tmp_path) as store:
        store.mounts = frozenset({"mounted"})
        scanner.run(store)
    assert scanner.symlinks == ["mounted/latest"]


def test_a_file_has_no_version_while_another_change_could_get_the_same_time(tmp_path: Path) -> None:
    path = tmp_path / "image"
    with StoreRoot(tmp_path) as store:
        for _ in range(10):  # A busy machine may pause the test until the file is old.
            path.write_bytes(b"new")
            if store.stat_versions(["image"]) == {"image": (3, None)}:
                return
    pytest.fail("a file that was just written has a version")
