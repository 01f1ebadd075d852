"""The agent makes a backup each day by itself: the first one a minute after its start."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.support.heads import Head
from tests.support.heads.head import UNIT, wait_for

pytestmark = pytest.mark.release


BACKUPS = "/var/lib/clusterware-head-agent/backups"


def test_a_backup_is_made_unasked_and_a_missed_one_after_the_start(fresh: Callable[[], Head]) -> None:
    head = fresh()
    head.start_agent()
    directory = head.path(BACKUPS)
    (first,) = wait_for(lambda: list(directory.glob("2*.db")), "the first backup", 120)
    assert f"{BACKUPS}/{first.name}" in head.run("cw-headctl", "status", check=False).stdout

    old = first.rename(first.with_name("20200101T000000.000000Z.db"))  # The machine was off for years.
    head.systemctl("restart", UNIT)
    wait_for(lambda: len(list(directory.glob("2*.db"))) == 2, "the backup of today", 120)
    assert old.exists()
