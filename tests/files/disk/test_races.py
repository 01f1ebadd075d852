"""Processes open, change or replace files during their removal: no file is lost, and no other file is removed."""

import errno
import os
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from agent.base.errors import NotFound, Unavailable
from agent.files.disk.leases import FileNotMovable, Lease, ignore_lease_breaks
from agent.files.disk.local_store import LocalFileStore
from agent.files.disk.scanner import StoreScanner
from agent.files.disk.store_root import StoreRoot
from agent.files.disk.stored_file import open_stored_file
from agent.files.disk.symlinks import resolve_symlinks
from agent.files.file_entries import Obstacle
from tests.support.machine.disks import DISKS
from tests.support.machine.file_trees import present, write


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """An empty store."""
    root = tmp_path / "store"
    root.mkdir()
    return root


@pytest.fixture
def files(root: Path) -> Iterator[LocalFileStore]:
    """The store."""
    files = LocalFileStore(DISKS, root)
    yield files
    files.close()


@contextmanager
def repeated(act: Callable[[], None], threads: int = 1) -> Iterator[None]:
    """Do something again and again meanwhile."""
    stop = threading.Event()

    def repeat() -> None:
        while not stop.is_set():
            act()

    running = [threading.Thread(target=repeat) for _ in range(threads)]
    for thread in running:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        for thread in running:
            thread.join()


def test_a_process_that_opens_a_leased_file_waits(tmp_path: Path) -> None:
    ignore_lease_breaks()
    write(tmp_path, ["file"], b"content")
    read: list[bytes] = []
    opener = threading.Thread(target=lambda: read.append((tmp_path / "file").read_bytes()))
    with ExitStack() as stack:
        fd = os.open(tmp_path / "file", os.O_RDONLY)
        stack.callback(os.close, fd)
        with Lease(fd) as lease:
            assert not lease.is_broken
            opener.start()
            stack.callback(opener.join)
            while not lease.is_broken:
                os.sched_yield()
            assert read == []
    assert read == [b"content"]


def test_a_second_descriptor_refuses_the_lease(tmp_path: Path) -> None:
    write(tmp_path, ["file"])
    with (
        (tmp_path / "file").open("rb") as one,
        (tmp_path / "file").open("rb"),
        pytest.raises(FileNotMovable, match="is in use"),
        Lease(one.fileno()),
    ):
        pass


async def test_a_use_or_a_change_after_the_scan_keeps_the_file(root: Path, files: LocalFileStore) -> None:
    names = ["opened", "written", "touched", "replaced", "linked", "renamed", "swapped", "same"]
    write(root, names)
    facts = await files.stat_files(names)
    (root / "written").write_bytes(b"y")
    os.utime(root / "touched")
    (root / "fresh").write_bytes(b"x")
    (root / "fresh").rename(root / "replaced")
    os.link(root / "linked", root / "second")
    (root / "renamed").rename(root / "elsewhere")
    (root / "swapped").unlink()
    (root / "swapped").symlink_to("same")
    with (root / "opened").open("rb"):
        reasons = [obstacle and obstacle.reason for obstacle in await files.move_to_trash(facts)]
    assert dict(zip(names, reasons, strict=True)) == {
        "opened": "is in use",
        "written": "has changed meanwhile",
        "touched": "has changed meanwhile",
        "replaced": "has changed meanwhile",
        "linked": "has changed meanwhile",
        "renamed": "is not there any more",
        "swapped": "is not there any more",
        "same": None,
    }
    assert present(root) == {"second", "elsewhere", *names} - {"renamed", "same"}


async def test_a_directory_that_becomes_a_link_is_not_followed(root: Path, files: LocalFileStore) -> None:
    write(root, ["folder/file"])
    write(root.parent, ["outside/file"])
    facts = await files.stat_files(["folder/file"])
    (root / "folder").rename(root / "moved")
    (root / "folder").symlink_to(root.parent / "outside")
    assert await files.move_to_trash(facts) == [Obstacle("is not there any more")]
    assert await files.stat_files(["folder/file"]) == []
    assert present(root.parent / "outside") == {"file"}


@pytest.mark.release
async def test_a_kept_file_is_never_missing_for_readers(root: Path, files: LocalFileStore) -> None:
    """Readers open a file again and again while it is removed. Each gets its content, or finds it in the trash."""
    write(root, ["busy"], b"content")
    wrong: list[bytes] = []

    def read() -> None:
        with suppress(FileNotFoundError):
            content = (root / "busy").read_bytes()
            if content != b"content":
                wrong.append(content)

    with repeated(read, threads=3):
        for _ in range(50):
            (reason,) = await files.move_to_trash(await files.stat_files(["busy"]))
            is_there = "busy" in present(root)
            assert is_there == (reason is not None)
            if not is_there:
                assert await files.restore(await files.list_trash()) == [None]
    assert wrong == []


