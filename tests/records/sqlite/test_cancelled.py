"""A cancelled commit is applied completely or not at all."""

import asyncio
import contextlib
from pathlib import Path

from agent.records.record import Kind
from agent.records.record_store import Put
from agent.records.sqlite.store import SqliteStore
from tests.support.machine.disks import DISKS
from tests.support.machine.sqlite_files import UID


def pair(number: int) -> tuple[Put, Put]:
    return Put(Kind.IMAGE, UID, {"n": number}, references=[f"f{number}"]), Put(Kind.REPO, UID, {"n": number})


async def test_a_cancelled_commit_is_applied_completely_or_not_at_all(tmp_path: Path) -> None:
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        output: list[int] = []
        store.on_change(lambda kinds: output.append(len(kinds)))
        await store.commit(*pair(0))
        present = 0
        for number in range(1, 120):
            output.clear()
            commit = asyncio.ensure_future(store.commit(*pair(number)))
            for _ in range(number % 40):
                await asyncio.sleep(0)
            commit.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await commit
            images, repos = await store.list_records(Kind.IMAGE), await store.list_records(Kind.REPO)
            assert images[0].body == repos[0].body
            assert images[0].revision == repos[0].revision
            if images[0].body["n"] != present:
                present = images[0].body["n"]
                assert output
            assert await store.list_references() == {f"f{present}"}
        await store.commit(*pair(1000))
        assert await store.check_integrity() == []


async def test_a_commit_after_a_cancelled_restore_is_not_lost(tmp_path: Path) -> None:
    path = tmp_path / "agent.db"
    async with SqliteStore.open(DISKS, path) as store:
        await store.commit(*pair(0))
        await store.backup(tmp_path / "backup")
    for number in range(1, 13):
        async with SqliteStore.open(DISKS, path) as store:
            restore = asyncio.ensure_future(store.restore(tmp_path / "backup"))
            await asyncio.sleep(number * 0.005)
            restore.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await restore
            await store.commit(*pair(number))
        async with SqliteStore.open(DISKS, path) as store:
            assert store.problem is None
            assert [record.body for record in await store.list_records(Kind.IMAGE)] == [{"n": number}]


async def test_readers_see_only_complete_commits(tmp_path: Path) -> None:
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as store:
        await store.commit(*pair(0))
        ended = asyncio.Event()

        async def write() -> None:
            for number in range(1, 100):
                await store.commit(*pair(number))
            ended.set()

        async with asyncio.TaskGroup() as group:
            group.create_task(write())
            seen = 0
            while not ended.is_set():
                image = await store.get(Kind.IMAGE, UID)
                repo = await store.get(Kind.REPO, UID)
                assert image is not None
                assert repo is not None
                assert seen <= image.body["n"] <= repo.body["n"]
                seen = image.body["n"]
