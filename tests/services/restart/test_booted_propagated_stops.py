"""A service that a real systemd stops because of another unit is reported with that unit."""

from collections.abc import Iterator

import pytest

from tests.support.booted.unit_files import SLEEP, UnitFiles, unit_files
from tests.support.heads import Head
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release

EVENT = "Service stopped by another unit"
REQUIRES = "Requires=other.service\nAfter=other.service"
BINDS = "BindsTo=other.service\nAfter=other.service"
UPGRADE = "systemctl stop other; systemctl daemon-reload; systemctl start other"


@pytest.fixture
def units(head: Head) -> Iterator[UnitFiles]:
    with unit_files(head) as files:
        yield files


def wait_named(units: UnitFiles, name: str) -> None:
    wait_for(lambda: f"{EVENT}: {name}, because other" in units.head.journal(), "the line", 15)
    assert "operator" not in units.wait_finding(name, "systemd stopped it because other")["detail"]


@pytest.mark.parametrize(
    ("case", "relation", "service", "script"),
    [
        ("requires", REQUIRES, "", UPGRADE),
        ("unordered", "Requires=other.service", "ExecStop=/bin/sleep 2", UPGRADE),
        ("unclean", REQUIRES, "ExecStop=/bin/false", UPGRADE),
        ("part", "PartOf=other.service\nWants=other.service", "", UPGRADE),
        ("bound", BINDS, "", UPGRADE),
        ("exited", BINDS, "", "systemctl kill other; sleep 0.1; systemctl start other"),
        ("killed", BINDS, "", "systemctl kill --signal=KILL other"),
        ("conflicts", "Conflicts=other.service", "", "systemctl start other; systemctl stop other"),
    ],
)
def test_the_other_unit_is_named_and_the_service_stays_down(units, case, relation, service, script):
    units.add("other", load=False)
    name = units.run(f"clusterware-{case}", SLEEP + service, relation)
    units.wait_seen_up(name)
    units.head.run("sh", "-ec", script)
    wait_named(units, name)
    assert units.state(name) != "active"
    assert f"{name}, an operator" not in units.head.journal()


def test_a_conflicting_one_shot_is_named_also_by_the_next_agent(units: UnitFiles) -> None:
    units.add("other", "Type=oneshot\nExecStart=/bin/true", "Conflicts=clusterware-displaced.service", load=False)
    name = units.run("clusterware-displaced", f"{SLEEP}ExecStop=/bin/sleep 1")
    units.wait_seen_up(name)
    units.head.systemctl("start", "other")
    wait_named(units, name)
    units.restart_agent()
    wait_named(units, name)


def test_a_unit_that_was_stopped_just_after_the_service_is_not_blamed(units: UnitFiles) -> None:
    units.add("other", load=False)
    by_hand = units.run("clusterware-by-hand", SLEEP, BINDS)
    dependent = units.run("clusterware-dependent", f"{SLEEP}ExecStop=/bin/sleep 1", REQUIRES)
    units.wait_seen_up(dependent)
    units.head.systemctl("stop", by_hand, "other")
    wait_named(units, dependent)
    assert f"{EVENT}: {by_hand}" not in units.head.journal()
