"""Debian's own daemons. An action leaves the machine as systemctl would, and the list then says what is true."""

import os
from contextlib import suppress

import pytest

from tests.journey.page import Page
from tests.services.daemons.packages import COMMON, RARE, install
from tests.support.booted.unit_files import UNITS, UnitFiles
from tests.support.heads.head import wait_for

pytestmark = [pytest.mark.release, pytest.mark.fetched("daemon-packages")]

HEALING = "[services]\nheal_backoff = 1s\n"
WALK = (
    *("start", "enable", "reload", "restart"),
    *("disable", "stop", "reload", "disable", "restart"),
    *("enable", "stop", "stop", "start"),
)
"""It begins and ends with a daemon that is enabled and runs."""


def read_links(head):
    etc = head.path("/etc")
    paths = (*etc.glob("rc?.d/*"), *etc.glob("systemd/system/**/*"))
    return {(str(path.relative_to(etc)), os.readlink(path)) for path in paths if path.is_symlink()}


def walk(units, service, act):
    """Return the outcome of each action."""
    head = units.head
    outcomes = []
    for action in WALK:
        head.systemctl("reset-failed")  # systemctl would hit the start limit.
        run = head.show(service, "InvocationID")
        has_succeeded = act(action)
        wait_for(lambda: is_listed_truly(units, service), f"the list to be true after {action}", 60)
        state = units.state(service)
        is_new_run = state == "active" and head.show(service, "InvocationID") != run
        outcomes.append((action, has_succeeded, state, is_new_run, read_links(head)))
    return outcomes


def is_listed_truly(units, service):
    row = units.row(service)
    status = {"active": "up", "inactive": "down", "failed": "down"}.get(units.state(service))
    return (row["status"], row["enabled"]) == (status, units.head.systemctl("is-enabled", service, check=False))


def wait_for_state(units, service, state, level):
    def read():
        row = units.row(service) or {}
        return row.get("state"), row.get("level")

    with suppress(TimeoutError):
        return wait_for(lambda: read() == (state, level), "", 60)
    pytest.fail(f"{service} is not {state} ({level}): {units.row(service)}")


def start(head, package, patterns="*"):
    service = install(head, package)
    head.start_agent(f"{HEALING}patterns = {patterns}\n" if patterns else HEALING)
    return UnitFiles(head), service


@pytest.mark.parametrize("package", [*COMMON, *(pytest.param(name, marks=pytest.mark.rare) for name in RARE)])
def test_each_action_does_what_systemctl_does(fresh, package):
    units, service = start(fresh(), package, (COMMON | RARE)[package].service)

    def by_systemctl(action):
        has_succeeded = units.head.run("systemctl", action, service, check=False).returncode == 0
        return has_succeeded and not (action == "reload" and has_died_of_reload())

    def by_api(action):
        links = read_links(units.head)
        result = units.result(action, service)
        if action in ("enable", "disable"):
            assert result["changed"] == (read_links(units.head) != links)
        return result["result"] == "done" and not (action == "reload" and has_died_of_reload())

    def has_died_of_reload():
        """The node exporter has no handler for the signal of its reload. systemctl does not notice."""
        if package == "prometheus-node-exporter":
            units.wait(service, "inactive")
        return units.state(service) == "inactive"

    assert walk(units, service, by_api) == walk(units, service, by_systemctl)


def test_under_the_default_patterns_chrony_outlives_its_alias(fresh):
    units, service = start(fresh(), "chrony", patterns="")

    disabled = units.result("disable", "chronyd")
    units.head.run("cw-headctl", "config", "apply")
    units.restart_agent()

    assert (disabled["result"], disabled["detail"]) == ("done", None)
    assert units.row(service)["enabled"] == "disabled"
    assert units.act("enable,restart", "chronyd").status == 200
    assert units.head.systemctl("is-enabled", service) == "enabled"


@pytest.mark.parametrize(
    ("package", "alias"),
    [("openssh-server", "sshd.service"), pytest.param("chrony", "chronyd.service", marks=pytest.mark.rare)],
)
def test_systemd_keeps_track_of_a_daemon_that_gets_its_alias_back(fresh, package, alias):
    """If a unit names the alias, systemd keeps a stub, whose state may replace the daemon's (systemd/systemd#14141)."""
    units, service = start(fresh(), package)
    pid = units.pid(service)

    units.head.systemctl("disable", service)
    assert not units.head.systemctl("list-units", "--all", "--no-legend", alias)
    units.head.systemctl("enable", service)

    assert (units.state(service), units.pid(service)) == ("active", pid)


def test_a_stopped_postfix_is_an_outage_on_a_head_that_was_silent(fresh):
    units, service = start(fresh(), "postfix")
    units.head.systemctl("enable", "systemd-pstore", "e2scrub_reap")  # One-shots that have not been active.
    units.head.run("cw-headctl", "services")

    units.head.systemctl("stop", service)
    units.wait_finding(service, "an operator stopped it")
    units.restart_agent()

    wait_for_state(units, service, "stopped", "failed")
    units.head.run("sh", "-ec", units.row(service)["command"])
    wait_for_state(units, service, "ready", "ok")


def test_a_dead_dhcpd_is_down_and_the_drop_in_of_the_guide_gets_it_restarted(fresh):
    units, service = start(fresh(), "isc-dhcp-server", "isc-dhcp-server")
    head = units.head
    head.systemctl("kill", "--signal=KILL", service)
    wait_for_state(units, service, "no-process", "failed")
    units.restart_agent()

    finding = units.wait_finding(service, "how-to/services.md")
    assert units.row(service)["status"] == "down"
    assert finding["command"] in units.result("start", service)["detail"]

    head.write(f"{UNITS}/{service}.service.d/override.conf", Page("how-to/services.md").file("[Service]"))
    head.systemctl("daemon-reload")
    head.run("sh", "-ec", finding["command"])
    pid = units.pid(service)
    assert pid == head.path("/run/dhcpd.pid").read_text().strip()
    head.run("kill", "-KILL", pid)
    units.wait_restarted(service, pid)
    assert units.act("disable,stop", service).status == 200
    wait_for_state(units, service, "stopped", "ok")
