"""The work of a head whose store is on NFS. It runs as a module, in user-mode-linux after `nfs.sh`."""

import asyncio
import os
import sqlite3
import time
from contextlib import closing
from pathlib import Path

from agent.config.values import DiskShare
from agent.files.disk.incoming_file import receive_file
from agent.files.disk.local_store import LocalFileStore
from agent.files.disk.stored_file import open_stored_file
from agent.files.file_entries import Obstacle
from tests.support.agents.daemon import Daemon, configure, ready
from tests.support.ctl.running import ctl
from tests.support.fakes.file_service import FilesSetup
from tests.support.machine.disks import DISKS
from tests.support.machine.file_trees import fill, present, write
from tests.support.waiting import wait_for
from tests.support.web.http import client

HEAD, OTHER_CLIENT, SERVER = Path("/mnt/head"), Path("/mnt/other"), Path("/mnt/export")
NOBODY = 65534
STORE = HEAD / "store"
DAY = 86400.0
DATA = os.urandom(2**20 + 1)


def move_date(seconds: float) -> None:
    """Change the date of the server and its clients."""
    time.clock_settime(time.CLOCK_REALTIME, time.time() + seconds)


async def upload(agent: Daemon) -> str:
    """Upload an image, and download it. Returns the name of its file."""
    await agent.data("POST", "/images", {"name": "new"})
    async with client(agent.unix) as http:
        async with http.put("/image/new/content", data=DATA[: 2**19]) as answer:
            assert answer.status == 200, await answer.text()
            (record,) = (await answer.json())["data"].values()
        async with http.get("/image/new/content") as answer:
            assert await answer.read() == DATA[: 2**19]
    return str(record["content"]["filename"])


async def list_remove_and_restore(agent: Daemon) -> None:
    """Of two old files, only the one that no object has named for a day is unused."""
    await agent.data("POST", "/images", {"name": "former", "content": {"filename": "former.img"}})
    await agent.data("DELETE", "/image/former")
    (STORE / "young.iso").write_text("x")
    await wait_for(lambda: time.time() > (STORE / "young.iso").stat().st_ctime + 1)  # files.min_age
    assert [file["filename"] for file in await agent.data("GET", "/head/files/unused")] == ["old.iso"]
    await agent.data("DELETE", "/head/files/unused?force=true")
    assert [file["filename"] for file in await agent.data("GET", "/head/files/trash")] == ["old.iso"]
    assert not (STORE / "old.iso").exists()
    await agent.data("POST", "/head/files/restore", {"filenames": ["old.iso"]})
    assert (STORE / "old.iso").read_text() == "old.iso"
    assert await agent.data("GET", "/head/files/trash") == []


async def copy(filename: str) -> None:
    """Receive a file in two attempts, as from another head."""
    async with receive_file(DISKS, STORE, ".fetch.part", len(DATA), DiskShare(), resumable=True) as part:
        await part.write(DATA[:1000])
    async with receive_file(DISKS, STORE, ".fetch.part", len(DATA), DiskShare(), resumable=True) as part:
        assert part.size == 1000
        await part.write(DATA[1000:])
        checksum = await part.finish()
        status = await part.rename(filename)
    async with open_stored_file(DISKS, OTHER_CLIENT, filename) as file:
        assert await file.checksum() == checksum
        assert file.status.st_ctime_ns == status.st_ctime_ns, "the copy would count as changed"


async def expire(filename: str) -> None:
    """Remove two files of one name, and let them expire while one is open."""
    with closing(LocalFileStore(DISKS, STORE)) as files:
        setup = FilesSetup(files)
        assert await files.move_to_trash(await files.stat_files([filename])) == [None]
        (STORE / filename).write_text("second")
        assert await files.restore(await files.list_trash()) == [Obstacle("has a new file in its place")]
        with (STORE / filename).open() as reader:
            assert await files.move_to_trash(await files.stat_files([filename])) == [None]
            for days, left in ((0, 2), (6, 2), (2, 0)):
                move_date(days * DAY)
                setup.clock.move(days * DAY)
                await setup.service.trash.maintain()
                assert len(await files.list_trash()) == left
            assert reader.read() == "second"


