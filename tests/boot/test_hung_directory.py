"""The disk of the boot directory hangs."""

import shlex
import signal
import sys

import pytest

from agent.base.disks.disks import DiskHangs
from agent.boot.findings import check_outcome
from agent.boot.keeper import DirectoryHangs, RoundResult
from agent.config import Config, load
from agent.config.sections import BootConfig
from agent.config.system_files import SERVICE_DROP_IN, render, store_group_id
from agent.ctl.host.silent_disks import check_disks
from tests.support.agents.daemon import WITHOUT_SERVICES, configure, started
from tests.support.machine.disk_faults import unanswered
from tests.support.waiting import eventually

pytestmark = pytest.mark.release


def test_it_is_a_failure_with_the_advice_for_a_disk_unless_it_is_the_store_that_hangs(tmp_path):
    (own,), (other,) = (
        check_outcome(RoundResult(0, error=kind("hangs")), tmp_path) for kind in (DirectoryHangs, DiskHangs)
    )
    assert (own.level, own.cause, other.cause) == ("failed", "disk-hangs", "boot-not-updated")


@pytest.mark.root
def test_the_doctor_of_the_command_names_it_instead_of_reading_it(tmp_path):
    with unanswered(tmp_path):
        findings = check_disks(Config(boot=BootConfig(directory=tmp_path)))
    assert [str(one.detail) for one in findings] == [f"the boot directory {tmp_path} does not answer"]


def install_drop_in(config, directory):
    """Write the service's drop-in into a directory. Return a Python that sees it in its usual place."""
    units = SERVICE_DROP_IN.parents[1]
    drop_in = directory / SERVICE_DROP_IN.relative_to(units)
    drop_in.parent.mkdir(parents=True)
    drop_in.write_text(render(config, store_group_id(config.files.root))[SERVICE_DROP_IN])
    inner = ["sh", "-ec", f'mount --no-mtab --bind "$0" {units}; exec "$@"', str(directory), sys.executable]
    python = directory / "python"
    python.write_text(f'#!/bin/sh\nexec unshare --mount {shlex.join(inner)} "$@"\n')
    python.chmod(0o755)
    return python


@pytest.mark.root
async def test_the_agent_compares_its_drop_in_without_following_the_link_to_it(tmp_path):
    """The comparison runs in a thread of the store, which must not wait for another disk."""
    disk = tmp_path / "disk"
    (disk / "boot").mkdir(parents=True)
    (tmp_path / "link").symlink_to(disk / "boot")
    config = configure(tmp_path / "head", f"[boot]\ndirectory = {tmp_path}/link\n")
    python = install_drop_in(load(config, {}), tmp_path / "units")

    with unanswered(disk), started(config, python=python, program=WITHOUT_SERVICES) as daemon:
        assert daemon.heard() == {"READY": "1"}
        daemon.signal(signal.SIGHUP)
        assert "RELOADING" in daemon.heard()
        assert daemon.heard() == {"READY": "1"}

        async def compare():
            findings = (await daemon.data("GET", "/head/doctor"))["findings"]
            return next(finding for finding in findings if finding["check"] == "static files")

        # The socket's drop-in is not installed, so a comparison that ends names it.
        compared = await eventually(compare, lambda finding: "socket.d/" in finding["detail"])

    assert SERVICE_DROP_IN.parent.name not in compared["detail"]
    assert str(SERVICE_DROP_IN) not in daemon.log
