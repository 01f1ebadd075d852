"""The result of an action says what is true afterwards."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.support.booted.unit_files import INSTALL, SLEEP, UNITS, UnitFiles
from tests.support.heads import Head, Heads
from tests.support.heads.head import UNIT, wait_for

pytestmark = pytest.mark.release

LOOP = "Restart=always\nRestartSec=100ms\n"
NO_LIMIT = "StartLimitIntervalSec=0"


@pytest.fixture(scope="module")
def head(heads: Heads) -> Iterator[Head]:
    """A head with a running agent."""
    one = heads.boot("results")
    one.start_agent()
    yield one
    heads.shut_down(one)


@pytest.mark.parametrize(
    "service", [f"ExecStart=/bin/false\n{LOOP}", f"Type=notify\nTimeoutStartSec=300ms\n{SLEEP}{LOOP}"]
)
def test_everything_was_well_while_a_service_was_restarted_for_ever(units: UnitFiles, service: str) -> None:
    """systemd never gives up on it, so it is never failed: the number of restarts tells."""
    units.add("clusterware-x", service, NO_LIMIT, load=False)
    units.head.systemctl("enable", "clusterware-x")
    units.head.systemctl("start", "--no-block", "clusterware-x")
    wait_for(lambda: int(units.head.show("clusterware-x", "NRestarts")) >= 3, "three restarts")

    units.wait_finding("clusterware-x", "restarted it", "times")
    assert all(units.finding("clusterware-x") for _ in range(30))


def test_a_new_service_was_no_service_for_a_moment(units: UnitFiles) -> None:
    """systemd knows a unit from the moment that its file is there."""
    for number in range(5):
        name = units.add(f"clusterware-new{number}")
        assert units.result("start", name)["result"] == "done"
        assert units.state(name) == "active"


def test_an_instance_that_was_stopped_could_not_be_started(units: UnitFiles) -> None:
    """systemd forgets an instance that does not run; its template is still there."""
    units.add("clusterware-worker@")
    units.names.append("clusterware-worker@3.service")
    assert units.act("start", "clusterware-worker@3").status == 200
    assert units.act("stop", "clusterware-worker@3").status == 200
    wait_for(lambda: units.row("clusterware-worker@3") is None, "systemd to forget it")

    assert units.act("start", "clusterware-worker@3").status == 200
    assert units.state("clusterware-worker@3") == "active"
    assert units.act("start", "clusterware-nowhere@3").status == 422
    assert units.act("start", "clusterware-worker@").status == 422


def test_a_one_shot_that_had_done_its_work_was_an_alert(units: UnitFiles) -> None:
    """It is enabled and inactive, and everything is as it should be."""
    units.run("clusterware-once", "Type=oneshot\nExecStart=/bin/true")
    units.wait("clusterware-once", "inactive")

    assert units.finding("clusterware-once") is None
    assert units.head.run("cw-headctl", "services", check=False).returncode == 0


def test_disable_removed_a_service_that_was_linked_from_elsewhere(units: UnitFiles) -> None:
    """`systemctl disable` removes the link too, and with it the service: refused, with a way that keeps it."""
    units.head.write("/opt/x/clusterware-linked.service", f"[Service]\n{SLEEP}\n{INSTALL}")
    units.names.append("clusterware-linked.service")
    units.head.systemctl("enable", "--now", "/opt/x/clusterware-linked.service")

    entry = units.result("disable", "clusterware-linked")

    assert entry["result"] != "done"
    assert "/opt/x/clusterware-linked.service" in entry["detail"]
    assert units.head.systemctl("is-enabled", "clusterware-linked") == "enabled"
    units.head.run("sh", "-c", entry["detail"].rpartition("Run: ")[2])
    assert units.head.systemctl("is-enabled", "clusterware-linked", check=False) == "linked"
    assert units.result("enable", "clusterware-linked")["result"] == "done"


def test_a_restart_ran_with_the_old_settings_and_said_done(units: UnitFiles) -> None:
    """A drop-in counts only after a daemon-reload."""
    units.run("clusterware-x")
    units.head.write(f"{UNITS}/clusterware-x.service.d/a.conf", "[Service]\nEnvironment=A=1\n")

    entry = units.result("restart", "clusterware-x")

    assert "changed on disk" in entry["detail"]
    assert "systemctl daemon-reload" in entry["detail"]
    units.head.run("sh", "-c", entry["detail"].rpartition("Run: ")[2])
    assert units.result("restart", "clusterware-x")["detail"] is None


@pytest.mark.parametrize(
    ("suffix", "text"), [("socket", "[Socket]\nListenStream=/run/x.sock"), ("timer", "[Timer]\nOnBootSec=99d")]
)
def test_a_service_was_stopped_and_came_back(units: UnitFiles, suffix: str, text: str) -> None:
    """Its socket or timer starts it again: `systemctl stop` names it, and so does the agent."""
    units.add("clusterware-x", load=False)
    units.add(f"clusterware-x.{suffix}", text, install="")
    units.head.systemctl("start", f"clusterware-x.{suffix}")
    units.head.systemctl("start", "clusterware-x")

    entry = units.result("stop", "clusterware-x")

    assert entry["result"] == "done"
    assert f"clusterware-x.{suffix}" in entry["detail"]


def test_a_failed_reload_ended_with_success(units: UnitFiles) -> None:
    """The service runs on with the settings that it had."""
    units.run("clusterware-x", f"{SLEEP}ExecReload=/bin/sh -c 'exit 7'")

    entry = units.result("reload", "clusterware-x")

    assert entry["result"] == "failed"
    assert "status 7" in entry["detail"]
    assert "success" not in entry["detail"]


def test_the_advice_for_a_runtime_mask_did_nothing(units: UnitFiles) -> None:
    """`systemctl unmask` leaves a runtime mask in place."""
    units.names.append("clusterware-x.service")
    units.head.write("/usr/lib/systemd/system/clusterware-x.service", f"[Service]\n{SLEEP}\n{INSTALL}")
    try:
        units.head.systemctl("daemon-reload")
        units.head.systemctl("mask", "--runtime", "clusterware-x")
        for entry in (units.result("enable", "clusterware-x"), units.result("start", "clusterware-x")):
            assert entry["result"] == "failed"
            assert "masked" in entry["detail"]
        units.head.run("sh", "-c", entry["detail"].rpartition("Run: ")[2])
        assert units.result("start", "clusterware-x")["result"] == "done"
    finally:
        units.head.path("/usr/lib/systemd/system/clusterware-x.service").unlink()


def test_a_service_enabled_until_the_next_boot_could_not_be_disabled(units: UnitFiles) -> None:
    """`systemctl disable` leaves runtime links in place: the command that removes them is told."""
    units.add("clusterware-x", load=False)
    units.head.systemctl("enable", "--runtime", "clusterware-x")

    entry = units.result("disable", "clusterware-x")

    assert entry["result"] == "failed"
    units.head.run("sh", "-c", entry["detail"].rpartition("Run: ")[2])
    assert units.head.systemctl("is-enabled", "clusterware-x", check=False) == "disabled"


@pytest.mark.parametrize(
    "line", ["WantedBy=graphical.target", "RequiredBy=x.target", "Alias=other-x.service", "Also=clusterware-y.service"]
)
def test_enable_made_a_new_link_and_said_that_nothing_changed(units: UnitFiles, line: str) -> None:
    """ansible/ansible#16912."""
    units.add("clusterware-y", load=False)
    units.run("clusterware-x")
    units.add("clusterware-x", install=f"{INSTALL}\n{line}\n")

    results = [units.result(action, "clusterware-x") for action in ("enable", "enable", "disable", "disable")]

    assert [(one["result"], one["detail"]) for one in results] == [("done", None)] * 4
    assert [one["changed"] for one in results] == [True, False, True, False]


