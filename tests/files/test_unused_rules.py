"""The rules for unused files and for the expiry of trash."""

import pytest
from msgspec.structs import replace

from agent.files.file_entries import FileStat, Obstacle, TrashedFile, format_timestamp
from agent.files.paths import escape_non_utf8
from agent.files.trash.expiry import ClockReading, select_expired, select_for_early_removal
from agent.files.unused_rules import (
    LeftOut,
    effective_min_age,
    hard_link_reason,
    is_temporary,
    keep_reason,
    safety_refusal,
    unused_reason,
)

SECOND = 10**9
NOW = 1_900_000_000 * SECOND
HOUR = 3600.0
CLOCK = ClockReading(NOW, HOUR, is_synchronized=True)
OLD = FileStat("a", 1, 2, 3, NOW - 7200 * SECOND, NOW - 7200 * SECOND, 1, is_regular=True)


def test_an_old_file_with_one_link_is_not_kept() -> None:
    assert keep_reason(OLD, NOW, HOUR) is None


@pytest.mark.parametrize(
    ("which", "words"), [("mtime", "is only 3599 s old"), ("ctime", "copied or given other permissions 3599 s ago")]
)
def test_the_age_counts_from_the_younger_time(which: str, words: str) -> None:
    facts = replace(OLD, **{which: NOW - 3599 * SECOND})
    assert words in (keep_reason(facts, NOW, HOUR) or "")
    assert keep_reason(replace(OLD, **{which: NOW - 3600 * SECOND}), NOW, HOUR) is None


def test_an_mtime_in_the_future_does_not_keep_a_file() -> None:
    assert keep_reason(replace(OLD, mtime=NOW + 1), NOW, HOUR) is None
    assert "clock was set back" in (keep_reason(replace(OLD, ctime=NOW + 1), NOW, 0.0) or "")


def test_mounts_and_missing_rights_keep_a_file() -> None:
    assert "another file system" in (keep_reason(replace(OLD, on_other_filesystem=True), NOW, HOUR) or "")
    assert keep_reason(replace(OLD, obstacle=Obstacle("chmod g+w")), NOW, HOUR) == "chmod g+w"


def test_a_hard_linked_file_is_unused_if_all_names_are() -> None:
    facts = replace(OLD, link_count=3)
    assert hard_link_reason(facts, 3) is None
    assert "one more name" in (hard_link_reason(facts, 2) or "")
    assert "2 more names" in (hard_link_reason(facts, 1) or "")


@pytest.mark.parametrize(
    ("filename", "reason"),
    [
        ("a", "unreferenced"),
        ("a.part", "leftover"),
        ("d/a.part", "leftover"),
        ("a.old.00", "leftover"),
        ("a.old.1", "leftover"),
        ("a.part.iso", "unreferenced"),
        ("a.old", "unreferenced"),
        ("a.old.x", "unreferenced"),
        ("a.old.1.gz", "unreferenced"),
        ("a.part\n", "unreferenced"),
    ],
)
def test_the_reason_of_a_leftover_is_leftover(filename: str, reason: str) -> None:
    assert unused_reason(filename) == reason


@pytest.mark.parametrize(
    "name", [".compute.squashfs.Xa81Qz", ".~tmp~", ".rsync-partial", ".a.iso.part", ".#a0123456789abcdef"]
)
def test_hidden_files_of_unfinished_transfers_are_temporary(name: str) -> None:
    assert is_temporary(name)


@pytest.mark.parametrize(
    "name", [".trash", ".treeinfo", ".htaccess.backup", ".a.261217", ".compute.squashfs", "a.Xa81Qz"]
)
def test_other_hidden_files_are_not_temporary(name: str) -> None:
    assert not is_temporary(name)


def test_bytes_that_are_not_utf8_are_shown_escaped() -> None:
    assert [escape_non_utf8("a"), escape_non_utf8("é\n"), escape_non_utf8("caf\udce9")] == ["a", "é\n", r"caf\xe9"]


def test_without_reliable_leases_the_minimum_age_is_a_day() -> None:
    assert effective_min_age(60.0, has_reliable_leases=True) == 60.0
    assert effective_min_age(60.0, has_reliable_leases=False) == 86400.0
    assert effective_min_age(2 * 86400.0, has_reliable_leases=False) == 2 * 86400.0


@pytest.mark.parametrize(
    ("going", "scanned", "referenced", "refuses"),
    [(0, 0, 0, False), (0, 5, 0, False), (1, 5, 0, True), (2, 4, 9, False), (3, 5, 9, True), (1, 1, 9, True)],
)
def test_a_removal_of_too_much_is_refused(
    going: int,
    scanned: int,
    referenced: int,
    refuses: bool,  # noqa: FBT001
) -> None:
    assert (safety_refusal(going, scanned, referenced, LeftOut()) is not None) is refuses


def _trashed(age: float, name: str = "a") -> TrashedFile:
    return TrashedFile(name, "1", 1, NOW - int(age * SECOND), 1)


def test_trash_expires_after_the_ttl_but_not_within_an_hour() -> None:
    assert select_expired([_trashed(101 * HOUR), _trashed(99 * HOUR)], CLOCK, 100 * HOUR) == [_trashed(101 * HOUR)]
    assert select_expired([_trashed(3599)], CLOCK, 0.0) == []


def test_the_oldest_trash_is_deleted_early_first() -> None:
    trash = [_trashed(2 * HOUR, "young"), _trashed(3599, "fresh"), _trashed(3 * HOUR, "old")]
    assert [file.filename for file in select_for_early_removal(trash, CLOCK)] == ["old", "young"]


def test_a_time_after_the_year_9999_is_shown_as_its_end() -> None:
    assert format_timestamp(0) == "1970-01-01T00:00:00.000Z"
    assert format_timestamp(2**63).startswith("2262")
    assert format_timestamp(10**30) == "9999-12-31T00:00:00.000Z"
    assert format_timestamp(-(10**30)) == "0001-01-01T00:00:00.000Z"