async def test_a_replacement_is_never_removed_instead_of_the_file(root: Path, files: LocalFileStore) -> None:
    """Somebody renames new files to the place all the time. Only the file that was judged goes."""
    number = 0

    def replace() -> None:
        nonlocal number
        number += 1
        fresh = root / f".{number}"
        fresh.write_bytes(b"%d" % number)
        fresh.rename(root / "place")

    with repeated(replace):
        for _ in range(100):
            for facts in await files.stat_files(["place"]):
                (reason,) = await files.move_to_trash([facts])
                trash = await files.list_trash()
                assert (facts.inode in {file.inode for file in trash}) == (reason is None)
                await files.purge(trash)
    assert present(root) <= {"place"}


async def test_a_directory_swapped_with_a_link_is_not_left(root: Path, files: LocalFileStore) -> None:
    """A folder is exchanged for a link to precious files and back, while the folder's own files are removed."""
    names = {f"{n:03d}" for n in range(200)}
    write(root.parent / "outside", names)
    write(root, {f"folder/{name}" for name in names})
    (root / "link").symlink_to(root.parent / "outside")

    def exchange() -> None:
        (root / "folder").rename(root / "aside")
        (root / "link").rename(root / "folder")
        (root / "folder").rename(root / "link")
        (root / "aside").rename(root / "folder")

    with repeated(exchange):
        for _ in range(20):
            scan = await files.scan(set())
            await files.move_to_trash(await files.stat_files(scan.unreferenced))
    assert present(root.parent / "outside") == names
    trashed = {file.filename for file in await files.list_trash()}
    assert sorted(path[-3:] for path in present(root) | trashed) == sorted(names)


@pytest.mark.release
def test_a_link_that_vanishes_while_it_is_resolved_is_no_error(root: Path) -> None:
    (root / "steady").symlink_to("target")

    def come_and_go() -> None:
        (root / "link").symlink_to("target")
        (root / "link").unlink()

    errors = {}
    with StoreRoot(root) as store, repeated(come_and_go):
        assert resolve_symlinks(store, ["link"] * 30_000 + ["steady"], errors.setdefault)["steady"] == "target"
    assert not errors


@pytest.mark.release
def test_a_directory_that_vanishes_during_a_scan_is_not_reported(root: Path) -> None:
    def come_and_go() -> None:
        (root / "a").mkdir()
        (root / "a/b").mkdir()
        (root / "a").rename(root / ".hidden")
        (root / ".hidden/b").rmdir()

    with StoreRoot(root) as store, repeated(come_and_go):
        for _ in range(50_000):
            assert StoreScanner(frozenset()).run(store).skipped == []


async def test_a_chain_of_a_thousand_links_is_no_error(root: Path, files: LocalFileStore) -> None:
    for number in range(1000):
        (root.parent / str(number)).symlink_to(str(number + 1))
    (root / "link").symlink_to("../0")
    assert (await files.scan(frozenset())).symlinks == ["link"]
    assert await files.symlink_targets() == {}


def before_call(monkeypatch: pytest.MonkeyPatch, function: str, name: str, action: Callable[[], object]) -> None:
    """Run `action` before each call of this function of `os` for a file of this name."""
    real = getattr(os, function)

    def call(path: object, *arguments: object, **options: object) -> object:
        if path == name:
            action()
        return real(path, *arguments, **options)

    monkeypatch.setattr(os, function, call)


async def test_a_file_that_becomes_a_pipe_before_it_is_opened_is_not_read(
    root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write(root, ["file"])
    os.mkfifo(root / "pipe")
    before_call(monkeypatch, "open", "file", lambda: (root / "pipe").rename(root / "file"))
    with pytest.raises(NotFound, match="not a regular file"):
        async with open_stored_file(DISKS, root, "file"):
            pass


async def test_a_file_whose_status_cannot_be_read_does_not_count_as_missing(
    root: Path, files: LocalFileStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail() -> None:
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    write(root, ["file"])
    before_call(monkeypatch, "stat", "file", fail)
    with pytest.raises(Unavailable, match="Input/output error"):
        await files.stat_files(["file"])
    with pytest.raises(Unavailable, match="Input/output error"):
        async with open_stored_file(DISKS, root, "file"):
            pass


async def test_a_file_on_which_another_has_a_lease_is_kept(root: Path, files: LocalFileStore) -> None:
    ignore_lease_breaks()
    write(root, ["file"])
    facts = await files.stat_files(["file"])
    with (root / "file").open("rb") as file, Lease(file.fileno()):
        assert await files.move_to_trash(facts) == [Obstacle("is in use")]
    assert present(root) == {"file"}