def test_enable_could_not_make_an_alias_and_said_done(units: UnitFiles) -> None:
    units.add("clusterware-y", load=False)
    units.add("clusterware-x", install=f"{INSTALL}\nAlias=clusterware-y.service\n")

    entry = units.result("enable", "clusterware-x")

    assert (entry["result"], entry["changed"]) == ("failed", True)


@pytest.mark.parametrize("mask", [("mask",), ("mask", "--runtime")])
def test_disable_left_a_masked_service_enabled_and_said_done(units: UnitFiles, mask: tuple[str, ...]) -> None:
    path = units.head.write("/usr/lib/systemd/system/clusterware-m.service", f"[Service]\n{SLEEP}\n{INSTALL}")
    units.head.systemctl("enable", "clusterware-m")
    units.head.systemctl(*mask, "clusterware-m")
    try:
        entry = units.result("disable", "clusterware-m")
        if units.head.path(f"{UNITS}/multi-user.target.wants/clusterware-m.service").is_symlink():
            assert (entry["result"], entry["changed"]) == ("failed", False)
            units.head.run("sh", "-ec", entry["detail"].rpartition("Run: ")[2])
        again = units.result("disable", "clusterware-m")
        assert (again["result"], again["detail"], again["changed"]) == ("done", "it stays masked", False)
    finally:
        units.head.systemctl("unmask", *mask[1:], "clusterware-m")
        state = units.head.systemctl("is-enabled", "clusterware-m", check=False)
        path.unlink()
    assert state == "disabled"


