"""A store on imitations of Samba, CephFS, BeeGFS and others. `test_nfs.py` has real NFS."""

import os
import subprocess
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from agent.base.errors import Conflict, Unavailable
from agent.config.values import DiskShare
from agent.files.disk.incoming_file import receive_file
from agent.files.disk.leases import CHANGED, IN_USE
from agent.files.disk.local_store import LocalFileStore
from agent.files.file_entries import Obstacle
from tests.files.disk.temporary_store import opened
from tests.support.agents.image_site import DAY, ImageSite, image_site
from tests.support.machine.disks import DISKS
from tests.support.machine.file_trees import present, write
from tests.support.machine.network_disk import FILE_SYSTEMS, let_time_pass, network_disk
from tests.support.web.http import client

LONG_PATH = f"{'d' * 254}/long"
"""It needs a directory of its own in the trash."""
ROWS = [
    pytest.param(name, marks=() if name in ("Samba", "CephFS", "BeeGFS") else pytest.mark.rare) for name in FILE_SYSTEMS
]
ON_SAMBA = pytest.mark.parametrize("root", ["Samba"], indirect=True)
ON_BEEGFS = pytest.mark.parametrize("root", ["BeeGFS"], indirect=True)


@pytest.fixture
def root(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Path]:
    """The store of the head, on the file system that the test names."""
    (tmp_path / "head1").mkdir()
    with network_disk(tmp_path / "head1/store", FILE_SYSTEMS[request.param]) as disk:
        yield disk


@pytest.fixture
def files(root: Path) -> Iterator[LocalFileStore]:
    with opened(root) as files:
        yield files


@pytest.fixture
async def head(root: Path, tmp_path: Path) -> AsyncIterator[ImageSite]:
    async with image_site(tmp_path) as head:
        assert head.store == root
        head.live.mode = replace(head.live.mode, trusts_every_filesystem=False)
        await head.restart()
        yield head


async def remove(files: LocalFileStore, *names: str) -> list[Obstacle | None]:
    return await files.move_to_trash(await files.stat_files(names))


async def days_in_trash(files: LocalFileStore) -> dict[str, int]:
    now = await files.filesystem_time()
    return {file.filename: round((now - file.deleted_at) / 1e9 / DAY) for file in await files.list_trash()}


async def expire_after(head: ImageSite, days: int) -> set[str]:
    """Let days pass, and the agent's clock run steadily for an hour. Returns what stays in the trash."""
    let_time_pass(head.store, days * DAY)
    for _ in range(75):
        await head.files.trash.find_expired()
        head.clock.move(50)
    await head.files.trash.maintain()
    assert head.files.trash.times.presumed_clock.max_age > days * DAY
    return {file["filename"] for file in await head.data("GET", "/head/files/trash")}


@contextmanager
def after_closing(path: Path, action: Callable[[], object]) -> Iterator[None]:
    """Run `action` as soon as this process has closed the file."""
    close = os.close

    def close_and_act(fd: int) -> None:
        is_wanted = os.readlink(f"/proc/self/fd/{fd}") == str(path)
        close(fd)
        if is_wanted:
            action()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "close", close_and_act)
        yield


@pytest.mark.release
@pytest.mark.parametrize("root", ROWS, indirect=True)
async def test_upload_removal_restore_expiry_and_status(head: ImageSite, request: pytest.FixtureRequest) -> None:
    uploaded = set()
    async with client(head.unix) as http:
        for name in ("a", "b", "c"):
            await head.data("POST", "/images", {"name": name})
            async with http.put(f"/image/{name}/content", data=b"\0" + name.encode()) as answer:
                assert answer.status == 200, await answer.text()
                (record,) = (await answer.json())["data"].values()
            uploaded.add(record["content"]["filename"])
    head.write("old.iso")
    head.write("isos/wanted.iso")
    let_time_pass(head.store, 90 * DAY)

    removal = await head.ctl("files", "rm", "--yes")
    assert removal.returncode == 0, removal
    assert present(head.store) == uploaded
    assert await expire_after(head, days=6) == {"old.iso", "isos/wanted.iso"}

    restore = await head.ctl("files", "restore", "isos/wanted.iso")
    assert restore.returncode == 0, restore
    assert await expire_after(head, days=1) == set()
    assert present(head.store) == {*uploaded, "isos/wanted.iso"}

    has_size = request.node.callspec.params["root"] != "no size"
    space = "10 % used, 3.4 GiB free" if has_size else "no size reported"
    status = (await head.ctl("status")).stdout
    assert f"file store   {space};" in status
    assert "inodes" not in status
    assert ("%" in (await head.ctl("files", "usage")).stdout) == has_size
    await head.files.trash.measure()
    assert head.files.trash.disk_usage == (10 if has_size else 0)


