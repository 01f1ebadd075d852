"""Public reports in which a command or a status said less than had happened, each tried on a booted head."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.support.booted.unit_files import SLEEP, UNITS, UnitFiles
from tests.support.heads import Head, Heads
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release

_SEND_HUP = "ExecReload=/bin/kill -HUP $MAINPID\n"
_WATCH = ("--settle", "3")
"""Longer than the default, for a busy machine."""


@pytest.fixture(scope="module")
def head(heads: Heads) -> Iterator[Head]:
    """A head whose agent restarts nothing."""
    one = heads.boot("outcomes")
    one.start_agent("[services]\nheal = no\n")
    yield one
    heads.shut_down(one)


def services(units: UnitFiles, *words: str) -> tuple[int, dict[str, Any]]:
    """The exit status of `cw-headctl services`, and its data about the first service."""
    done = units.head.run("cw-headctl", "--json", "services", *words, check=False)
    return done.returncode, json.loads(done.stdout)[0]


def follow_advice(units: UnitFiles, name: str, *words: str) -> None:
    """Wait for a finding with these words, and check that its command makes the service ready."""
    command = units.wait_finding(name, *words)["command"]
    assert services(units, "status", name)[0] == 3
    units.head.run("sh", "-ec", command)
    wait_for(lambda: services(units, "status", name)[0] == 0, f"{name} to be ready")


def add_tftp(units: UnitFiles, name: str, service: str = SLEEP) -> None:
    """A service and its socket, installed as those of tftp-server are."""
    units.add(f"{name}.socket", "[Socket]\nListenDatagram=127.0.0.1:6969", install="[Install]\nWantedBy=sockets.target")
    units.add(name, service, unit=f"Requires={name}.socket", install=f"[Install]\nAlso={name}.socket\n")


@pytest.mark.parametrize(("status", "restart"), [(1, "no"), (0, "no"), (1, "always")])
def test_a_start_was_a_success_and_the_program_had_ended(units: UnitFiles, status: int, restart: str) -> None:
    """ansible/ansible#24450: with Type=simple, the job ends before the program has read its configuration."""
    # It ends in the middle of the watch. One that exits with 0 before the agent's answer has done its work.
    name = units.add(
        f"clusterware-a{status}{restart}", f"Restart={restart}\nExecStart=/bin/sh -c 'sleep 1.5; exit {status}'"
    )

    assert services(units, "start", name, *_WATCH)[0] in (1, 3)


def test_a_reload_was_a_success_and_ended_the_daemon(units: UnitFiles) -> None:
    """PixlOne/logiops#84: the unit sends SIGHUP, which the program does not handle."""
    units.run("clusterware-b", SLEEP + _SEND_HUP)

    status, result = services(units, "reload", "clusterware-b", *_WATCH)

    assert (status in (1, 3), result["status"]) == (True, "down")


@pytest.mark.parametrize("action", ["reload", "restart", "start"])
def test_a_crash_was_hidden_because_systemd_restarted_the_daemon(units, action):
    name = f"clusterware-{action}"
    program = f"until rm /run/{name} 2>/dev/null; do sleep 0.1; done; sleep 0.5; exit 1"
    hook = "ExecReload" if action == "reload" else "ExecStopPost"
    once = f"mkdir /run/{name}.once && touch /run/{name}"
    units.run(name, f"ExecStart=sh -c '{program}'\n{hook}=-sh -c '{once}'\nRestart=always\n")
    if action == "start":
        units.head.systemctl("stop", name)

    status, result = services(units, action, name, *_WATCH)

    assert (status, result.get("ended")) in ((3, [name]), (1, None))


def test_a_service_was_reloading_for_ever(units: UnitFiles) -> None:
    """systemd/systemd#37515: it announces a reload and never its end. systemd's time limit changes nothing."""
    script = 'trap "systemd-notify RELOADING=1" HUP; systemd-notify --ready; while :; do sleep 0.1; done'
    units.run(
        "clusterware-c",
        f"Type=notify\nNotifyAccess=all\nTimeoutStartSec=6\nExecStart=/bin/sh -c '{script}'\n{_SEND_HUP}",
    )

    units.head.systemctl("reload", "--no-block", "clusterware-c")

    follow_advice(units, "clusterware-c", "reload has not ended")


