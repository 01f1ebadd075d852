"""The disk of the boot directory hangs."""

import pytest

from agent.base.disks import DiskHangs
from agent.boot.findings import check_outcome
from agent.boot.keeper import DirectoryHangs, RoundResult
from agent.config import Config
from agent.config.sections import BootConfig
from agent.ctl.host.silent_disks import check_disks
from tests.support.machine.disk_faults import unanswered


def test_it_is_a_failure_with_the_advice_for_a_disk_unless_it_is_the_store_that_hangs(tmp_path):
    (own,), (other,) = (
        check_outcome(RoundResult(0, error=kind("hangs")), tmp_path) for kind in (DirectoryHangs, DiskHangs)
    )
    assert (own.level, own.cause, other.cause) == ("failed", "disk-hangs", "boot-not-updated")


@pytest.mark.release
@pytest.mark.root
def test_the_doctor_of_the_command_names_it_instead_of_reading_it(tmp_path):
    with unanswered(tmp_path):
        findings = check_disks(Config(boot=BootConfig(directory=tmp_path)))
    assert [str(one.detail) for one in findings] == [f"the boot directory {tmp_path} does not answer"]
