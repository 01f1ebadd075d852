"""A file is on the disk before it gets its name, and the name before the old file goes. Only os.fsync is watched."""

import errno
import os
from datetime import UTC, datetime
from pathlib import Path

import pytest

from agent.base.errors import Unavailable
from agent.records.sqlite import archive
from agent.records.sqlite.database_file import copy_database, finish_restore, replaced_path

Syncs = list[tuple[str, set[str]]]


@pytest.fixture
def syncs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Syncs:
    """For each sync in the test's directory, the path in it, and the names that it had at that moment."""
    found: Syncs = []
    fsync = os.fsync

    def watch(descriptor: int) -> None:
        path = Path(f"/proc/self/fd/{descriptor}").resolve()
        if path.is_relative_to(tmp_path):
            found.append((str(path.relative_to(tmp_path)), set(os.listdir(tmp_path))))
        fsync(descriptor)

    monkeypatch.setattr(os, "fsync", watch)
    return found


def test_a_backup_is_synced_before_its_rename_and_its_directory_after(tmp_path: Path, syncs: Syncs) -> None:
    archive.write(tmp_path / "backup", [], 1)
    assert syncs == [("backup.part", {"backup.part"}), (".", {"backup"})]


def test_a_backup_that_cannot_be_synced_does_not_replace_the_former(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(_descriptor: int) -> None:
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    archive.write(tmp_path / "backup", [], 1)
    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(Unavailable):
        archive.write(tmp_path / "backup", [], 2)
    assert archive.read(tmp_path / "backup").revision == 1
    assert os.listdir(tmp_path) == ["backup"]


def test_a_copy_is_synced(tmp_path: Path, syncs: Syncs) -> None:
    archive.write(tmp_path / "agent.db", [], 1)
    syncs.clear()
    copy_database(tmp_path / "agent.db", tmp_path / "copy")
    assert [path for path, _ in syncs] == ["copy"]


def test_a_restore_syncs_each_step_before_the_next(tmp_path: Path, syncs: Syncs) -> None:
    database = tmp_path / "agent.db"
    earlier = replaced_path(database, datetime(2020, 1, 1, tzinfo=UTC)).name
    for name in ("agent.db", "agent.db-wal", "agent.db.restored", earlier):
        (tmp_path / name).touch()
    replaced = finish_restore(database).name
    old = {earlier, replaced, f"{replaced}-wal"}
    assert syncs == [(".", {*old, "agent.db.restored"}), (".", {*old, "agent.db"})]
