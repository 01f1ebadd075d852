"""The restart policy: the agent restarts some services, and leaves others alone."""

import threading
from collections.abc import Iterator

import pytest

from tests.support.booted.unit_files import SLEEP, UnitFiles
from tests.support.heads import Head, Heads
from tests.support.heads.head import UNIT, wait_for

pytestmark = pytest.mark.release

CONFIG = "[services]\nheal_backoff = 1s\n"
ONCE = "test -e /run/{0} || {{ touch /run/{0}; exit 1; }}; systemd-notify --ready; exec sleep infinity"
"""Fails at its first start after a boot."""


@pytest.fixture(scope="module")
def head(heads: Heads) -> Iterator[Head]:
    """A head whose agent restarts failed services after one second."""
    one = heads.boot("restarts")
    one.start_agent(CONFIG)
    yield one
    heads.shut_down(one)


@pytest.mark.parametrize("where", ["failed", "replacement"])
def test_the_agent_does_not_stop_the_replacement_of_a_failed_service(units: UnitFiles, where: str) -> None:
    """The agent never stops a service by starting another, whichever of the two declares the conflict."""
    dnsmasq = "Conflicts=clusterware-dnsmasq.service"
    units.run("clusterware-dhcpd", unit=dnsmasq if where == "failed" else "")
    units.add("clusterware-dnsmasq", unit="" if where == "failed" else "Conflicts=clusterware-dhcpd.service")

    with units.crashed("clusterware-dhcpd"):
        units.head.systemctl("start", "clusterware-dnsmasq")

    units.wait_finding("clusterware-dhcpd", "clusterware-dnsmasq")
    assert "clusterware-dnsmasq" in units.head.run("cw-headctl", "status", check=False).stdout
    assert units.state("clusterware-dnsmasq") == "active"
    assert units.state("clusterware-dhcpd") != "active"


def test_the_agent_does_not_stop_a_service_that_conflicts_with_a_requirement(units: UnitFiles) -> None:
    """The same for what a start pulls in: a requirement of the failed service conflicts with an active one."""
    units.add("clusterware-old", unit="Conflicts=clusterware-new.service", load=False)
    units.add("clusterware-new", load=False)
    units.run("clusterware-web", unit="Wants=clusterware-old.service")

    with units.crashed("clusterware-web"):
        units.head.systemctl("start", "clusterware-new")

    units.wait_finding("clusterware-web", "clusterware-new")
    assert units.state("clusterware-new") == "active"


def test_an_upgrade_does_not_start_what_an_operator_stopped(units: UnitFiles) -> None:
    """A crashed service that was stopped stays failed for systemd: only the agent can remember the stop."""
    units.run("clusterware-x")
    with units.crashed("clusterware-x"):
        units.head.systemctl("stop", "clusterware-x")
        wait_for(
            lambda: units.head.api("GET", "/head/service/clusterware-x").data["decision"] == "an operator stopped it",
            "the agent to see the stop",
        )

    units.restart_agent()

    units.wait_finding("clusterware-x", "an operator stopped")
    assert units.state("clusterware-x") == "failed"


def test_a_failed_service_is_restarted_after_a_try_restart(units: UnitFiles) -> None:
    """`try-restart` does nothing to a failed service, and is no stop."""
    units.run("clusterware-x")
    units.head.run("sh", "-c", "systemctl kill -s KILL clusterware-x; sleep 0.2; systemctl try-restart clusterware-x")

    units.wait("clusterware-x", "active")


@pytest.mark.parametrize("restart", ["", "Restart=on-failure\nRestartSec=100ms\n"])
def test_a_service_starts_when_its_requirement_recovers_at_boot(heads: Heads, units: UnitFiles, restart: str) -> None:
    """systemd forgets the services that require the database, also if it restarts the database itself."""
    service = f"Type=notify\nNotifyAccess=all\nExecStart=/bin/sh -c '{ONCE.format('db')}'\n{restart}"
    units.add("clusterware-db", service, load=False)
    units.add("clusterware-api", unit="Requires=clusterware-db.service\nAfter=clusterware-db.service", load=False)
    units.head.systemctl("enable", "clusterware-db", "clusterware-api")

    heads.power_off(units.head)
    heads.power_on(units.head)

    units.wait("clusterware-db", "active")
    units.wait("clusterware-api", "active")


