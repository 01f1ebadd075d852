"""Findings about the file store: the platform's token, disks, and the trash."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from agent.base.disks.usage import DiskUsage
from agent.doctor.finding import Level
from agent.files.findings import DAY, check_disk, check_platform_token, check_scan, check_trash
from agent.files.trash.expiry import ClockReading, Downtime

NOW = datetime(2030, 5, 1, tzinfo=UTC)
CLOCK = ClockReading(0, DAY, is_synchronized=True)


@pytest.mark.parametrize(
    ("used", "inodes", "watermark", "level", "words"),
    [
        (90, 10, 90, Level.OK, "90 % used"),
        (91, 10, 90, Level.WARNING, "nearly full"),
        (86, 10, 85, Level.WARNING, "nearly full"),
        (98, 10, 85, Level.FAILED, "is full"),
        (10, 91, 90, Level.WARNING, "few inodes left"),
        (10, 98, 90, Level.FAILED, "no inodes left"),
        (100, 100, 90, Level.FAILED, "is full"),
    ],
)
def test_a_disk_needs_free_blocks_and_inodes(
    used: float, inodes: float, watermark: float, level: Level, words: str
) -> None:
    finding = check_disk("file store", DiskUsage(2**40, 2**30, used, inodes), "free space", watermark)
    assert finding.level is level
    assert words in finding.detail


@pytest.mark.parametrize(
    ("files", "oldest", "level"), [(0, 0, Level.OK), (2, 7 * DAY, Level.OK), (2, 9 * DAY, Level.WARNING)]
)
def test_trash_that_does_not_expire_is_a_warning(files: int, oldest: float, level: Level) -> None:
    assert check_trash(files, 4096, oldest, 7 * DAY, CLOCK).level is level


@pytest.mark.parametrize(
    ("days", "level", "detail"),
    [
        (None, Level.OK, "it has no expiry date"),
        (8, Level.OK, "it expires in 8 days"),
        (6, Level.WARNING, "it expires in 6 days; without"),
        (-2, Level.FAILED, "it expired 2 days ago; without"),
    ],
)
def test_the_platforms_token_is_a_finding_before_it_expires(days: int | None, level: Level, detail: str) -> None:
    finding = check_platform_token("/etc/token", None if days is None else NOW + timedelta(days=days), NOW)
    assert finding.level is level
    assert finding.detail.startswith(detail)
    assert level is Level.OK or "> /etc/token" in str(finding.todo)


def test_path_of_the_token_is_quoted_in_the_command():
    assert check_platform_token("/etc/my token", NOW - timedelta(days=1), NOW).todo.endswith("> '/etc/my token'`")


def test_failed_scans_with_one_code_are_about_different_things() -> None:
    failures = ("the token expired 2 days ago", "the token expired 3 days ago", "the store is not readable")
    first, later, other = (check_scan(failure, "unavailable", ())[0].items for failure in failures)
    assert first == later != other


def test_only_a_downtime_excuses_a_trash_that_is_some_days_overdue():
    def find_cause(days_overdue, days_off):
        downtime = Downtime(-(1 + days_off) * 86400 * 10**9, -86400 * 10**9)
        return check_trash(1, 1, (7 + days_overdue) * 86400, 7 * 86400, replace(CLOCK, downtimes=[downtime])).cause

    assert not find_cause(days_overdue=3, days_off=3)
    assert find_cause(days_overdue=3, days_off=1) == "trash-overdue"
    assert find_cause(days_overdue=31, days_off=0) == "trash-overdue"
