"""Backups are written, listed, removed and restored."""

import bz2
import gzip
import lzma
import os
import stat
from collections.abc import Callable
from pathlib import Path
from typing import override

import pytest

from agent.base.errors import Conflict, InvalidValue, NotFound, Unavailable
from agent.database.backups import BackupManager
from agent.database.findings import _examine_backups
from agent.files.references.roots.released_names import list_releases
from agent.records.record import Kind
from agent.records.record_store import Delete, Put
from agent.records.wire import Backup
from tests.database.database_services import DAY, DatabaseServices, uid
from tests.support.fakes.memory_store import MemoryStore
from tests.support.machine.disks import DISKS


@pytest.fixture
def services(tmp_path: Path) -> DatabaseServices:
    """An empty database. The directory of backups does not exist yet."""
    return DatabaseServices(tmp_path / "state" / "backups")


async def test_there_is_no_backup_at_first(services: DatabaseServices) -> None:
    assert await services.backups.list_backups() == []


async def test_backup_name_is_its_time_and_only_the_agent_reads_it(services: DatabaseServices) -> None:
    made = await services.backups.create()
    assert (made.name, made.made) == ("20300501T120000.000000Z.db", "2030-05-01T12:00:00.000Z")
    file = services.directory / made.name
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert stat.S_IMODE(services.directory.stat().st_mode) == 0o700
    assert await services.backups.list_backups() == [made]
    assert made.bytes == file.stat().st_size


async def test_the_newest_backups_are_kept_and_listed_first(services: DatabaseServices) -> None:
    services.keep(backups=3)
    names = []
    for _ in range(5):
        names.append((await services.backups.write(keep=False)).name)
        services.clock.move(0.5)
    assert [backup.name for backup in await services.backups.list_backups()] == names[:1:-1]


async def test_a_backup_made_by_hand_stays_for_thirty_days(services: DatabaseServices) -> None:
    wanted = await services.backups.create()
    assert wanted.kept_until == "2030-05-31T12:00:00.000Z"
    for _ in range(10):
        services.clock.move(1)
        await services.backups.create()
    for _ in range(29):
        services.clock.move(DAY)
        await services.backups.create_daily()
    assert wanted in await services.backups.list_backups()
    assert [action for action in (await services.cleaner.plan()).actions if action.kind == "backup"] == []
    services.clock.move(DAY)
    await services.backups.create_daily()
    left = await services.backups.list_backups()
    assert wanted.name not in [backup.name for backup in left]
    assert [backup for backup in left if backup.kept_until] == []


async def test_a_backup_that_cannot_be_read_back_is_not_published(services: DatabaseServices) -> None:
    class Rotten(MemoryStore):
        @override
        async def backup(self, target: Path) -> None:
            target.write_bytes(b"rotten")

    with pytest.raises(Unavailable, match="damaged"):
        await services.make_backups(Rotten()).create()
    assert list(services.directory.iterdir()) == []


async def test_the_plan_of_a_restore_names_each_change_and_makes_none(services: DatabaseServices) -> None:
    store = services.store
    await store.commit(*(Put(Kind.IMAGE, uid(n), {"name": f"i{n}"}, f"i{n}") for n in (1, 2, 3)))
    made = await services.backups.create()
    await services.head(1)
    await store.commit(
        Delete(Kind.IMAGE, uid(1)),
        Put(Kind.IMAGE, uid(2), {"name": "i2", "frozen": True}, "i2"),
        Put(Kind.REPO, uid(4), {"name": "r"}, "r"),
    )
    revision = store.revision
    for content in (None, Path(made.path).read_bytes()):
        plan = await services.backups.plan_restore(made.name, content)
        steps = [(step.action, step.name, step.fields) for step in plan.steps]
        assert steps == [("add", "i1", []), ("change", "i2", ["frozen"]), ("remove", "r", [])]
        assert (plan.same, plan.unreadable, store.revision, services.restored) == (1, None, revision, 0)
    store.problem = "it is damaged"
    plan = await services.backups.plan_restore(made.name)
    assert ([step.action for step in plan.steps], plan.unreadable) == (
        ["add"] * 3,
        "cannot use the database: it is damaged",
    )