@pytest.mark.parametrize("root", ["Samba", pytest.param("old ctime", marks=pytest.mark.release)], indirect=True)
async def test_a_file_counts_from_its_removal_whatever_happens_to_its_neighbours(
    root: Path, files: LocalFileStore
) -> None:
    names = ["stays", "restored", "deleted", "reset", LONG_PATH]
    write(root, names)
    let_time_pass(root, 90 * DAY)
    assert await remove(files, *names) == [None] * len(names)
    assert await days_in_trash(files) == dict.fromkeys(names, 0)
    steps = {"restored": files.restore, "deleted": files.purge, "reset": files.reset_trash_age, LONG_PATH: files.purge}
    for day, (name, act) in enumerate(steps.items(), start=1):
        let_time_pass(root, DAY)
        await act([file for file in await files.list_trash() if file.filename == name])
        assert (await days_in_trash(files))["stays"] == day, name
    assert await days_in_trash(files) == {"stays": 4, "reset": 1}


@pytest.mark.release
@ON_SAMBA
async def test_a_slot_that_is_used_again_has_the_time_of_the_new_removal(root: Path, files: LocalFileStore) -> None:
    write(root, ["first", "second"])
    await remove(files, "first")
    (first,) = await files.list_trash()
    let_time_pass(root, 8 * DAY)
    await files.purge([first])
    await remove(files, "second")
    assert [file.slot for file in await files.list_trash()] == [first.slot]
    assert await days_in_trash(files) == {"second": 0}


@pytest.mark.release
@ON_SAMBA
async def test_a_trash_of_an_earlier_release_keeps_its_time(root: Path, files: LocalFileStore) -> None:
    write(root, ["isos/old.iso"])
    (root / ".trash/0001").mkdir(parents=True)
    let_time_pass(root, 90 * DAY)
    (root / "isos/old.iso").rename(root / ".trash/0001/isos%2Fold.iso")
    let_time_pass(root, 2 * DAY)
    assert await days_in_trash(files) == {"isos/old.iso": 2}


@ON_BEEGFS
async def test_only_a_file_that_another_holds_open_is_in_use(root: Path, files: LocalFileStore) -> None:
    """The lease does not see this reader, nor one on another client."""
    write(root, ["closed", LONG_PATH])
    path = root / LONG_PATH
    with ExitStack() as stack, after_closing(path, lambda: stack.enter_context(path.open())):
        assert await remove(files, LONG_PATH) == [IN_USE]
    assert not list(root.glob(".trash/*/*")), "such a slot would never be used again"
    assert await remove(files, "closed", LONG_PATH) == [None, None]
    assert present(root) == set()


@ON_BEEGFS
async def test_a_file_that_changes_before_the_retry_stays(root: Path, files: LocalFileStore) -> None:
    write(root, ["file"])
    with after_closing(root / "file", lambda: (root / "file").write_text("new content")):
        assert await remove(files, "file") == [CHANGED]
    assert present(root) == {"file"}


@ON_BEEGFS
async def test_a_file_that_is_opened_during_the_first_attempt_stays(
    root: Path, files: LocalFileStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    def open_once_and_rename(*arguments: str, **options: int) -> None:
        monkeypatch.undo()
        with suppress(BlockingIOError):  # This breaks the lease. A process without O_NONBLOCK would wait.
            stack.callback(os.close, os.open(root / "file", os.O_RDONLY | os.O_NONBLOCK))
        os.rename(*arguments, **options)

    write(root, ["file"])
    monkeypatch.setattr(os, "rename", open_once_and_rename)
    with ExitStack() as stack:
        assert await remove(files, "file") == [IN_USE]


@pytest.mark.release
@ON_BEEGFS
async def test_all_hard_links_go_in_one_removal(root: Path, files: LocalFileStore) -> None:
    write(root, ["a"])
    os.link(root / "a", root / "b")
    assert await remove(files, "a", "b") == [None, None]


@pytest.mark.leases
async def test_a_local_file_is_never_moved_without_its_lease(tmp_path: Path) -> None:
    """A mount point gives EBUSY too."""
    write(tmp_path, ["file"])
    subprocess.run(["mount", "--bind", tmp_path / "file", tmp_path / "file"], check=True)
    try:
        with opened(tmp_path) as files:
            assert await remove(files, "file") == [
                Obstacle.error("cannot be moved to the trash: Device or resource busy")
            ]
    finally:
        subprocess.run(["umount", tmp_path / "file"], check=True)


async def fetch(root: Path, filename: str) -> os.stat_result:
    """Receive a file as from another head."""
    async with receive_file(DISKS, root, ".fetch.part", 4, DiskShare(), resumable=True) as part:
        await part.write(b"data"[part.size :])
        await part.finish()
        return await part.rename(filename)


@ON_BEEGFS
async def test_a_copy_arrives_in_a_subdirectory_unless_it_is_in_use_or_changed(root: Path) -> None:
    part = root / ".fetch.part"
    with after_closing(part, lambda: part.write_text("da")), pytest.raises(Conflict, match="has changed"):
        await fetch(root, "isos/a.iso")
    write(root, [".other"], b"DATA")
    with after_closing(part, lambda: (root / ".other").rename(part)), pytest.raises(Conflict, match="has changed"):
        await fetch(root, "isos/a.iso")
    part.write_text("da")
    with part.open(), pytest.raises(Unavailable, match="busy"):
        await fetch(root, "isos/a.iso")
    assert present(root) == set()
    status = await fetch(root, "isos/a.iso")
    assert (root / "isos/a.iso").read_text() == "data"
    assert (root / "isos/a.iso").stat().st_ctime_ns == status.st_ctime_ns, "the copy would count as changed"
    assert not part.exists()
