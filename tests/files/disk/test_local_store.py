"""The file store in a real directory."""

import asyncio
import fcntl
import os
import socket
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import override

import pytest

from agent.base.errors import Unavailable
from agent.files.disk.local_store import LocalFileStore
from tests.contracts.file_store import FileStoreContract, Link, Put
from tests.files.disk.temporary_store import files, opened, root
from tests.support.machine.file_trees import present, write

__all__ = ["files", "root"]


@pytest.fixture
def put(root: Path) -> Put:
    """Writes a file."""

    def put(filename: str, content: bytes = b"x") -> None:
        write(root, [filename], content)

    return put


@pytest.fixture
def link(root: Path) -> Link:
    """Gives a file a second name."""

    def link(filename: str, other: str) -> None:
        (root / other).parent.mkdir(exist_ok=True)
        os.link(root / filename, root / other)

    return link


class TestDirectoryStore(FileStoreContract):
    """The contract."""


class Meanwhile(set[str]):
    """Names that do something when the store asks for the first one."""

    def __init__(self, act: Callable[[], None]) -> None:
        super().__init__()
        self._acts = [act]

    @override
    def __contains__(self, name: object) -> bool:
        while self._acts:
            self._acts.pop()()
        return super().__contains__(name)


@pytest.mark.uid0
async def test_a_scan_finds_only_regular_files(root: Path, files: LocalFileStore, tmp_path: Path) -> None:
    write(root, ["plain", "folder/inner", "lost+found/#12"])
    write(tmp_path, ["outside/precious"])
    (root / "link").symlink_to(root / "plain")
    (root / "dangling").symlink_to("nowhere")
    (root / "linked-folder").symlink_to(tmp_path / "outside", target_is_directory=True)
    os.mkfifo(root / "fifo")
    os.mknod(root / "device", 0o600 | 0o020000, os.makedev(1, 3))
    with socket.socket(socket.AF_UNIX) as sock:
        sock.bind(str(root / "socket"))
    scan = await files.scan(set())
    assert sorted(scan.unreferenced) == ["folder/inner", "plain"]
    assert [facts.is_regular for facts in await files.stat_files(["link", "fifo", "folder"])] == [False] * 3


async def test_symbolic_links_are_resolved_inside_the_store(root: Path, files: LocalFileStore, tmp_path: Path) -> None:
    write(root, ["v5", "folder/v6"])
    (root / "latest").symlink_to("folder/.next")
    (root / "folder/.next").symlink_to("../v5")
    (root / "current").symlink_to(root / "folder/v6")
    (root / "outside").symlink_to(tmp_path)
    (root / "loop").symlink_to("loop")
    await files.scan(set())
    assert await files.symlink_targets() == {"latest": "v5", "folder/.next": "v5", "current": "folder/v6"}
    assert await files.resolve_paths(["latest", "v5", "/latest", "../latest", "\0"]) == {"latest": "v5"}


async def test_a_sparse_file_has_the_size_that_the_disk_gets_back(root: Path, files: LocalFileStore) -> None:
    with (root / "sparse").open("wb") as file:
        file.truncate(2**40)
        file.write(b"x" * 8192)
    (facts,) = await files.stat_files(["sparse"])
    assert (facts.size, facts.allocated) == (2**40, 8192)
    assert await files.move_to_trash([facts]) == [None]
    assert [file.size for file in await files.list_trash()] == [8192]