async def test_the_daily_backup_is_written_once_a_day(services: DatabaseServices) -> None:
    for seconds, count in ((0, 1), (3600, 1), (12 * 3600, 2), (40 * DAY, 3)):
        services.clock.move(seconds)
        await services.backups.create_daily()
        assert len(await services.backups.list_backups()) == count


async def test_a_damaged_database_gets_no_daily_backup(services: DatabaseServices) -> None:
    made = await services.backups.create()
    services.clock.move(DAY)
    services.store.problem = "it is damaged"
    await services.backups.create_daily()
    assert await services.backups.list_backups() == [made]


async def test_backups_with_a_future_date_are_listed_last(services: DatabaseServices) -> None:
    wrong = await services.backups.create()
    services.clock.set_back(40 * DAY)
    await services.backups.create_daily()
    made, last = await services.backups.list_backups()
    assert (last, made.made) == (wrong, "2030-03-22T12:00:00.000Z")


async def test_two_backups_at_the_same_time_have_different_names(services: DatabaseServices) -> None:
    first, second = await services.backups.create(), await services.backups.create()
    assert first.name < second.name
    assert len(await services.backups.list_backups()) == 2


async def test_a_new_backup_is_kept_after_the_clock_was_set_back(services: DatabaseServices) -> None:
    services.keep(backups=1)
    await services.backups.create()
    services.clock.set_back(3600)
    made = await services.backups.create()
    assert made in await services.backups.list_backups()


async def test_a_backup_succeeds_if_an_old_one_cannot_be_removed(services: DatabaseServices) -> None:
    class Stuck(BackupManager):
        @override
        async def remove_file(self, backup: Backup, reason: str) -> None:
            raise Unavailable("cannot remove a backup: Operation not permitted")

    async def nobody_remembers() -> None:
        pass

    services.keep(backups=1)
    old = await services.backups.write(keep=False)
    services.clock.move(1)
    made = await Stuck(
        DISKS, services.store, services.directory, services.live, services.clock, nobody_remembers
    ).create()
    assert await services.backups.list_backups() == [made, old]


async def test_a_failed_backup_leaves_no_file(services: DatabaseServices) -> None:
    class Full(MemoryStore):
        @override
        async def backup(self, target: Path) -> None:
            target.write_bytes(b"half of")
            raise Unavailable("cannot write the backup: no space left on device")

    with pytest.raises(Unavailable) as refused:
        await services.make_backups(Full()).create()
    assert refused.value.reason == "cannot write the backup: no space left on device; the database was not changed"
    assert list(services.directory.iterdir()) == []


async def test_the_next_backup_removes_the_file_of_an_interrupted_one(services: DatabaseServices) -> None:
    await services.backups.create()
    left = [services.directory / name for name in (".unfinished", ".unfinished-journal")]
    for path in left:
        path.write_bytes(b"half of")
    assert len(await services.backups.list_backups()) == 1
    await services.backups.create()
    assert not any(path.exists() for path in left)


async def test_only_backups_are_listed(services: DatabaseServices) -> None:
    made = await services.backups.create()
    (services.directory / "notes.txt").write_text("mine")
    (services.directory / "99999999T999999.999999Z.db").write_text("no such day")
    (services.directory / "20300101T000000.000000Z.db").mkdir()
    (services.directory / "20300102T000000.000000Z.db").symlink_to("/etc/passwd")
    assert await services.backups.list_backups() == [made]


async def test_a_restore_replaces_the_objects_and_runs_the_callback(services: DatabaseServices) -> None:
    await services.store.commit(Put(Kind.IMAGE, uid(1), {}, "rocky"))
    made = await services.backups.create()
    await services.store.commit(Put(Kind.IMAGE, uid(2), {}, "other"))
    restored = await services.backups.restore(made.name)
    assert [record.uid for record in await services.store.list_records(Kind.IMAGE)] == [uid(1)]
    assert (restored.name, services.restored) == (made.name, 1)
    assert "/" not in restored.replaced


