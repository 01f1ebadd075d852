"""The journal names each file that goes to the trash, comes back or is deleted, and says who or what did it."""

import asyncio
import os
import threading
from collections.abc import AsyncIterator, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any, override

import pytest

from agent.base.errors import Unavailable
from agent.base.threads import Threads
from agent.files import file_log
from agent.files.disk.local_store import LocalFileStore
from agent.files.file_entries import TrashedFile
from agent.files.file_log import Change, FileEventCause, caused_by
from agent.log import journald
from agent.log.setup import CALLER
from tests.support.fakes.file_service import FailLater, FilesSetup
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS

pytestmark = pytest.mark.release

TRASHED = "Files moved to the trash"
RESTORED = "Files moved out of the trash"
DELETED = "Files deleted permanently"
HOUR = 3600


class LaterStore(LocalFileStore):
    """A store whose files have been there for `ahead` seconds more."""

    ahead = 2 * 86400

    @override
    async def filesystem_time(self) -> int:
        return await super().filesystem_time() + self.ahead * 10**9


@pytest.fixture
async def setup(tmp_path: Path) -> AsyncIterator[FilesSetup]:
    for name in ("a.iso", "b.iso", "used"):
        (tmp_path / name).write_bytes(b"\0\1")
    with closing(LaterStore(DISKS, tmp_path)) as store:
        setup = FilesSetup(store)
        setup.references.filenames.add("used")
        yield setup


def changes(lines: Sequence[Any]) -> list[tuple[str, str, str]]:
    named = [line for line in lines if line["event"] in (TRASHED, RESTORED, DELETED)]
    return [(line["event"], line["cause"], name) for line in named for name in sorted(line["filename"])]


async def test_requests_name_their_files_and_their_caller(setup: FilesSetup) -> None:
    CALLER.set({"local_user": "alice"})
    with log_lines() as lines:
        await setup.service.remove(force=True)
        await setup.service.trash.restore(["a.iso"])
        await setup.service.trash.empty()
    assert changes(lines) == [
        (TRASHED, "removal", "a.iso"),
        (TRASHED, "removal", "b.iso"),
        (RESTORED, "restore", "a.iso"),
        (DELETED, "empty-trash", "b.iso"),
    ]
    assert {line["local_user"] for line in lines if "cause" in line} == {"alice"}


@pytest.mark.parametrize(("cause", "keys"), [("expiry", {"trash_ttl": HOUR}), ("watermark", {"trash_watermark": -1})])
async def test_the_agent_names_what_it_does_by_itself(setup: FilesSetup, cause: str, keys: dict[str, int]) -> None:
    setup.set(**{"trash_ttl": 1000 * HOUR, **keys})
    await setup.service.remove(force=True)
    await setup.service.trash.maintain()
    setup.store.ahead += 2 * HOUR
    setup.clock.move(2 * HOUR)
    setup.references.filenames.add("a.iso")
    with log_lines() as lines:
        await setup.service.trash.maintain()
    assert changes(lines) == [(RESTORED, "reference", "a.iso"), (DELETED, cause, "b.iso")]


async def test_a_removal_that_fails_names_both_moves(setup: FilesSetup) -> None:
    references = FailLater({"used"})
    references.last = 2
    failing = FilesSetup(setup.store, references)
    with log_lines() as lines, pytest.raises(Unavailable):
        await failing.service.remove({"a.iso"}, force=True)
    assert changes(lines) == [(TRASHED, "removal", "a.iso"), (RESTORED, "removal-undone", "a.iso")]


async def test_work_that_outlives_its_cancelled_request_is_named(setup: FilesSetup) -> None:
    await setup.service.remove(force=True)
    first, second = await setup.store.list_trash()
    reached = threading.Event()
    cancelled = threading.Event()

    class Paused(list[TrashedFile]):
        @override
        def __iter__(self) -> Any:
            reached.set()
            cancelled.wait(30)
            yield second

    async def purge() -> None:
        with caused_by(FileEventCause.EMPTY_TRASH):
            await setup.store.purge([first])  # After this line, the next one is not due for a while.
            await setup.store.purge(Paused())

    with log_lines() as lines:
        task = asyncio.create_task(purge())
        await Threads("test").run(reached.wait, 30)
        task.cancel()
        await asyncio.wait([task])
        cancelled.set()
        assert await setup.store.list_trash() == []
    assert changes(lines) == [(DELETED, "empty-trash", file.filename) for file in (first, second)]


def log_deletions(names: Sequence[str]) -> list[journald.Fields]:
    with log_lines() as lines, caused_by(FileEventCause.WATERMARK):
        for name in names:
            file_log.record(Change.DELETED, name)
            file_log.flush_if_due()
    return [journald.build_fields(line.pop("event"), "info", line, "test") for line in lines]


@pytest.mark.parametrize(
    "names",
    [
        pytest.param([f"build-{number}.img" for number in range(20_000)], id="many"),
        pytest.param([f"{number:04}" + "x" * 4092 for number in range(100)], id="long"),
        pytest.param([f"{number:04}" + "\1" * 4092 for number in range(100)], id="unprintable"),
    ],
)
def test_no_name_is_lost_or_cut(names: list[str]) -> None:
    lines = log_deletions(names)
    assert [value for fields in lines for field, value in fields if field == "FILENAME"] == [
        name.replace("\1", r"\x01") for name in names
    ]
    assert len(lines) < len(names) / 4
    for fields in lines:
        assert len(journald.encode_datagram(fields)) < 200_000
        message = dict(fields)["MESSAGE"]
        assert all(value in message for field, value in fields if field == "FILENAME")


def test_odd_names_are_readable_and_cannot_pass_for_others() -> None:
    _, fields = log_deletions(["first", os.fsdecode(b"caf\xe9"), "two\nlines", "a,b"])
    assert [value for field, value in fields if field == "FILENAME"] == ["caf\\xe9", "two\\nlines", "a,b"]
    assert r': caf\xe9, two\nlines, "a,b" (watermark)' in dict(fields)["MESSAGE"]


async def test_files_are_named_before_they_are_deleted(setup: FilesSetup) -> None:
    await setup.service.remove(force=True)
    with log_lines() as lines:
        await setup.service.trash.empty()
    named = [(line["event"], line["cause"], sorted(line["filename"])) for line in lines if "filename" in line]
    assert named == [(event, "empty-trash", ["a.iso", "b.iso"]) for event in ("Deleting files", DELETED)]
