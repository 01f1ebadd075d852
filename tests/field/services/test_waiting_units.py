"""Units that wait for the network or the clock stop with their daemon, and nothing starts them again."""

from collections.abc import Iterator

import pytest

from tests.support.booted.unit_files import UNITS, UnitFiles
from tests.support.heads import Heads
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release

ONE_SHOT = "Type=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n"
BEFORE_NETWORK = "Before=network-online.target"
DOWN = "enabled and down"
"""`systemctl` can return before the agent has the last signal of the job. Until then, the finding is `start-queued`."""
WAIT_ONLINE = "systemd-networkd-wait-online"
OF_SYSTEMD = [WAIT_ONLINE, f"{WAIT_ONLINE}@eth0", "systemd-time-wait-sync"]
OUTAGES = {
    "site-dhclient": ("ExecStart=/bin/sh -c 'setsid sleep infinity &'", BEFORE_NETWORK),
    "site-wait-networking": ("ExecStop=/bin/true", BEFORE_NETWORK),
    "site-wait-cleanup": ("ExecStopPost=/bin/true", BEFORE_NETWORK),
    "site-wait-reloadable": ("ExecReload=/bin/true", BEFORE_NETWORK),
    "site-wait-group": ("", f"{BEFORE_NETWORK}\nWants=part.service"),
    "site-wait-online-client": ("", "After=network-online.target"),
}
"""Name -> further settings of [Service] and [Unit]."""


@pytest.fixture(scope="module")
def units(heads: Heads) -> Iterator[UnitFiles]:
    head = heads.boot("waiting")
    units = UnitFiles(head)
    for name in OF_SYSTEMD:
        stand_in = "[Unit]\nConditionCapability=\n[Service]\nExecStart=\nExecStart=test ! -e /run/offline\n"
        head.write(f"{UNITS}/{name}.service.d/container.conf", stand_in)
    units.add("part", unit="PartOf=site-wait-group.service", load=False)
    units.add("site-ntpsec-wait", ONE_SHOT, install="[Install]\nWantedBy=time-sync.target", load=False)
    for name, (service, unit) in OUTAGES.items():
        units.add(name, ONE_SHOT + service, unit, load=False)
    head.systemctl("enable", "--now", "systemd-networkd", "site-ntpsec-wait", *OF_SYSTEMD, *OUTAGES)
    head.start_agent("[services]\npatterns = systemd-networkd*, systemd-time-wait-sync, site-*\n")
    yield units
    heads.shut_down(head)


def test_a_stop_is_no_fault_but_a_failure_is(units: UnitFiles) -> None:
    names = [*OF_SYSTEMD, "site-ntpsec-wait"]
    for name in names:
        units.wait_seen_up(name)
    units.head.systemctl("stop", "systemd-networkd", "systemd-time-wait-sync", "site-ntpsec-wait")
    units.head.systemctl("start", "systemd-networkd")
    wait_for(lambda: {units.row(name)["state"] for name in names} == {"finished"}, "the units to be finished")
    assert not any(map(units.finding, names))

    units.restart_agent()
    assert not any(map(units.finding, names))

    units.head.write("/run/offline", "")
    units.head.systemctl("start", WAIT_ONLINE, check=False)
    outage = units.wait_finding(WAIT_ONLINE, DOWN, "exit-code")
    assert (outage["cause"], outage["level"]) == ("service-down", "failed")


def test_a_one_shot_that_does_more_than_wait_is_reported_after_a_stop(units: UnitFiles) -> None:
    for name in OUTAGES:
        units.wait_seen_up(name)
    units.head.systemctl("stop", *OUTAGES)
    for name in OUTAGES:
        assert units.wait_finding(name, DOWN)["cause"] == "service-down"
