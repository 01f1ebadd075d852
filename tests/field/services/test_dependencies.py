"""An action on a service reaches the units that depend on it, and its result names them."""

from collections.abc import Callable, Iterator

import pytest

from tests.support.booted.unit_files import SLEEP, UnitFiles
from tests.support.heads import Head, Heads
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release

_WATCH = ("--settle", "3")
"""Longer than the default, for a busy machine."""
_FAILS_IF_BAD = "Type=forking\nExecStart=/bin/sh -c 'sleep 0.3; test ! -e /run/bad || exit 1; sleep infinity &'\n"
_UMBRELLA = "Type=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\nExecReload=/bin/true"


@pytest.fixture(scope="module")
def head(heads: Heads) -> Iterator[Head]:
    """A head whose agent restarts nothing."""
    one = heads.boot("dependencies")
    one.start_agent("[services]\nheal = no\n")
    yield one
    heads.shut_down(one)


@pytest.fixture
def spoil(units: UnitFiles) -> Iterator[Callable[[], object]]:
    """A function after which the services that test for /run/bad fail."""
    yield lambda: units.head.write("/run/bad", "")
    units.head.run("rm", "-f", "/run/bad")


def test_a_start_names_the_conflicting_service_that_it_stops(units: UnitFiles) -> None:
    """systemd/systemd#33781: neither systemctl nor the journal tells about `Conflicts=`."""
    units.run("clusterware-dhcpd")
    units.add("clusterware-dnsmasq", unit="Conflicts=clusterware-dhcpd.service")

    entry = units.result("start", "clusterware-dnsmasq")

    assert entry["result"] == "done"
    assert "stopped clusterware-dhcpd" in entry["detail"]


def test_a_stop_names_the_dependent_service_that_it_stops(units: UnitFiles) -> None:
    """systemd/systemd#7136: a stop reaches the services that require this one, a start does not."""
    units.run("clusterware-db")
    units.run("clusterware-api", unit="Requires=clusterware-db.service\nAfter=clusterware-db.service")

    entry = units.result("stop", "clusterware-db")

    assert "stopped clusterware-api" in entry["detail"]


def test_a_failed_start_names_the_requirement_that_failed(units: UnitFiles) -> None:
    """The reason is in the other service's journal, so the answer names it."""
    units.add("clusterware-db", "Type=oneshot\nExecStart=/bin/false", load=False)
    units.add("clusterware-api", unit="Requires=clusterware-db.service\nAfter=clusterware-db.service")

    entry = units.result("start", "clusterware-api")

    assert entry["result"] == "failed"
    assert "clusterware-db" in entry["detail"]


def test_a_wanted_service_that_fails_is_named(units: UnitFiles) -> None:
    units.add("clusterware-t", "Type=oneshot\nExecStart=/bin/false")
    units.add("clusterware-u", unit="Wants=clusterware-t.service\nAfter=clusterware-t.service")

    result = units.result("start", "clusterware-u")

    assert (result["result"], result["detail"]) == ("done", "clusterware-t, which it does not require, has failed")


def test_a_restart_names_the_other_services_that_it_restarts(units: UnitFiles) -> None:
    """systemd/systemd#5470: PartOf= passes a restart on to those that run. The result names them."""
    units.run("clusterware-j")
    units.add("clusterware-k", unit="PartOf=clusterware-j.service")
    units.run("clusterware-l", unit="PartOf=clusterware-j.service\nAfter=clusterware-k.service")

    assert units.result("restart", "clusterware-j")["detail"] == "this restarts clusterware-l too, which depends on it"
    assert units.state("clusterware-k") == "inactive"


def test_a_start_fails_if_the_daemon_behind_an_empty_unit_fails(units: UnitFiles, spoil: Callable[[], object]) -> None:
    """systemd/systemd#4909. The daemon is two steps away, starts last, and is no service of the head."""
    units.add("daemon-m", _FAILS_IF_BAD, "PartOf=middle-m.service\nAfter=clusterware-m.service")
    units.add("middle-m", _UMBRELLA, "PartOf=clusterware-m.service\nWants=daemon-m.service")
    units.run("clusterware-m", _UMBRELLA, "Wants=middle-m.service")
    units.wait("daemon-m", "active")
    assert units.result("restart", "clusterware-m")["result"] == "done"
    spoil()

    restarted = units.result("restart", "clusterware-m")
    assert units.result("stop", "clusterware-m")["result"] == "done"
    started = units.result("start", "clusterware-m")

    for result in (restarted, started):
        assert (result["result"], "daemon-m has failed" in result["detail"]) == ("failed", True), result


def test_a_restart_names_a_part_that_ends_soon(units: UnitFiles, spoil: Callable[[], object]) -> None:
    units.run("clusterware-n", _UMBRELLA)
    program = "ExecStart=/bin/sh -c 'test -e /run/bad || exec sleep infinity; sleep 0.5; exit 1'"
    units.run("clusterware-o", program, "PartOf=clusterware-n.service")
    units.wait_seen_up("clusterware-o")
    command = units.head.path(f"/proc/{units.pid('clusterware-o')}/comm")
    wait_for(lambda: command.read_text() == "sleep\n", "its first run to have passed the test")
    spoil()

    done = units.head.run("cw-headctl", "services", "restart", "clusterware-n", *_WATCH, check=False)

    assert (done.returncode in (1, 3), "clusterware-o" in done.stdout.splitlines()[-1]) == (True, True), done.stdout


def test_a_reload_fails_if_a_propagated_reload_fails(units: UnitFiles) -> None:
    units.run("clusterware-p", _UMBRELLA)
    reload = "ExecReload=/bin/sh -c 'sleep 0.3; exit 1'"
    units.run("clusterware-q", SLEEP + reload, "ReloadPropagatedFrom=clusterware-p.service")

    result = units.result("reload", "clusterware-p")

    assert (result["result"], "clusterware-q could not reload" in result["detail"]) == ("failed", True)


def test_a_stop_waits_for_the_parts(units: UnitFiles) -> None:
    units.run("clusterware-r", _UMBRELLA)
    units.run("clusterware-s", SLEEP + "ExecStop=/bin/sleep 1", "PartOf=clusterware-r.service")

    assert (units.result("stop", "clusterware-r")["result"], units.state("clusterware-s")) == ("done", "inactive")
