"""Each removal has its own slot, whose mtime keeps the time of that removal."""

import errno
import os
import subprocess

import pytest

from agent.files.batches import BATCH_SIZE
from agent.files.disk.trash_directory import SPARE_SLOTS
from tests.files.disk.temporary_store import files, root
from tests.support.fakes.file_service import FilesSetup
from tests.support.machine.file_trees import write

__all__ = ["files", "root"]

HOUR = 3600 * 10**9


async def remove(root, files, name, hours_ago=0):
    write(root, [name])
    await files.prepare_removal()
    assert await files.move_to_trash(await files.stat_files([name])) == [None]
    (file,) = (file for file in await files.list_trash() if file.filename == name)
    os.utime(root / ".trash" / file.slot, ns=(0, file.deleted_at - hours_ago * HOUR))
    return file.slot


@pytest.mark.parametrize("nightly", ["chmod -R g+r store", "cp -al store snapshot"])
async def test_a_later_removal_and_a_new_ctime_do_not_make_the_trash_young(root, files, nightly):
    await remove(root, files, "monday", hours_ago=23)
    (before,) = await files.list_trash()
    await remove(root, files, "tuesday")
    subprocess.run(nightly.split(), cwd=root.parent, check=True)
    assert (await files.list_trash())[0].deleted_at == before.deleted_at


async def test_an_emptied_slot_is_used_again(root, files):
    slot = await remove(root, files, "monday")
    await files.purge(await files.list_trash())
    assert await remove(root, files, "tuesday") == slot


async def test_a_full_disk_uses_the_spare_slots_and_then_the_youngest(root, files, monkeypatch):
    mkdir = os.mkdir

    def refuse_slots(path, *args, **kwargs):
        if str(path).isdigit():
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        mkdir(path, *args, **kwargs)

    await files.prepare_removal()
    monkeypatch.setattr(os, "mkdir", refuse_slots)
    slots = [await remove(root, files, f"file{hours}", hours) for hours in (3, 1, 2)]
    assert len(set(slots)) == SPARE_SLOTS
    assert await remove(root, files, "last") == slots[1]

    # A slot that is shared keeps its doubt, and gets no earlier time.
    oldest, *_, youngest = await files.list_trash()
    await files.doubt_trash_times([youngest])
    await files.reset_trash_age([oldest], oldest.deleted_at)
    shared = [file for file in await files.list_trash() if file.slot == youngest.slot]
    assert oldest.filename in {file.filename for file in shared}
    assert all(file.is_time_doubtful and file.deleted_at > youngest.deleted_at - HOUR // 2 for file in shared)


async def test_all_batches_of_a_removal_share_a_slot(root, files):
    write(root, [f"tree/{number}" for number in range(BATCH_SIZE + 1)])
    assert len((await FilesSetup(files).service.remove(force=True)).removed) == BATCH_SIZE + 1
    assert len({file.slot for file in await files.list_trash()}) == 1
