"""The state of a copy follows from the evidence."""

from pathlib import Path

import pytest

from agent.base.checksums import Checksum
from agent.copies.local.copy_state import (
    RETRY_INTERVAL,
    CopyReading,
    FileStamp,
    FoundFile,
    ReadFailure,
    judge_copy,
    needs_reading,
)
from agent.copies.local.named_files import filenames_by_priority, list_named_files
from agent.files.upload_names import upload_name
from agent.records.record import Kind, Record

GOOD, BAD, THIRD = (Checksum("sha256", digit * 64) for digit in "abc")
WEAK, OTHER_WEAK = (Checksum("sha1", digit * 40) for digit in "ab")
NOW = FileStamp(1, 10, 5, 5)
BEFORE_CHMOD, BEFORE_WRITE = NOW._replace(ctime=4), NOW._replace(mtime=4, ctime=4)
BAD_BLOCK, DENIED = ReadFailure("Input/output error", is_damage=True), ReadFailure("Permission denied")


def named(*recorded: Checksum | int | None, name: str = "f"):
    """A file for which each object records a checksum, a size or nothing."""
    references = [{"chksum": str(one)} if isinstance(one, Checksum) else {"size": one} for one in recorded]
    records = [
        Record(Kind.IMAGE, str(n), 1, {"content": {"filename": name, **one}}) for n, one in enumerate(references)
    ]
    return list_named_files(records, Path("/store"))[name]


@pytest.mark.parametrize(
    ("recorded", "last", "state", "cause", "must_read"),
    [
        ([GOOD], None, "unread", None, True),
        ([GOOD], CopyReading(NOW, GOOD), "intact", None, False),
        ([GOOD], CopyReading(BEFORE_CHMOD, GOOD), "unread", None, True),
        ([GOOD], CopyReading(BEFORE_WRITE, GOOD), "unread", None, True),
        ([GOOD], CopyReading(NOW, WEAK), "unread", None, True),
        ([GOOD], CopyReading(NOW, BAD), "damaged", None, False),
        ([GOOD], CopyReading(BEFORE_CHMOD, BAD), "damaged", None, True),
        ([GOOD], CopyReading(BEFORE_WRITE, BAD), "unread", None, True),
        ([GOOD], CopyReading(NOW, None, failure=BAD_BLOCK), "damaged", None, False),
        ([GOOD], CopyReading(BEFORE_CHMOD, None, failure=BAD_BLOCK), "damaged", None, True),
        ([GOOD], CopyReading(NOW, None, failure=DENIED), "unknown", "store", False),
        ([GOOD], CopyReading(BEFORE_CHMOD, None, failure=DENIED), "unread", None, True),
        ([GOOD, 11], None, "damaged", None, True),
        ([GOOD, 11], CopyReading(NOW, GOOD), "intact", None, False),
        ([None], None, "unchecked", None, False),
        ([10, 11], None, "damaged", "no-checksum", False),
        ([None], CopyReading(NOW, None, failure=BAD_BLOCK), "damaged", "no-checksum", False),
        ([GOOD, None], CopyReading(NOW, BAD), "damaged", None, False),
        ([GOOD, BAD], None, "unread", None, True),
        ([GOOD, BAD], CopyReading(NOW, BAD), "unknown", "ambiguous", False),
        ([GOOD, BAD], CopyReading(NOW, THIRD), "damaged", "ambiguous", False),
        ([WEAK, BAD], CopyReading(NOW, OTHER_WEAK), "damaged", None, True),
        ([WEAK, BAD], CopyReading(NOW, BAD, (OTHER_WEAK,)), "unknown", "ambiguous", False),
        ([WEAK, GOOD], CopyReading(NOW, GOOD, (WEAK,)), "intact", None, False),
    ],
)
def test_the_state(recorded, last, state, cause, must_read):
    copy = judge_copy(named(*recorded), FoundFile("f", NOW), last)
    assert (copy.state, copy.cause, needs_reading(copy, 0)) == (state, cause, must_read)


def test_the_name_of_an_upload_decides_between_records():
    file = named(GOOD, BAD, name=upload_name("a", "kernel", "0" * 8, GOOD))
    states = [judge_copy(file, FoundFile("f", NOW), CopyReading(NOW, found)).state for found in (GOOD, BAD)]
    assert (states, file.checksum, file.is_disputed) == (["intact", "damaged"], GOOD, True)


def test_a_failed_reading_is_repeated_later():
    copy = judge_copy(named(GOOD), FoundFile("f", NOW), CopyReading(NOW, None, at=1.0, failure=BAD_BLOCK))
    assert needs_reading(copy, 1.0 + RETRY_INTERVAL)


def test_what_nodes_boot_comes_first():
    records = [
        Record(Kind.IMAGE, "1" * 32, 1, {"content": {"filename": "spare", "size": 1}}),
        Record(Kind.IMAGE, "2" * 32, 1, {"content": {"filename": "booted", "size": 2}}),
        Record(Kind.BOOTCONFIG, "3" * 32, 1, {"image": "2" * 32, "kernel": {"filename": "kernel", "size": 3}}),
    ]
    assert filenames_by_priority(list_named_files(records, Path("/store")).values()) == ["kernel", "booted", "spare"]
