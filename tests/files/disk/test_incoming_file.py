"""Files that arrive in the store, and reading them again."""

import asyncio
import gc
import hashlib
import os
import tracemalloc
from pathlib import Path

import pytest

from agent.base.checksums import BLOCK_BYTES, parse_checksum
from agent.base.errors import Conflict, NoSpace, NotFound, Unavailable
from agent.config.values import DiskShare
from agent.files.disk.incoming_file import receive_file
from agent.files.disk.stored_file import open_stored_file
from agent.files.upload_names import upload_name
from tests.support.machine.disk_faults import covered
from tests.support.machine.disks import DISKS

DATA = os.urandom(2 * BLOCK_BYTES + 5)
NONE = DiskShare()


@pytest.mark.root
async def test_a_private_upload_stays_private_without_acls(tmp_path):
    with covered(tmp_path, "-t", "ramfs", "-o", "mode=770", "store"):
        os.chown(tmp_path, 77, 78)
        async with receive_file(DISKS, tmp_path, ".a.part", 1, NONE) as file:
            file.is_private = True
            await file.write(b"1")
            status = await file.rename(upload_name("gpu", "content", "0" * 8, await file.finish()))
    assert status.st_mode & 0o777 == 0o640


async def test_a_file_gets_its_name_when_it_is_whole(tmp_path):
    async with receive_file(DISKS, tmp_path, ".a.part", len(DATA), NONE) as file:
        for start in range(0, len(DATA), 300_000):
            await file.write(DATA[start : start + 300_000])
        assert str(await file.finish()) == f"sha256:{hashlib.sha256(DATA).hexdigest()}"
        status = await file.rename("new/folder/a")
    assert (status.st_size, status.st_mode & 0o777) == (len(DATA), 0o644)
    assert os.listdir(tmp_path) == ["new"]
    async with open_stored_file(DISKS, tmp_path, "new/folder/a") as stored:
        assert b"".join([block async for block in stored.blocks(3, stored.size)]) == DATA[3:]
        assert await stored.checksum("sha1") == parse_checksum(f"SHA1:{hashlib.sha1(DATA).hexdigest().upper()}")


async def test_only_the_agent_reads_a_file_before_it_has_its_name(tmp_path):
    async with receive_file(DISKS, tmp_path, ".a.part", None, NONE) as file:
        await file.write(b"secret")
        await file.finish()
        assert (tmp_path / ".a.part").stat().st_mode & 0o777 == 0o600
        file.is_private = True
        assert (await file.rename("a")).st_mode & 0o777 == 0o640


async def test_blocks_that_were_read_do_not_wait_for_the_garbage_collector(tmp_path):
    (tmp_path / "a").write_bytes(bytes(32 * BLOCK_BYTES))
    gc.disable()
    tracemalloc.start()
    try:
        async with open_stored_file(DISKS, tmp_path, "a") as stored:
            await stored.checksum()
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
        gc.enable()
    assert peak < 8 * BLOCK_BYTES


async def test_a_file_never_replaces_another(tmp_path):
    (tmp_path / "a").write_bytes(b"old")
    async with receive_file(DISKS, tmp_path, ".a.part", None, NONE) as file:
        await file.finish()
        with pytest.raises(Conflict, match="exists"):
            await file.rename("a")
    assert [path.read_bytes() for path in tmp_path.iterdir()] == [b"old"]


async def test_a_resumable_file_is_continued_by_one_transfer_at_a_time(tmp_path):
    async with receive_file(DISKS, tmp_path, ".a.part", len(DATA), NONE, resumable=True) as file:
        await file.write(DATA[: BLOCK_BYTES + 1])
        await file.write(DATA[BLOCK_BYTES + 1 : BLOCK_BYTES + 9])
        with pytest.raises(Conflict, match="another transfer"):
            async with receive_file(DISKS, tmp_path, ".a.part", len(DATA), NONE, resumable=True):
                pass
    async with receive_file(DISKS, tmp_path, ".a.part", len(DATA), NONE, resumable=True) as file:
        assert file.size == BLOCK_BYTES + 9
        await file.write(DATA[file.size :])
        assert (await file.finish()).digits == hashlib.sha256(DATA).hexdigest()
        assert (tmp_path / ".a.part").read_bytes() == DATA
        file.discard()
    assert not os.listdir(tmp_path)


async def test_a_time_limit_that_ends_a_wait_for_the_disk_is_a_timeout_and_loses_nothing(tmp_path):
    async def receive():
        async with (
            receive_file(DISKS, tmp_path, ".a.part", 2 * len(DATA), NONE, resumable=True) as file,
            asyncio.timeout(0),
        ):
            await file.write(DATA)
            await file.write(DATA)
            await asyncio.Event().wait()

    with pytest.raises(TimeoutError):
        await receive()
    assert (tmp_path / ".a.part").read_bytes() == 2 * DATA


@pytest.mark.parametrize("size", [1, None])
async def test_the_reserve_stays_free(tmp_path, size):
    async def receive():
        async with receive_file(DISKS, tmp_path, ".a.part", size, DiskShare(percent=100)) as file:
            await file.write(b"x")
            await file.finish()

    with pytest.raises(NoSpace, match=r"\[files\] reserve"):
        await receive()
    assert not os.listdir(tmp_path)


@pytest.mark.parametrize(
    "filename", ["out", "up/secret", "fifo", "folder", "loop", "trashed", ".trash/a", "../secret", "absent", "a/b", ""]
)
async def test_only_regular_files_inside_the_store_are_opened(tmp_path, filename):
    root = tmp_path / "store"
    for folder in (".trash", "folder"):
        (root / folder).mkdir(parents=True)
    for name in ("../secret", ".trash/a", "a"):
        (root / name).write_text(name)
    os.mkfifo(root / "fifo")
    for link, target in {"out": "../secret", "up": "..", "loop": "loop", "trashed": ".trash/a", "in": "a"}.items():
        (root / link).symlink_to(target)
    with pytest.raises(NotFound):
        async with open_stored_file(DISKS, root, filename):
            pass
    async with open_stored_file(DISKS, root, "in") as file:
        assert file.size == 1


async def test_a_part_that_is_truncated_while_it_is_hashed_is_not_continued(tmp_path, monkeypatch):
    (tmp_path / ".a.part").write_bytes(b"begun")
    monkeypatch.setattr(os, "pread", lambda *_: b"")
    with pytest.raises(Unavailable, match="Stale file handle"):
        async with receive_file(DISKS, tmp_path, ".a.part", len(DATA), NONE, resumable=True):
            pass


@pytest.mark.parametrize("mount_point", [".", "folder"])
async def test_nothing_is_written_below_an_empty_mount_point(tmp_path, monkeypatch, mount_point):
    fstab = f"/dev/absent {tmp_path / mount_point} xfs defaults 0 0\n".encode()
    read_bytes = Path.read_bytes
    monkeypatch.setattr(Path, "read_bytes", lambda path: fstab if path == Path("/etc/fstab") else read_bytes(path))
    steps = []

    async def receive():
        async with receive_file(DISKS, tmp_path, ".a.part", None, NONE) as file:
            steps.append("opened")
            await file.finish()
            await file.rename("folder/a")

    with pytest.raises(Unavailable, match="is not mounted") as refused:
        await receive()
    assert refused.value.code == "not-mounted"
    assert bool(steps) == (mount_point == "folder")
    assert not os.listdir(tmp_path)