@pytest.mark.parametrize("is_uploaded", [False, True])
async def test_each_restore_first_makes_a_backup(services: DatabaseServices, *, is_uploaded: bool) -> None:
    wrong = await services.backups.create()
    content = Path(wrong.path).read_bytes() if is_uploaded else None
    await services.store.commit(Put(Kind.IMAGE, uid(1), {}, "newest"))
    undo = (await services.backups.restore(wrong.name, content)).backup
    await services.backups.restore(wrong.name, content)
    assert undo is not None
    assert undo.kept_until == "2030-05-31T12:00:00.000Z"
    await services.backups.restore(undo.name)
    assert [record.name for record in await services.store.list_records(Kind.IMAGE)] == ["newest"]


async def test_the_backup_before_a_restore_replaces_no_other(services: DatabaseServices) -> None:
    """One of them is being restored, and the next attempt may need another."""
    services.keep(backups=2)
    old = [await services.backups.write(keep=False) for _ in range(2)]
    restored = await services.backups.restore(old[0].name)
    assert set(await services.backups.list_backups()) == {*old, restored.backup}


async def test_a_restore_without_a_quorum_leaves_no_backup_of_stale_records(services: DatabaseServices) -> None:
    class Minority(MemoryStore):
        has_quorum = False

        @override
        async def restore(self, *_: object) -> Path:
            raise Unavailable("no quorum")

    made = await services.backups.create()
    with pytest.raises(Unavailable, match="no quorum"):
        await services.make_backups(Minority()).restore(made.name)
    assert await services.backups.list_backups() == [made]


async def test_a_restore_goes_on_if_its_backup_fails(services: DatabaseServices) -> None:
    class Full(MemoryStore):
        @override
        async def backup(self, target: Path) -> None:
            raise Unavailable("no space left on device")

    made = await services.backups.create()
    restored = await services.make_backups(Full()).restore(made.name)
    assert (restored.backup, restored.backup_failure, services.restored) == (None, "no space left on device", 1)


async def test_names_of_the_replaced_database_still_count_as_references(services: DatabaseServices) -> None:
    made = await services.backups.create()
    await services.store.commit(Put(Kind.IMAGE, uid(1), {}, references=["new.img", "nodes"]))
    restored = await services.backups.restore(made.name)
    assert (restored.names, restored.total, restored.everything) == (["new.img"], 1, False)
    assert restored.until == "2030-05-08T12:00:00.000Z"
    assert await services.store.list_references() == set()
    (release,) = await list_releases(services.store)
    assert (release.why, release.name, release.names) == ("restore", made.name, ("new.img", "nodes"))
    assert (await services.backups.restore(made.name)).names == []


async def test_all_files_count_after_a_damaged_database_was_replaced(services: DatabaseServices) -> None:
    made = await services.backups.create()
    services.store.problem = "it is damaged"
    assert (await services.backups.restore(made.name)).everything
    assert [release.everything for release in await list_releases(services.store)] == [True]


async def test_a_restore_keeps_the_heads_and_tokens(
    services: DatabaseServices,
) -> None:
    await services.head(1)
    await services.head(2)
    made = await services.backups.create()
    await services.store.commit(Delete(Kind.HEAD, uid(2)))
    await services.token(2, days_ago=-1)
    await services.head(3)
    await services.backups.restore(made.name)
    assert [record.uid for record in await services.store.list_records(Kind.HEAD)] == [uid(1), uid(3)]
    assert await services.tokens() == [uid(2)]


async def test_restore_works_on_a_damaged_database(services: DatabaseServices) -> None:
    made = await services.backups.create()
    services.store.problem = "it is damaged"
    with pytest.raises(Unavailable):
        await services.backups.create()
    assert await services.backups.list_backups() == [made]
    restored = await services.backups.restore(made.name)
    assert await services.store.check_integrity() == []
    assert (restored.backup, restored.backup_failure) == (None, None)


