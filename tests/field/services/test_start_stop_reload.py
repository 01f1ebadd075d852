"""The result of a start, stop, restart or reload says what happened to the service."""

import json
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from tests.field.services.helpers import services
from tests.support.booted.unit_files import SLEEP, UnitFiles
from tests.support.heads import Head, Heads
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release

_SEND_HUP = "ExecReload=/bin/kill -HUP $MAINPID\n"
_WATCH = ("--settle", "3")
"""Longer than the default, for a busy machine."""
_ENDS_BADLY = """Type=notify
NotifyAccess=all
ExecStart=/bin/sh -c 'trap "exit 3" TERM; systemd-notify --ready; while :; do sleep 0.1; done'"""


@pytest.fixture(scope="module")
def head(heads: Heads) -> Iterator[Head]:
    """A head whose agent restarts nothing."""
    one = heads.boot("actions")
    one.start_agent("[services]\nheal = no\n")
    yield one
    heads.shut_down(one)


@contextmanager
def again_and_again(head: Head, command: str) -> Iterator[None]:
    """Run a command in the head in a loop meanwhile."""
    loop = subprocess.Popen(head.argv("sh", "-c", f"while :; do {command}; done"), stderr=subprocess.DEVNULL)
    try:
        yield
    finally:
        head.kill_entered()
        loop.wait()


@pytest.mark.parametrize(("status", "restart"), [(1, "no"), (0, "no"), (1, "always")])
def test_a_start_is_no_success_if_the_program_ends_soon(units: UnitFiles, status: int, restart: str) -> None:
    """ansible/ansible#24450: with Type=simple, the job ends before the program has read its configuration."""
    # It ends in the middle of the watch. One that exits with 0 before the agent's answer has done its work.
    name = units.add(
        f"clusterware-a{status}{restart}", f"Restart={restart}\nExecStart=/bin/sh -c 'sleep 1.5; exit {status}'"
    )

    assert services(units, "start", name, *_WATCH)[0] in (1, 3)


def test_a_start_fails_if_the_service_dies_before_it_is_ready(units: UnitFiles) -> None:
    """It says so where systemd knows by then, as it does of a service that tells when it is ready."""
    units.add("clusterware-x", "Type=notify\nExecStart=/bin/sh -c 'exit 4'")

    entry = units.result("start", "clusterware-x")

    assert entry["result"] == "failed"
    assert "status 4" in entry["detail"]


def test_a_start_whose_condition_does_not_hold_is_skipped(units: UnitFiles) -> None:
    """systemd calls the job done, and the service does not run."""
    units.add("clusterware-x", unit="ConditionPathExists=/nowhere")
    for word in ("start", "restart"):
        entry = units.result(word, "clusterware-x")
        assert entry["result"] == "skipped"
        assert "ConditionPathExists=/nowhere" in entry["detail"]


def test_a_missing_group_is_named_as_the_cause_of_the_start_limit(units: UnitFiles) -> None:
    """warewulf/warewulf#34: systemd's last word is about the limit, and the cause is further up."""
    units.add("clusterware-h", f"Group=missing\nRestart=always\n{SLEEP}")

    assert services(units, "enable", "--now", "clusterware-h", *_WATCH)[0] in (1, 3)

    units.wait("clusterware-h", "failed")
    status = ("cw-headctl", "services", "status", "clusterware-h")
    wait_for(lambda: "group" in units.head.run(*status, check=False).stdout.lower(), "the cause in the status")


def test_a_canceled_start_gives_the_reason(units: UnitFiles) -> None:
    """sonic-net/sonic-buildimage#7508: "Job canceled" says neither by what nor how the service is now."""
    units.add("clusterware-x", f"ExecStartPre=/bin/sleep infinity\n{SLEEP}")
    entry: list[dict[str, str]] = []
    asking = threading.Thread(target=lambda: entry.append(units.result("start", "clusterware-x")))
    asking.start()
    units.wait("clusterware-x", "activating")

    units.head.systemctl("stop", "clusterware-x")

    asking.join()
    assert entry[0]["result"] == "failed"
    assert "another request replaced it" in entry[0]["detail"]


def test_a_start_and_a_stop_finish_during_a_daemon_reload(units: UnitFiles) -> None:
    """systemd/systemd#5328: the end of a job is not signalled if it comes in a reload."""
    units.add("clusterware-x")

    with again_and_again(units.head, "systemctl daemon-reload; sleep 0.1"):
        for _ in range(3):
            assert units.result("start", "clusterware-x")["result"] == "done"
            assert units.result("stop", "clusterware-x")["result"] == "done"


def test_a_stop_reports_a_bad_exit_status(units: UnitFiles) -> None:
    """systemd/systemd#6478: `stop` succeeds, and nobody learns that the service lost its data on the way."""
    units.run("clusterware-x", _ENDS_BADLY)

    entry = units.result("stop", "clusterware-x")

    assert entry["result"] == "done"
    assert "exit status 3" in entry["detail"]


def test_a_stop_reports_the_processes_that_still_run(units: UnitFiles) -> None:
    """k3s-io/k3s#1590: with KillMode=process, a stop ends only the main process."""
    units.run("clusterware-d", "KillMode=process\nExecStart=/bin/sh -c 'sleep 4242 & exec sleep infinity'")
    wait_for(lambda: len(units.head.processes("clusterware-d.service")) == 2, "the second process")

    detail = units.result("stop", "clusterware-d")["detail"]

    assert "still run" in detail
    units.head.run("sh", "-c", detail.partition("To end them: ")[2], check=False)
    wait_for(lambda: not units.head.processes("clusterware-d.service"), "the advice to end it")