def test_processes_still_ran_after_a_stop(units: UnitFiles) -> None:
    """k3s-io/k3s#1590: with KillMode=process, a stop ends only the main process."""
    units.run("clusterware-d", "KillMode=process\nExecStart=/bin/sh -c 'sleep 4242 & exec sleep infinity'")
    wait_for(lambda: len(units.head.processes("clusterware-d.service")) == 2, "the second process")

    detail = units.result("stop", "clusterware-d")["detail"]

    assert "still run" in detail
    units.head.run("sh", "-c", detail.partition("To end them: ")[2], check=False)
    wait_for(lambda: not units.head.processes("clusterware-d.service"), "the advice to end it")


def test_a_frozen_service_was_well(units: UnitFiles) -> None:
    """systemd/systemd#38517: a frozen unit does no work, and stays active. Only its FreezerState tells."""
    units.run("clusterware-e")

    units.head.systemctl("freeze", "clusterware-e")

    assert services(units, "status", "clusterware-e")[1]["service"]["state"] == "unhealthy"
    follow_advice(units, "clusterware-e", "frozen")
    units.head.systemctl("freeze", "clusterware-e")
    wait_for(lambda: units.finding("clusterware-e"), "the agent to look by itself: systemd sends no signal", 90, 0.5)
    units.head.systemctl("thaw", "clusterware-e")
    assert units.finding("clusterware-e") is None


def test_enabling_tftp_changed_nothing(units: UnitFiles) -> None:
    """ansible/ansible#46744: its unit file stays `indirect`. What changes is its socket."""
    add_tftp(units, "clusterware-f")

    for action in ("enable", "disable"):
        assert [services(units, action, "clusterware-f")[1]["changed"] for _ in range(2)] == [True, False]
        assert units.head.systemctl("is-enabled", "clusterware-f.socket", check=False) == f"{action}d"


def test_the_check_of_the_configuration_failed_and_nothing_said_so(units: UnitFiles) -> None:
    """systemd/systemd#11868: the command that fails is ExecStartPre=. The main process has nothing to tell."""
    units.run(
        "clusterware-g", f"ExecStartPre=-/bin/false\nExecStartPre=/bin/sh -c 'test ! -e /run/typo || exit 255'\n{SLEEP}"
    )
    units.head.write("/run/typo", "")

    assert "exit status 255 of ExecStartPre=" in units.result("restart", "clusterware-g")["detail"]


def test_a_daemon_reached_the_start_limit_because_its_group_was_missing(units: UnitFiles) -> None:
    """warewulf/warewulf#34: systemd's last word is about the limit, and the cause is further up."""
    units.add("clusterware-h", f"Group=missing\nRestart=always\n{SLEEP}")

    assert services(units, "enable", "--now", "clusterware-h", *_WATCH)[0] in (1, 3)

    units.wait("clusterware-h", "failed")
    status = ("cw-headctl", "services", "status", "clusterware-h")
    wait_for(lambda: "group" in units.head.run(*status, check=False).stdout.lower(), "the cause in the status")


def test_tftp_was_dead_a_while_after_its_start(units: UnitFiles) -> None:
    """warewulf/warewulf#684: it ends when it has no work, and its socket starts it again. That is no fault."""
    add_tftp(units, "clusterware-i", "ExecStart=/bin/sleep 0.3")

    assert services(units, "enable", "--now", "clusterware-i")[0] == 0

    units.wait("clusterware-i", "inactive")
    status, details = services(units, "status", "clusterware-i")
    assert (status, details["service"]["state"], units.finding("clusterware-i")) == (3, "idle", None)


def test_a_restart_reached_other_services(units: UnitFiles) -> None:
    """systemd/systemd#5470: PartOf= passes a restart on to those that run. The result names them."""
    units.run("clusterware-j")
    units.add("clusterware-k", unit="PartOf=clusterware-j.service")
    units.run("clusterware-l", unit="PartOf=clusterware-j.service\nAfter=clusterware-k.service")

    assert units.result("restart", "clusterware-j")["detail"] == "this restarts clusterware-l too, which depends on it"
    assert units.state("clusterware-k") == "inactive"