async def test_the_last_valid_backup_is_removed_only_by_force(services: DatabaseServices) -> None:
    first, second, rotten = [await services.backups.create() for _ in range(3)]
    (services.directory / rotten.name).write_bytes(b"rotten")
    assert await services.backups.remove(first.name) == first
    with pytest.raises(Conflict, match="only valid backup") as refused:
        await services.backups.remove(second.name)
    assert refused.value.code == "last-backup"
    await services.backups.remove(rotten.name)
    await services.backups.remove(second.name, force=True)
    assert await services.backups.list_backups() == []
    with pytest.raises(NotFound):
        await services.backups.remove(second.name)


@pytest.mark.parametrize(
    "name",
    ["", ".", "..", "/etc/passwd", "../agent.db", "x/../20300501T120000.000000Z.db", "20300501T120000.000000Z.db\0",
     "20300501T120000.000000Z.db\n", "./20300501T120000.000000Z.db", "\uff120300501T120000.000000Z.db", ".unfinished"],
)  # fmt: skip
async def test_restore_accepts_only_names_of_backups(services: DatabaseServices, name: str) -> None:
    await services.backups.create()
    (services.directory / ".unfinished").write_bytes(b"x")
    with pytest.raises(NotFound):
        await services.backups.restore(name)
    assert services.restored == 0


async def test_an_invalid_backup_is_refused(services: DatabaseServices) -> None:
    await services.store.commit(Put(Kind.IMAGE, uid(1), {}, "rocky"))
    made = await services.backups.create()
    (services.directory / made.name).write_bytes(b"rotten")
    with pytest.raises(InvalidValue):
        await services.backups.restore(made.name)
    assert (len(await services.store.list_records(Kind.IMAGE)), services.restored) == (1, 0)
    assert len(await services.backups.list_backups()) == 1
    await services.backups.create()


async def test_errors_do_not_contain_the_path_of_the_directory(services: DatabaseServices) -> None:
    services.directory.parent.mkdir()
    services.directory.write_text("a file")
    for work in (services.backups.list_backups(), services.backups.create()):
        with pytest.raises(Unavailable) as refused:
            await work
        assert str(services.directory.parent) not in refused.value.reason
        assert os.strerror(20) in refused.value.reason or os.strerror(17) in refused.value.reason


async def test_backups_work_again_after_a_failed_restore(services: DatabaseServices) -> None:
    for _ in range(2):
        with pytest.raises(NotFound):
            await services.backups.restore("none")
    async with services.backups.exclusive("clean the database"):
        with pytest.raises(Conflict):
            await services.backups.create()
    await services.backups.create()


@pytest.mark.parametrize(
    ("pack", "advice"),
    [
        (gzip.compress, "compressed with gzip. Unpack it: gzip -dc copy > copy.unpacked"),
        (bz2.compress, "bzip2 -dc copy"),
        (lzma.compress, "xz -dc copy"),
        (lambda content: b"\x28\xb5\x2f\xfd" + content, "zstd -dc copy"),
        (lambda content: b"PK\x03\x04" + content, "unzip copy"),
        (lambda content: bytes(257) + b"ustar" + content, "tar --no-overwrite-dir -xvf copy"),
    ],
)
async def test_a_packed_backup_is_refused_with_the_command_that_unpacks_it(
    services: DatabaseServices, pack: Callable[[bytes], bytes], advice: str
) -> None:
    content = Path((await services.backups.create()).path).read_bytes()
    with pytest.raises(InvalidValue, match=advice):
        await services.backups.restore("copy", pack(content))


async def test_a_link_through_which_the_agent_cannot_write_is_named(services: DatabaseServices, tmp_path: Path) -> None:
    services.directory.parent.mkdir()
    services.directory.symlink_to(tmp_path / "nas")  # The sandbox hides some targets, and makes others read-only.
    backups = services.backups
    for attempt in (backups.create, lambda: backups.restore("copy", b"x"), lambda: backups.restore("listed")):
        with pytest.raises(Unavailable, match=r"backups is a symbolic link to .*/nas.*mount --bind"):
            await attempt()
    (finding,) = (await _examine_backups(backups, services.clock)).findings
    assert finding.cause == "backups-linked"

    (tmp_path / "nas").mkdir()
    await backups.restore((await backups.create()).name)