@pytest.mark.parametrize(
    ("suffix", "text"), [("socket", "[Socket]\nListenStream=/run/x.sock"), ("timer", "[Timer]\nOnBootSec=99d")]
)
def test_a_stop_names_the_unit_that_can_start_the_service_again(units: UnitFiles, suffix: str, text: str) -> None:
    """Its socket or timer starts it again: `systemctl stop` names it, and so does the agent."""
    units.add("clusterware-x", load=False)
    units.add(f"clusterware-x.{suffix}", text, install="")
    units.head.systemctl("start", f"clusterware-x.{suffix}")
    units.head.systemctl("start", "clusterware-x")

    entry = units.result("stop", "clusterware-x")

    assert entry["result"] == "done"
    assert f"clusterware-x.{suffix}" in entry["detail"]


def test_a_restart_names_the_exec_start_pre_that_failed(units: UnitFiles) -> None:
    """systemd/systemd#11868: the command that fails is ExecStartPre=. The main process has nothing to tell."""
    units.run(
        "clusterware-g", f"ExecStartPre=-/bin/false\nExecStartPre=/bin/sh -c 'test ! -e /run/typo || exit 255'\n{SLEEP}"
    )
    units.head.write("/run/typo", "")

    assert "exit status 255 of ExecStartPre=" in units.result("restart", "clusterware-g")["detail"]


@pytest.mark.parametrize("action", ["reload", "restart", "start"])
def test_a_crash_is_reported_although_systemd_restarts_the_daemon(units, action):
    name = f"clusterware-{action}"
    program = f"until rm /run/{name} 2>/dev/null; do sleep 0.1; done; sleep 0.5; exit 1"
    hook = "ExecReload" if action == "reload" else "ExecStopPost"
    once = f"mkdir /run/{name}.once && touch /run/{name}"
    units.run(name, f"ExecStart=sh -c '{program}'\n{hook}=-sh -c '{once}'\nRestart=always\n")
    if action == "start":
        units.head.systemctl("stop", name)

    status, result = services(units, action, name, *_WATCH)

    assert (status, result.get("ended")) in ((3, [name]), (1, None))


def test_a_reload_that_ends_the_daemon_is_no_success(units: UnitFiles) -> None:
    """PixlOne/logiops#84: the unit sends SIGHUP, which the program does not handle."""
    units.run("clusterware-b", SLEEP + _SEND_HUP)

    status, result = services(units, "reload", "clusterware-b", *_WATCH)

    assert (status in (1, 3), result["status"]) == (True, "down")


def test_a_failed_reload_is_reported_as_failed(units: UnitFiles) -> None:
    """The service runs on with the settings that it had."""
    units.run("clusterware-x", f"{SLEEP}ExecReload=/bin/sh -c 'exit 7'")

    entry = units.result("reload", "clusterware-x")

    assert entry["result"] == "failed"
    assert "status 7" in entry["detail"]
    assert "success" not in entry["detail"]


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


def test_a_stop_ends_a_restart_that_hangs_although_a_reload_waits_for_it(units: UnitFiles) -> None:
    """systemd holds back the reload of a service that is ordered after the one that hangs."""
    hook = "ExecStartPre=sh -c 'while [ -e /run/hang ]; do sleep 0.1; done'\n"
    slow = units.run("clusterware-hangs", hook + SLEEP)
    later = units.run("clusterware-later", f"{SLEEP}ExecReload=/bin/true", f"After={slow}.service")
    units.head.write("/run/hang", "")
    with ThreadPoolExecutor() as pool:
        try:
            restart = pool.submit(units.result, "restart", slow)
            units.wait(slow, "activating")
            reload = pool.submit(units.result, "reload", later)
            wait_for(lambda: later in units.head.systemctl("list-jobs"), "the reload to be queued")

            assert units.result("stop", later)["result"] == "done"
            assert units.state(slow) == "activating"
            assert units.result("stop", slow)["result"] == "done"
            assert restart.result()["result"] == reload.result()["result"] == "failed"
        finally:
            units.head.run("rm", "/run/hang")


@pytest.mark.parametrize("is_indirect", [False, True])
def test_the_stop_of_an_upheld_daemon_fails_and_its_advice_works(units: UnitFiles, *, is_indirect: bool) -> None:
    """systemd/systemd#35636: the stop job succeeds, and systemd starts the daemon again."""
    daemon = upheld = units.run("clusterware-held")
    if is_indirect:
        upheld = units.run("clusterware-user", SLEEP, f"Requires={daemon}.service")
    units.run("clusterware-stack", SLEEP, f"Upholds={upheld}.service")

    done = units.head.run("cw-headctl", "services", "stop", daemon, check=False)

    assert done.returncode == 1
    assert "upheld by clusterware-stack" in done.stdout
    assert "kill" not in done.stdout
    units.head.systemctl("start", upheld)  # systemd's own attempt is lost if it meets the stop job of the daemon.
    units.head.run("sh", "-c", units.result("stop", daemon)["detail"].partition("Run: ")[2])
    assert units.state(daemon) == "inactive"


@pytest.mark.parametrize("relation", ["", "Requires=clusterware-held.service"])
def test_a_stop_succeeds_if_it_also_stops_the_unit_that_upholds_the_daemon(units: UnitFiles, relation: str) -> None:
    daemon = units.run("clusterware-held")
    stack = units.run("clusterware-stack", SLEEP, f"Upholds={daemon}.service\n{relation}")

    assert services(units, "stop", daemon, *([] if relation else [stack]))[0] == 0
    assert units.state(daemon) == units.state(stack) == "inactive"
