"""Two heads with one directory as their store leave each other's uploads alone."""

import asyncio
import os
from pathlib import Path

from agent.config.values import DiskShare
from agent.files.disk import upload_traces
from agent.files.disk.incoming_file import receive_file
from agent.images.content.dead_uploads import DeadUploadSweeper
from tests.support.fakes.memory_store import MemoryStore
from tests.support.machine.disks import DISKS


async def sweep(root: Path, head_uid: str) -> None:
    await DeadUploadSweeper(DISKS, root, MemoryStore(), lambda: asyncio.sleep(0, result=()), head_uid).sweep()


async def test_a_head_removes_only_its_own_traces(tmp_path: Path) -> None:
    owner = upload_traces.owner_tag("a")
    for name in ("renamed", upload_traces.part_name("0" * 32, owner)):
        (tmp_path / name).write_text("x")
    upload_traces.create_mark(tmp_path, "renamed", owner)
    await sweep(tmp_path, "b")
    assert len(os.listdir(tmp_path)) == 3
    await sweep(tmp_path, "a")
    assert not os.listdir(tmp_path)


async def test_the_running_upload_of_a_head_of_the_last_release_stays(tmp_path: Path) -> None:
    async with receive_file(DISKS, tmp_path, f".upload-{'0' * 32}.part", None, DiskShare()) as file:
        await sweep(tmp_path, "b")
        await file.finish()
        await file.rename("whole")