_FAILS_IF_BAD = "Type=forking\nExecStart=/bin/sh -c 'sleep 0.3; test ! -e /run/bad || exit 1; sleep infinity &'\n"
_UMBRELLA = "Type=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\nExecReload=/bin/true"


@pytest.fixture
def spoil(units: UnitFiles) -> Iterator[Callable[[], object]]:
    """A function after which the services that test for /run/bad fail."""
    yield lambda: units.head.write("/run/bad", "")
    units.head.run("rm", "-f", "/run/bad")


def test_the_daemon_behind_an_empty_unit_had_failed(units: UnitFiles, spoil: Callable[[], object]) -> None:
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


def test_a_part_ended_soon_after_the_restart(units: UnitFiles, spoil: Callable[[], object]) -> None:
    units.run("clusterware-n", _UMBRELLA)
    program = "ExecStart=/bin/sh -c 'test -e /run/bad || exec sleep infinity; sleep 0.5; exit 1'"
    units.run("clusterware-o", program, "PartOf=clusterware-n.service")
    units.wait_seen_up("clusterware-o")
    command = units.head.path(f"/proc/{units.pid('clusterware-o')}/comm")
    wait_for(lambda: command.read_text() == "sleep\n", "its first run to have passed the test")
    spoil()

    done = units.head.run("cw-headctl", "services", "restart", "clusterware-n", *_WATCH, check=False)

    assert (done.returncode in (1, 3), "clusterware-o" in done.stdout.splitlines()[-1]) == (True, True), done.stdout


def test_a_reload_that_was_passed_on_had_failed(units: UnitFiles) -> None:
    units.run("clusterware-p", _UMBRELLA)
    reload = "ExecReload=/bin/sh -c 'sleep 0.3; exit 1'"
    units.run("clusterware-q", SLEEP + reload, "ReloadPropagatedFrom=clusterware-p.service")

    result = units.result("reload", "clusterware-p")

    assert (result["result"], "clusterware-q could not reload" in result["detail"]) == ("failed", True)


def test_a_part_still_ran_after_a_stop(units: UnitFiles) -> None:
    units.run("clusterware-r", _UMBRELLA)
    units.run("clusterware-s", SLEEP + "ExecStop=/bin/sleep 1", "PartOf=clusterware-r.service")

    assert (units.result("stop", "clusterware-r")["result"], units.state("clusterware-s")) == ("done", "inactive")


def test_a_wanted_service_that_fails_is_named(units: UnitFiles) -> None:
    units.add("clusterware-t", "Type=oneshot\nExecStart=/bin/false")
    units.add("clusterware-u", unit="Wants=clusterware-t.service\nAfter=clusterware-t.service")

    result = units.result("start", "clusterware-u")

    assert (result["result"], result["detail"]) == ("done", "clusterware-t, which it does not require, has failed")


def test_an_instance_had_lost_its_template(units: UnitFiles) -> None:
    """systemd/systemd#4995."""
    units.add("clusterware-v@")
    units.head.systemctl("enable", "--now", name := "clusterware-v@site")
    units.head.run("sh", "-ec", f"rm {UNITS}/clusterware-v@.service; systemctl daemon-reload")

    assert services(units, "disable", "--now", name)[0] == 0
    assert units.state(name) == "inactive"
    assert not units.head.path(f"{UNITS}/multi-user.target.wants/{name}.service").is_symlink()


def test_the_audit_line_has_the_outcome_of_the_actions(units):
    units.add("clusterware-good", SLEEP)
    units.add("clusterware-bad", "Type=oneshot\nExecStart=/bin/false")
    for words in ("start clusterware-good", "start clusterware-good", "restart clusterware-good clusterware-bad"):
        services(units, *words.split())

    def read_audit():
        matches = ("AUDIT=1", "ROUTE=/head/services", "UNIT=clusterware-good.service")
        entries = units.head.run("journalctl", "-o", "json", *matches).stdout.splitlines()
        return [(entry["MESSAGE"].partition(":")[0], entry["CHANGED"]) for entry in map(json.loads, entries)]

    wait_for(lambda: len(read_audit()) == 3, "three audit lines")
    assert read_audit() == [("Change applied", "1"), ("Nothing changed", "0"), ("Request failed", "1")]