@pytest.mark.parametrize("restart", ["", "Restart=on-failure\nRestartSec=100ms\n"])
def test_a_bound_service_returns_with_the_one_that_it_is_bound_to(units: UnitFiles, restart: str) -> None:
    """`BindsTo=` stops it when the other fails, and nothing starts it again."""
    units.run("clusterware-db", SLEEP + restart)
    units.run("clusterware-bound", unit="BindsTo=clusterware-db.service\nAfter=clusterware-db.service")
    units.wait_seen_up("clusterware-bound")
    pids = {name: units.pid(name) for name in ("clusterware-db", "clusterware-bound")}

    units.head.systemctl("kill", "--signal=KILL", "clusterware-db")

    for name, pid in pids.items():
        units.wait_restarted(name, pid)


def test_a_service_that_reached_its_time_limit_while_the_agent_was_away_is_restarted(units: UnitFiles) -> None:
    """RuntimeMaxSec= looks like a stop in systemd's timestamps, and nobody asked for one."""
    units.head.stop_agent()
    units.run("clusterware-x", f"RuntimeMaxSec=2\n{SLEEP}")
    units.wait("clusterware-x", "failed")

    units.head.systemctl("start", "clusterware-head-agent.socket", UNIT)

    units.wait("clusterware-x", "active")


def test_the_agent_finishes_a_stop_and_start_after_its_own_restart(units: UnitFiles) -> None:
    """The rest of the sequence is saved and finished, and the client is told so."""
    units.run("clusterware-x", "ExecStart=/bin/sleep infinity\nExecStop=/bin/sleep 12\n")
    before = units.head.show("clusterware-x", "MainPID")
    answers = []
    asking = threading.Thread(target=lambda: answers.append(units.act("stop,start", "clusterware-x")))
    asking.start()
    units.wait("clusterware-x", "deactivating")

    units.restart_agent()

    asking.join()
    assert (answers[0].status, answers[0].body["code"]) == (503, "stopping")
    assert "after its restart" in answers[0].body["reason"]
    units.wait("clusterware-x", "active")
    assert units.head.show("clusterware-x", "MainPID") != before


@pytest.mark.parametrize("how", ["BindsTo=clusterware-web.service", "StopWhenUnneeded=yes"])
def test_a_service_is_restarted_with_the_helper_that_systemd_stopped(units: UnitFiles, how: str) -> None:
    """Only what an operator stopped must not be started along with a failed service."""
    units.add("clusterware-helper", unit=how, install="", load=False)
    units.run("clusterware-web", unit="Wants=clusterware-helper.service")
    units.wait_seen_up("clusterware-helper")

    with units.crashed("clusterware-web"):
        units.wait("clusterware-helper", "inactive")

    units.wait("clusterware-web", "active")
    units.wait("clusterware-helper", "active")


def test_an_upgrade_does_not_start_a_service_that_is_only_enabled(units: UnitFiles) -> None:
    """It is enabled for the next boot, and was never started; what it requires was restarted meanwhile."""
    units.run("clusterware-db")
    units.add("clusterware-api", unit="Requires=clusterware-db.service\nAfter=clusterware-db.service")
    units.head.systemctl("restart", "clusterware-db")
    units.head.systemctl("enable", "clusterware-api")

    units.restart_agent()
    units.head.run("cw-headctl", "services", "resume", "--all")  # the agent decides about all services after this
    units.run("clusterware-x")
    units.head.systemctl("kill", "--signal=KILL", "clusterware-x")
    units.wait("clusterware-x", "active")

    assert units.state("clusterware-api") == "inactive"


