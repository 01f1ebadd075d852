"""Nothing is deleted on the evidence of a read while a failed commit can still take effect."""

import asyncio
import os
import sqlite3
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

import pytest

from agent.base.errors import Unavailable
from agent.files.disk import upload_traces
from agent.images.content.dead_uploads import DeadUploadSweeper
from agent.records.record import Kind
from agent.records.record_store import Put
from agent.records.sqlite.migration import prepare_database
from tests.support.agents.image_site import image_site
from tests.support.machine.disks import DISKS
from tests.support.machine.sqlite_files import create_first_version, value


@pytest.fixture
async def site(tmp_path):
    async with image_site(tmp_path) as site:
        await site.add_image("needed")
        site.write("new.img")
        yield site


@contextmanager
def failing_sync(site):
    """Put /dev/null in the place of the write-ahead log. It accepts writes, and refuses a sync."""
    database = (site.state / "current/records.db").resolve()
    with closing(sqlite3.connect(database)) as connection:
        connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    logs = [int(link.name) for link in Path("/proc/self/fd").iterdir() if str(link.resolve()) == f"{database}-wal"]
    with open(os.devnull, "r+b") as null, open(f"{database}-wal", "r+b") as log:
        for fd in logs:
            os.dup2(null.fileno(), fd, inheritable=False)
        try:
            yield
        finally:
            for fd in logs:
                os.dup2(log.fileno(), fd, inheritable=False)


async def fail_commit(site):
    with pytest.raises(Unavailable, match="FSYNC"):
        await site.records.commit(Put(Kind.IMAGE, "1" * 32, {}, references=["new.img"]))


async def test_an_upload_keeps_its_file_and_its_mark_until_a_later_commit_is_synced(site):
    sweeper = DeadUploadSweeper(DISKS, site.store, site.records, lambda: asyncio.sleep(0, result=()))
    upload_traces.create_mark(site.store, "new.img", sweeper.owner)
    traces = {"new.img", upload_traces.mark_name("new.img", sweeper.owner)}
    with failing_sync(site):
        await fail_commit(site)
        assert not await sweeper.sweep()
    assert traces <= set(os.listdir(site.store))
    assert await sweeper.sweep()
    assert traces.isdisjoint(os.listdir(site.store))


async def test_a_removal_spares_the_files_of_a_failed_commit_until_a_later_one(site):
    site.write("old.img")
    with failing_sync(site):
        await fail_commit(site)
        assert [file.filename for file in (await site.files.remove(force=True)).removed] == ["old.img"]
    assert [file.filename for file in (await site.files.remove(force=True)).removed] == ["new.img"]


async def test_an_idle_head_overwrites_the_failed_commit_once(site):
    revision = site.records.revision
    with failing_sync(site):
        await fail_commit(site)
        await site.records.reopen_if_needed()
    for _ in range(2):
        await site.records.reopen_if_needed()
        assert site.records.revision == revision + 1


@pytest.mark.parametrize(("outcome", "versions"), [("COMMIT", [1]), ("ROLLBACK", [])])
def test_a_failed_migration_keeps_its_backup_if_it_has_happened(tmp_path, monkeypatch, outcome, versions):
    class Failing(sqlite3.Connection):
        def execute(self, sql, *parameters):
            if sql == "COMMIT" and any(tmp_path.glob("backups/*.db")):
                super().execute(outcome)
                raise sqlite3.OperationalError("disk I/O error")
            return super().execute(sql, *parameters)

    create_first_version(tmp_path / "records.db")
    monkeypatch.setattr(sqlite3, "connect", partial(sqlite3.connect, factory=Failing))
    with pytest.raises(Unavailable, match="cannot migrate"):
        prepare_database(tmp_path / "records.db", tmp_path / "backups")
    assert [value(backup, "PRAGMA user_version") for backup in tmp_path.glob("backups/*.db")] == versions