def test_disable_left_the_socket_enabled_until_the_next_boot_and_said_done(units: UnitFiles) -> None:
    units.add("clusterware-x.socket", "[Socket]\nListenStream=/run/x", install="[Install]\nWantedBy=sockets.target")
    units.add("clusterware-x", install="[Install]\nAlso=clusterware-x.socket\n", load=False)
    units.head.systemctl("enable", "--runtime", "clusterware-x")

    entry = units.result("disable", "clusterware-x")

    assert entry["result"] == "failed"
    units.head.run("sh", "-c", entry["detail"].rpartition("Run: ")[2])
    assert units.result("disable", "clusterware-x")["result"] == "done"


def test_a_disabled_service_still_started_at_boot(units: UnitFiles) -> None:
    """A package can enable a unit below /usr, where `disable` removes nothing."""
    units.run("clusterware-x")
    link = units.head.path("/usr/lib/systemd/system/multi-user.target.wants/clusterware-x.service")
    link.symlink_to(f"{UNITS}/clusterware-x.service")
    try:
        entry = units.result("disable", "clusterware-x")
    finally:
        link.unlink()

    assert (entry["result"], entry["changed"]) == ("done", True)
    assert "multi-user.target still starts it" in entry["detail"]


def test_a_pasted_command_named_another_service(units: UnitFiles) -> None:
    r"""A shell turns an unquoted `a\x2db` into `ax2db`."""
    name = r"clusterware-a\x2db"
    units.add(name, "ExecStart=/bin/sh -c 'echo error: no peer; sleep 0.3; exit 1'", load=False)
    units.head.systemctl("enable", name)
    units.head.systemctl("start", name, check=False)
    wait_for(lambda: units.state(name) == "failed", "it to fail")

    entry = units.wait_finding(name, "services logs")
    assert f"'{name}" in entry["todo"]
    assert name in entry["todo"].replace(f"'{name}", "") or entry["todo"].count(name) == entry["todo"].count(f"'{name}")


def test_a_service_that_waits_for_its_start_was_down(units: UnitFiles) -> None:
    """At boot a start can be queued for minutes, behind a network or a disk."""
    units.add("clusterware-slow", "Type=oneshot\nExecStart=/bin/sleep infinity\nTimeoutStartSec=infinity", install="")
    units.add("clusterware-x", unit="After=clusterware-slow.service", load=False)
    units.head.systemctl("enable", "clusterware-x")
    units.head.systemctl("start", "--no-block", "clusterware-slow", "clusterware-x")

    entry = units.wait_finding("clusterware-x", "starting")
    assert "down" not in entry["detail"]


def test_a_start_whose_condition_does_not_hold_was_done(units: UnitFiles) -> None:
    """systemd calls the job done, and the service does not run."""
    units.add("clusterware-x", unit="ConditionPathExists=/nowhere")
    for word in ("start", "restart"):
        entry = units.result(word, "clusterware-x")
        assert entry["result"] == "skipped"
        assert "ConditionPathExists=/nowhere" in entry["detail"]


def test_a_service_that_died_right_after_its_start_was_done(units: UnitFiles) -> None:
    """It says so where systemd knows by then, as it does of a service that tells when it is ready."""
    units.add("clusterware-x", "Type=notify\nExecStart=/bin/sh -c 'exit 4'")

    entry = units.result("start", "clusterware-x")

    assert entry["result"] == "failed"
    assert "status 4" in entry["detail"]


def test_a_start_was_told_as_failed_without_the_service_that_it_needs(units: UnitFiles) -> None:
    """The reason is in the other service's journal, so the answer names it."""
    units.add("clusterware-db", "Type=oneshot\nExecStart=/bin/false", load=False)
    units.add("clusterware-api", unit="Requires=clusterware-db.service\nAfter=clusterware-db.service")

    entry = units.result("start", "clusterware-api")

    assert entry["result"] == "failed"
    assert "clusterware-db" in entry["detail"]


def test_the_agent_runs_all_the_while(head: Head) -> None:
    """None of it was a bug of the agent."""
    assert head.show(UNIT, "NRestarts") == "0"
    assert "Traceback" not in head.journal()