def test_a_service_can_be_stopped_while_the_agent_restarts_it(units: UnitFiles) -> None:
    """A request does not wait until a start that never becomes ready has timed out."""
    ready_once = "test -e /run/ready || { touch /run/ready; systemd-notify --ready; }; exec sleep infinity"
    units.run("clusterware-x", f"Type=notify\nNotifyAccess=all\nExecStart=/bin/sh -c '{ready_once}'")
    units.head.systemctl("kill", "--signal=KILL", "clusterware-x")
    units.wait("clusterware-x", "activating")

    entry = units.result("stop", "clusterware-x")

    assert (entry["result"], entry["took"] < 30) == ("done", True)
    assert units.state("clusterware-x") in ("inactive", "failed")


@pytest.mark.parametrize(
    ("service", "why"),
    [
        ("ExecStart=/bin/sh -c 'exit 9'\nRestartPreventExitStatus=9", "RestartPreventExitStatus"),
        ("ExecStart=/bin/sh -c 'kill -ABRT $$$$'\nRestartPreventExitStatus=SIGABRT", "RestartPreventExitStatus"),
        ("ExecStart=/bin/false\nType=oneshot", "one-shot"),
    ],
)
def test_a_one_shot_or_a_prevented_exit_status_is_not_restarted(units: UnitFiles, service: str, why: str) -> None:
    """The unit forbids it, or it is a one-shot, whose work may not be safe to do twice."""
    units.add("clusterware-never", service, load=False)
    units.head.systemctl("enable", "clusterware-never")
    units.head.systemctl("start", "clusterware-never", check=False)

    units.wait_finding("clusterware-never", why)
    assert "Starting failed unit again: clusterware-never" not in units.head.journal().rpartition("Agent started")[2]


def test_restarts_wait_until_rescue_mode_ends(units: UnitFiles) -> None:
    """In rescue mode somebody repairs the system, and wants it quiet."""
    units.run("clusterware-x", unit="DefaultDependencies=no")
    units.add("rescue", "Type=idle\nExecStart=/bin/sleep infinity", "DefaultDependencies=no", install="")
    units.head.systemctl("start", "rescue.target")
    try:
        units.head.systemctl("kill", "--signal=KILL", "clusterware-x")
        units.wait_finding("clusterware-x", "rescue")
    finally:
        units.head.systemctl("stop", "rescue.target", "rescue.service")
    units.head.run("cw-headctl", "services", "resume", "--all")  # so that the agent decides now, and not in 30 s
    units.wait("clusterware-x", "active")


@pytest.mark.parametrize("agent", ["busy", "away"])
def test_a_new_service_starts_if_its_requirement_failed_before_it_was_listed(units: UnitFiles, agent: str) -> None:
    pid = units.head.show(UNIT, "MainPID")
    if agent == "away":
        units.head.stop_agent()
    else:
        units.head.run("kill", "-STOP", pid)
    units.add("clusterware-db", f"Type=notify\nNotifyAccess=all\nExecStart=/bin/sh -c '{ONCE.format(agent)}'")
    units.add("clusterware-api", unit="Requires=clusterware-db.service\nAfter=clusterware-db.service")
    units.head.systemctl("enable", "--now", "clusterware-db", "clusterware-api", check=False)

    if agent == "away":
        units.head.systemctl("start", "clusterware-head-agent.socket", UNIT)
    else:
        units.head.run("kill", "-CONT", pid)

    units.wait("clusterware-api", "active")


def test_a_restart_does_not_start_a_wanted_service_that_an_operator_stopped(units: UnitFiles) -> None:
    """systemd/systemd#39429: the restart of a failed service pulls in what it wants, whoever had stopped that."""
    units.run("clusterware-a")
    units.run("clusterware-b", unit="Wants=clusterware-a.service")
    units.wait_seen_up("clusterware-a")  # The agent records a stop only of a service that it knows.
    units.head.systemctl("stop", "clusterware-a")

    units.head.systemctl("kill", "--signal=KILL", "clusterware-b")

    units.wait_finding("clusterware-b", "clusterware-a", "an operator stopped")
    assert units.state("clusterware-a") == "inactive"
    units.head.systemctl("start", "clusterware-a")
    wait_for(lambda: units.state("clusterware-b") == "active", "the failed service to be restarted then", 60)