async def drain_when_full() -> None:
    """Remove a file each night. Each leaves after its week, although the full disk makes it share a slot."""
    names = [f"night{night:02d}" for night in range(14)]
    write(STORE, names, DATA[: 2**16])
    with closing(LocalFileStore(DISKS, STORE)) as files:
        setup = FilesSetup(files)
        await files.prepare_removal()
        ballast = fill(SERVER)
        assert (await files.disk_usage()).percent > 99
        for night in range(len(names) + 7):
            assert not any(await files.move_to_trash(await files.stat_files(names[night : night + 1])))
            await setup.service.trash.maintain()
            trash = await files.list_trash()
            assert [file.filename for file in trash] == names[max(0, night - 6) : night + 1], (night, trash)
            if night == 6:
                assert len({file.slot for file in trash}) < len(trash)
            move_date(DAY)
            setup.clock.move(DAY)
        assert (await files.disk_usage()).free >= len(names) * 2**16
        ballast.unlink()


async def remove_and_restore(root: Path, filename: str) -> None:
    """Do so in a store that cannot tell whether the file is open."""
    with closing(LocalFileStore(DISKS, root)) as files:
        assert await files.move_to_trash(await files.stat_files([filename])) == [None]
        assert not files.has_reliable_leases
        assert await files.restore(await files.list_trash()) == [None]
    assert present(root) == {filename}


async def notice_each_other() -> None:
    """The server and two clients use one directory."""
    uids = {STORE: "a" * 32, OTHER_CLIENT: "b" * 32, SERVER: "c" * 32}
    for root, uid in uids.items():
        with closing(LocalFileStore(DISKS, root)) as files:
            await files.renew_marker(uid, uid)
    for root, uid in uids.items():
        with closing(LocalFileStore(DISKS, root)) as files:
            assert set(await files.find_other_heads(uid, uid)) == set(uids.values()) - {uid}


async def work_with_fewer_means() -> None:
    """Work on ext4 with leases switched off, and on NFS as a user who may not link the file."""
    Path("/proc/sys/fs/leases-enable").write_text("0")
    write(SERVER / "local", ["a"])
    await remove_and_restore(SERVER / "local", "a")
    Path("/proc/sys/fs/protected_hardlinks").write_text("1")
    write(STORE / "users", ["roots"])
    os.chown(STORE / "users", NOBODY, NOBODY)
    os.seteuid(NOBODY)
    await remove_and_restore(STORE / "users", "roots")


async def main() -> None:
    """Raises AssertionError."""
    assert "User Mode Linux" in Path("/proc/cpuinfo").read_text(), "this changes the clock and the kernel's settings"
    assert sqlite3.sqlite_version_info[:2] == (3, 34), "the agent inherits this library"
    for name in ("old.iso", "former.img"):
        (STORE / name).write_text(name)
    move_date(2 * DAY)
    config = configure(HEAD)
    config.write_text(config.read_text().replace("[files]\n", "[files]\nmin_age = 1s\n"))
    with ready(config) as agent:
        uploaded = await upload(agent)
        await list_remove_and_restore(agent)
        findings = (await agent.data("GET", "/head/doctor"))["findings"]
        assert [one["level"] for one in findings if one["check"] == "open files"] == ["ok"], findings
        assert "cannot see open files" in ctl(agent.unix, "doctor").stdout
    await copy("copies/a.img")
    await expire("copies/a.img")
    assert present(STORE) == {uploaded, "old.iso", "former.img", "young.iso"}
    await drain_when_full()
    await notice_each_other()
    await work_with_fewer_means()


if __name__ == "__main__":
    asyncio.run(main())
