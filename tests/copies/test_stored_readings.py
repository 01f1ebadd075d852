"""`checksums.json` is not lost when it cannot be read, and a burst of failures does not write it for each file."""

import errno
import json
import os
from collections.abc import AsyncIterator, Mapping
from pathlib import Path
from typing import Any, override

import pytest

from agent.base.errors import Unavailable
from agent.copies.local.checker import CopyChecker
from agent.copies.local.copy_state import FileStamp
from agent.copies.local.named_files import NamedFile
from agent.copies.local.stored_readings import READINGS_FILE
from agent.copies.wire import CopyState
from tests.copies.one_head import OneHead, checksum
from tests.files.unused.ownership_site import (
    REMOVE,
    UNUSED,
    clean_up,
    list_unmanaged,
    register,
    retire_upload,
    scrub,
)
from tests.support.agents.image_site import DAY, ImageSite, image_site
from tests.support.fakes.clock import StillClock
from tests.support.fakes.memory_state import MemoryState
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS


def block(directory: Path) -> None:
    """Make the file unreadable also for root, by a link to itself. A write would replace that link."""
    (directory / READINGS_FILE).rename(directory / "saved")
    (directory / READINGS_FILE).symlink_to(READINGS_FILE)


def unblock(directory: Path) -> None:
    assert (directory / READINGS_FILE).is_symlink()
    (directory / "saved").rename(directory / READINGS_FILE)


async def list_causes(head: ImageSite) -> list[str]:
    (check,) = (check for check in head.agent.copies.checks if check.name == "checksums")
    return [finding.cause for finding in (await check.run()).findings]


@pytest.fixture
async def blocked(tmp_path: Path) -> AsyncIterator[ImageSite]:
    """A head that cannot read the file, which protects `golden.img`: its object went with a restore."""
    async with image_site(tmp_path) as head:
        for number in range(4):
            await head.add_image(f"live{number}")
        backup = await head.data("POST", "/database/backups")
        head.write("golden.img")
        await register(head, "golden", "golden.img", with_checksum=False)
        await head.data("POST", "/database/restore", {"name": backup["name"]})
        await scrub(head)
        for _ in range(2):  # Until then, the restore itself keeps the file.
            head.clock.move(8 * DAY)
            await head.unused()
        await head.stop()
        block(head.state)
        await head.restart()
        await scrub(head)
        yield head


async def test_cleanups_are_refused_until_the_file_can_be_read(blocked: ImageSite) -> None:
    head = blocked
    retired = await retire_upload(head)
    assert await list_causes(head) == ["checksums-unreadable"]
    for query in ("", "?force=1", "?dry_run=1"):
        answer = await head.answer("DELETE", UNUSED + query, status=503)
        assert READINGS_FILE in answer["reason"]
    assert READINGS_FILE in str(await head.answer("GET", "/database/clean"))
    listing = await head.answer("GET", UNUSED)
    assert listing["data"] == []
    assert [blocker["filename"] for blocker in listing["meta"]["blockers"]] == [str(head.state / READINGS_FILE)]

    unblock(head.state)
    assert await list_causes(head) == []
    await scrub(head)
    await head.restart()
    assert await clean_up(head) == {retired}
    assert await list_unmanaged(head) == {"golden.img"}


@pytest.mark.release
async def test_removals_by_name_and_the_trash_go_on(blocked: ImageSite) -> None:
    head = blocked
    assert (await head.ctl("files", "rm", "--yes", "--force")).returncode == 1
    assert "blockers" not in (await head.answer("POST", f"{REMOVE}?dry_run=1", {"filenames": ["golden.img"]}))["meta"]
    for words in (("rm", "--yes", "golden.img"), ("restore", "golden.img"), ("rm", "--yes", "golden.img")):
        assert (await head.ctl("files", *words)).returncode == 0
    await head.files.maintain_trash()
    assert (await head.ctl("files", "empty-trash", "--yes")).returncode == 0
    assert await head.files.trash.list_files() == []
    await head.answer("DELETE", UNUSED, status=503)


async def test_the_stored_and_the_later_readings_are_merged(tmp_path: Path) -> None:
    head = OneHead(tmp_path)
    for name in ("read again", "only named"):
        (head.root / name).write_bytes(b"good")
        await head.checker.remember(await head.record(name, b"good"), (head.root / name).stat(), checksum(b"good"))
        await head.scrubber.verify_new()
    stored = await head.checker.list_readings()
    block(tmp_path)
    head.start()
    await head.checker.follow_records(await head.own.inspect(), await head.known.read_history())
    await head.own.read("read again")
    await head.checker.save()
    assert await head.state("only named") is CopyState.UNREAD
    wakeups: list[None] = []
    head.own.on_change(lambda: wakeups.append(None))

    unblock(tmp_path)
    await head.checker.save()
    assert wakeups
    head.start()
    assert await head.state("only named") is CopyState.INTACT
    for name, reading in (await head.checker.list_readings()).items():
        assert reading.ownership.is_written
        assert reading.ownership == stored[name].ownership


@pytest.mark.parametrize("content", [None, "", '{"f": {"sta', '{"f": 1}'])
async def test_a_missing_or_damaged_file_is_replaced_and_damage_is_logged_once(
    tmp_path: Path, content: str | None
) -> None:
    head = OneHead(tmp_path)
    if content is not None:
        (tmp_path / READINGS_FILE).write_text(content)
    with log_lines() as lines:
        for _ in range(2):
            head.start()
            await head.scrubber.verify_new()
            assert await head.known.list_files() == {}
    assert [line["file"] for line in lines if line["log_level"] == "warning"] == [READINGS_FILE] * (content is not None)


class CountingState(MemoryState):
    written = 0

    @override
    async def write(self, content: Mapping[str, Any]) -> None:
        self.written += len(content)
        await super().write(content)


@pytest.mark.parametrize("code", [errno.EACCES, errno.EIO])
async def test_a_burst_of_failures_costs_in_step_with_the_files(tmp_path: Path, code: int) -> None:
    state = CountingState()
    clock = StillClock()
    checker = CopyChecker(DISKS, tmp_path, state, clock)
    error = Unavailable("cannot read it")
    error.__cause__ = OSError(code, os.strerror(code))
    files = [NamedFile(filename=str(number)) for number in range(500)]
    for file in files:
        await checker.remember(file, tmp_path.stat(), checksum(b""))
    for file in files:
        await checker.remember_failure(file, FileStamp.of(tmp_path.stat()), error)
    assert state.written == len(files)

    clock.move(60)
    await checker.remember_failure(files[0], FileStamp.of(tmp_path.stat()), error)
    assert state.written == 2 * len(files)


async def test_the_file_has_the_form_that_the_last_release_reads(tmp_path):
    head = OneHead(tmp_path)
    (head.root / "f").write_bytes(b"good")
    await head.checker.remember(await head.record("f", b"good"), (head.root / "f").stat(), checksum(b"good"))
    await head.checker.save()
    stored = json.loads((tmp_path / READINGS_FILE).read_text())["f"]
    assert {"recorded", "named_in", "lost_by", "is_written", "is_only_in_urls"} < stored.keys()
    assert (stored["is_written"], "ownership" in stored) == (True, False)
