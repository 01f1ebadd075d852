"""The agent makes a backup each day by itself: the first one a minute after its start."""

from pathlib import Path

import pytest

from tests.support.agents.daemon import configure, started
from tests.support.ctl.running import ctl
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release

FAST_CLOCK = {"LD_PRELOAD": "/usr/$LIB/faketime/libfaketimeMT.so.1", "FAKETIME": "+0 x20"}


def test_a_backup_is_made_unasked_and_a_missed_one_after_the_start(tmp_path: Path) -> None:
    config, directory = configure(tmp_path), tmp_path / "state/backups"
    with started(config, **FAST_CLOCK) as daemon:
        wait_for(lambda: list(directory.glob("2*.db")), "a backup", 120)
        assert daemon.stop()[0] == 0
    (first,) = directory.glob("2*.db")
    with started(config) as daemon:
        assert daemon.heard() == {"READY": "1"}
        assert str(first) in ctl(daemon.unix, "status").stdout

    old = first.rename(first.with_name("20200101T000000.000000Z.db"))  # The machine was off for years.
    with started(config, **FAST_CLOCK):
        wait_for(lambda: len(list(directory.glob("2*.db"))) == 2, "a backup", 120)
    assert old.exists()