@pytest.mark.root
async def test_mounted_files_and_directories_are_kept(root: Path, files: LocalFileStore, tmp_path: Path) -> None:
    write(root, ["plain", "over"])
    write(tmp_path, ["bound/precious", "file"])
    (root / "same disk").mkdir()
    (root / "other disk").mkdir()
    mounts = (
        ["--bind", str(tmp_path / "bound"), str(root / "same disk")],
        ["-t", "tmpfs", "tmpfs", str(root / "other disk")],
        ["--bind", str(tmp_path / "file"), str(root / "over")],
    )
    try:
        for mount in mounts:
            subprocess.run(["mount", *mount], check=True)
        write(root, ["other disk/x"])
        assert sorted((await files.scan(set())).unreferenced) == ["over", "plain"]
        facts = await files.stat_files(["over", "other disk/x"])
        assert [file.on_other_filesystem for file in facts] == [True, True]
    finally:
        for mount in mounts:
            subprocess.run(["umount", mount[-1]], check=False)


async def test_the_store_may_be_a_link_to_another_disk(root: Path, tmp_path: Path) -> None:
    write(root, ["a"])
    (tmp_path / "link").symlink_to(root)
    with opened(tmp_path / "link") as files:
        await files.prepare_removal()
        assert (await files.scan(set())).unreferenced == ["a"]


@pytest.mark.parametrize("name", ["nowhere", "file"])
async def test_a_missing_store_is_unavailable(tmp_path: Path, name: str) -> None:
    (tmp_path / "file").touch()
    with opened(tmp_path / name) as files:
        for work in (
            files.prepare_removal(),
            files.scan(set()),
            files.stat_files(["a"]),
            files.list_trash(),
            files.disk_usage(),
        ):
            with pytest.raises(Unavailable, match=r"cannot use the file store: .*\. Check"):
                await work


async def test_directories_removed_during_a_scan_are_ignored(root: Path, files: LocalFileStore) -> None:
    write(root, ["first", *(f"{n:03d}/f" for n in range(300))])

    def remove() -> None:
        for n in range(0, 300, 2):
            (root / f"{n:03d}/f").unlink()
            (root / f"{n:03d}").rmdir()

    scan = await files.scan(Meanwhile(remove))
    assert sorted(scan.unreferenced) == [*(f"{n:03d}/f" for n in range(1, 300, 2)), "first"]
    assert scan.skipped == []


async def test_a_cancelled_scan_ends(root: Path, files: LocalFileStore) -> None:
    write(root, ["first", *(f"{n:03d}/f" for n in range(100))])
    loop = asyncio.get_running_loop()
    seen: list[object] = []

    class Names(set[str]):
        @override
        def __contains__(self, name: object) -> bool:
            if not seen:
                asyncio.run_coroutine_threadsafe(cancel(), loop).result()
            seen.append(name)
            return False

    async def cancel() -> None:
        scan.cancel()
        await asyncio.wait([scan])

    scan = asyncio.create_task(files.scan(Names()))
    await asyncio.wait([scan])
    assert scan.cancelled()
    await files.scan(set())  # One thread runs all scans, one after the other.
    assert seen == ["first"]


@pytest.mark.root
async def test_an_overlay_is_not_trusted(root: Path) -> None:
    for name in ("lower", "upper", "work", "merged"):
        (root / name).mkdir()
    options = f"lowerdir={root}/lower,upperdir={root}/upper,workdir={root}/work"
    subprocess.run(["mount", "-t", "overlay", "overlay", "-o", options, str(root / "merged")], check=True)
    try:
        with opened(root / "merged") as files:
            await files.prepare_removal()
            assert not files.has_reliable_leases
    finally:
        subprocess.run(["umount", str(root / "merged")], check=True)


@pytest.mark.root
async def test_the_lower_disk_of_an_overlay_is_another_file_system(root: Path) -> None:
    """There a file has another device than its directory."""
    for name in ("lower", "upper", "merged"):
        (root / name).mkdir()
    write(root / "lower", ["image"])
    options = f"lowerdir={root}/lower,upperdir={root}/upper/up,workdir={root}/upper/work"
    subprocess.run(["mount", "-t", "tmpfs", "upper", str(root / "upper")], check=True)
    try:
        (root / "upper/up").mkdir()
        (root / "upper/work").mkdir()
        subprocess.run(["mount", "-t", "overlay", "overlay", "-o", options, str(root / "merged")], check=True)
        try:
            with opened(root / "merged") as files:
                (facts,) = await files.stat_files(["image"])
        finally:
            subprocess.run(["umount", str(root / "merged")], check=True)
    finally:
        subprocess.run(["umount", str(root / "upper")], check=True)
    assert facts.on_other_filesystem


