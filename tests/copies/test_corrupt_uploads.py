"""Only certain damage makes an upload corrupt, which withdraws its boot sets."""

import errno
import json
import os
from pathlib import Path

import pytest

from agent.base.errors import Unavailable
from agent.copies.local.copy_state import RETRY_INTERVAL, Copy, FileStamp, needs_reading
from agent.copies.wire import CopyState
from agent.files.upload_names import upload_name
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.copies.one_head import OneHead, checksum

CONTENT = b"an image"
NAME = upload_name("compute", "content", "0" * 8, checksum(CONTENT))
RECORDED = {"sha256": str(checksum(CONTENT)), "sha1": str(checksum(CONTENT, "sha1")), "none": None}


async def with_upload(directory: Path, recorded: str = "sha256", size: int = len(CONTENT)) -> OneHead:
    head = OneHead(directory)
    (head.root / NAME).write_bytes(CONTENT)
    reference = {"filename": NAME, "size": size, "chksum": RECORDED[recorded]}
    await head.store.commit(Put(Kind.IMAGE, "1" * 32, {"name": "compute", "content": reference}, "compute"))
    return head


async def look(head: OneHead) -> Copy:
    return (await head.own.inspect())[NAME]


async def fail_read(head: OneHead, code: int = errno.EIO) -> Copy:
    error = Unavailable(f"cannot read {NAME}")
    error.__cause__ = OSError(code, os.strerror(code))
    return await head.checker.remember_failure((await look(head)).file, FileStamp.of((head.root / NAME).stat()), error)


@pytest.mark.parametrize("recorded", RECORDED)
async def test_a_wrong_size_in_a_record_is_no_corruption(tmp_path: Path, recorded: str) -> None:
    head = await with_upload(tmp_path, recorded, size=100)
    assert not (await look(head)).is_corrupt_upload
    await head.scrubber.verify_new()
    assert not (await look(head)).is_corrupt_upload


@pytest.mark.parametrize("recorded", RECORDED)
async def test_an_upload_that_is_cut_short_is_corrupt_whatever_the_record_has(tmp_path: Path, recorded: str) -> None:
    head = await with_upload(tmp_path, recorded)
    await head.scrubber.verify_new()
    os.truncate(head.root / NAME, 3)
    await head.scrubber.verify_new()
    assert (await look(head)).is_corrupt_upload
    assert (await head.own.read(NAME, "recorded")).is_corrupt_upload


async def test_an_empty_upload_is_corrupt_without_a_read(tmp_path: Path) -> None:
    head = await with_upload(tmp_path)
    os.truncate(head.root / NAME, 0)
    assert (await look(head)).is_corrupt_upload


@pytest.mark.parametrize("restarts", [False, True])
async def test_a_read_error_counts_only_if_the_retry_has_it_too(tmp_path: Path, *, restarts: bool) -> None:
    head = await with_upload(tmp_path)
    for seconds in (0, 1, RETRY_INTERVAL - 2):  # As by `files verify`, which must not postpone the retry either.
        head.clock.move(seconds)
        assert not (await fail_read(head)).is_corrupt_upload
        if restarts:
            head.start()
    head.clock.move(1)
    assert not (await look(head)).is_corrupt_upload
    assert needs_reading(await look(head), head.clock.now().timestamp())

    await fail_read(head)
    if restarts:
        head.start()
    assert (await look(head)).is_corrupt_upload
    assert not needs_reading(await look(head), head.clock.now().timestamp())
    assert (await fail_read(head)).is_corrupt_upload


@pytest.mark.parametrize("recorded", RECORDED)
async def test_a_successful_retry_ends_a_read_error(tmp_path: Path, recorded: str) -> None:
    head = await with_upload(tmp_path, recorded)
    await fail_read(head)
    head.clock.move(RETRY_INTERVAL)
    await head.scrubber.verify_new()
    assert (await look(head)).is_whole
    assert not (await fail_read(head)).is_corrupt_upload


@pytest.mark.parametrize(
    ("first", "seconds", "second"),
    [
        (errno.EACCES, RETRY_INTERVAL, errno.EIO),
        (errno.EIO, RETRY_INTERVAL, errno.EACCES),
        (errno.EIO, -RETRY_INTERVAL, errno.EIO),
    ],
)
async def test_a_permission_or_a_clock_that_goes_back_confirms_no_read_error(
    tmp_path: Path, first: int, seconds: float, second: int
) -> None:
    head = await with_upload(tmp_path)
    await fail_read(head, first)
    head.clock.move(seconds)
    copy = await fail_read(head, second)
    assert not copy.is_corrupt_upload
    assert not needs_reading(copy, head.clock.now().timestamp())


async def test_a_read_error_does_not_clear_a_corrupt_upload(tmp_path: Path) -> None:
    head = await with_upload(tmp_path)
    (head.root / NAME).write_bytes(bytes(len(CONTENT)))
    await head.scrubber.verify_new()
    assert (await fail_read(head)).is_corrupt_upload


async def test_a_read_error_that_an_earlier_release_has_stored_is_the_first(tmp_path: Path) -> None:
    head = await with_upload(tmp_path)
    reading = {
        "stamp": FileStamp.of((head.root / NAME).stat()),
        "checksum": None,
        "at": head.clock.now().timestamp() - RETRY_INTERVAL,
        "failure": {"reason": "Input/output error", "steps": [], "is_damage": True},
    }
    (tmp_path / "checksums.json").write_text(json.dumps({NAME: reading}))
    assert (await look(head)).state is CopyState.DAMAGED
    assert not (await look(head)).is_corrupt_upload
    assert (await fail_read(head)).is_corrupt_upload