async def test_forged_names_in_the_trash_cannot_leave_the_store(
    root: Path, files: LocalFileStore, tmp_path: Path
) -> None:
    await files.prepare_removal()
    slot = root / ".trash" / "0001"
    names = ("..%2F..%2Fescaped", "%2Fescaped", "a%2F..%2F..%2Fescaped", "not%escaped", "fine", "folder/inner", "..%/x")
    write(slot, names)
    (slot / "link").symlink_to("/etc/passwd")
    trash = await files.list_trash()
    assert [file.filename for file in trash] == ["fine"]
    await files.restore(trash)
    assert present(tmp_path) == {"store/fine"}


async def test_a_trash_that_is_a_link_is_refused(root: Path, files: LocalFileStore, tmp_path: Path) -> None:
    (tmp_path / "elsewhere").mkdir()
    (root / ".trash").symlink_to(tmp_path / "elsewhere")
    write(root, ["plain"])
    with pytest.raises(Unavailable):
        await files.prepare_removal()
    with pytest.raises(Unavailable):
        await files.move_to_trash(await files.stat_files(["plain"]))
    assert present(root) == {"plain"}
    assert list((tmp_path / "elsewhere").iterdir()) == []


async def test_a_foreign_lease_in_the_trash_does_not_block(root: Path, files: LocalFileStore) -> None:
    await files.prepare_removal()
    held = os.open(root / ".trash" / "reserve", os.O_RDWR)
    try:
        fcntl.fcntl(held, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        async with asyncio.timeout(10):
            await files.prepare_removal()
            assert (await files.disk_usage()).percent < 100
    finally:
        os.close(held)


async def test_a_restore_creates_missing_directories(root: Path, files: LocalFileStore) -> None:
    write(root, ["a/b/c"])
    assert await files.move_to_trash(await files.stat_files(["a/b/c"])) == [None]
    (root / "a/b").rmdir()
    (root / "a").rmdir()
    assert await files.restore(await files.list_trash()) == [None]
    assert present(root) == {"a/b/c"}
    assert (root / "a/b").stat().st_mode & 0o777 == 0o775


async def test_a_long_path_has_the_time_of_its_own_removal(root: Path, files: LocalFileStore) -> None:
    directory = "d" * 254
    write(root, [f"{directory}/a", f"{directory}/b"])
    assert await files.move_to_trash(await files.stat_files([f"{directory}/a"])) == [None]
    (first,) = await files.list_trash()
    hour_ago = time.time_ns() - 3600 * 10**9
    os.utime(root / ".trash" / first.slot, ns=(hour_ago, hour_ago))
    assert await files.move_to_trash(await files.stat_files([f"{directory}/b"])) == [None]
    assert all(file.deleted_at > first.deleted_at - 10**9 for file in await files.list_trash())


async def test_a_recursive_chmod_does_not_change_the_removal_time(root: Path, files: LocalFileStore) -> None:
    write(root, ["a"])
    assert await files.move_to_trash(await files.stat_files(["a"])) == [None]
    (file,) = await files.list_trash()
    os.utime(root / ".trash" / file.slot, (1, 1))  # as if nothing had been removed since
    subprocess.run(["chmod", "-R", "g+r", str(root)], check=True)
    (file,) = await files.list_trash()
    assert file.deleted_at == 10**9
    await files.reset_trash_age([file])
    (restarted,) = await files.list_trash()
    assert restarted.deleted_at > 10**18
    assert await files.restore([restarted]) == [None]
    assert present(root) == {"a"}
