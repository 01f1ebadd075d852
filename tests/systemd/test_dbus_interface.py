"""Names, errors and job results of systemd's D-Bus interface."""

import asyncio

import pytest

from agent.base.errors import AgentError, Conflict, DependencyFailed, Forbidden, NotFound, TimedOut, Unavailable
from agent.systemd import dbus_interface
from agent.systemd.bus import CLOSED, NO_REPLY, BusError
from agent.systemd.jobs import UNKNOWN_RESULT, JobResults
from agent.systemd.units import Unit, UnitMasked


def test_an_object_path_contains_the_unit_name() -> None:
    path = "/org/freedesktop/systemd1/unit/clusterware_2dx_5cx2dy_40_31_2eservice"
    assert dbus_interface.unit_name(path) == r"clusterware-x\x2dy@1.service"


@pytest.mark.parametrize(
    ("name", "counts"),
    [
        ("clusterware-a.service", True),
        ("clusterware-a@1.service", True),
        ("httpd.service", True),
        ("httpd2.service", False),
        ("clusterware.socket", False),
        ("my-clusterware-a.service", False),
        ("clusterware-head-agent.service", True),
        ("clusterware-head-agent-enable@httpd.service", False),
        ("clusterware-head-agent-disable@httpd.service", False),
    ],
)
def test_patterns_select_units(name: str, *, counts: bool) -> None:
    assert (name in dbus_interface.UnitFilter(["clusterware*.service", "httpd.service"])) is counts


def test_without_patterns_no_unit_is_selected() -> None:
    assert "" not in dbus_interface.UnitFilter([])
    assert "x.service" not in dbus_interface.UnitFilter([])


def test_a_backslash_in_a_pattern_is_literal() -> None:
    selection = dbus_interface.UnitFilter([r"a\x2db.service"])
    assert r"a\x2db.service" in selection
    assert "ax2db.service" not in selection
    assert selection.systemd_patterns == ["a?x2db.service"]


def test_an_instance_is_no_template() -> None:
    assert dbus_interface.is_template("x@.service")
    assert not dbus_interface.is_template("x@1.service")
    assert not dbus_interface.is_template("x@.y.service")


def test_the_helper_instance_is_the_unit_name_without_suffix() -> None:
    assert dbus_interface.helper_unit("enable", "x@1.service") == "clusterware-head-agent-enable@x@1.service"


@pytest.mark.parametrize(
    ("result", "run", "stopped"),
    [
        ("exit-code", dbus_interface.RunTimestamps(10, 50, 10, 60, 99), True),  # reason to stop, then died
        ("timeout", dbus_interface.RunTimestamps(10, 50, 10, 60, 99), True),
        ("timeout", dbus_interface.RunTimestamps(10, 50, 10, 60, 40), False),  # reached RuntimeMaxSec=
        ("exit-code", dbus_interface.RunTimestamps(10, 60, 10, 50, 99), False),  # died, then left its active state
        ("signal", dbus_interface.RunTimestamps(10, 60, 10, 60, 99), False),
        ("watchdog", dbus_interface.RunTimestamps(10, 50, 10, 60, 99), False),
        ("oom-kill", dbus_interface.RunTimestamps(10, 50, 10, 60, 99), False),
        ("exit-code", dbus_interface.RunTimestamps(1, 5, 10, 60, 99), False),  # never got active this time
        ("exit-code", dbus_interface.RunTimestamps(0, 0, 0, 0, 99), False),  # never ran
    ],
)
def test_a_failure_during_a_stop_is_recognized(
    result: str, run: dbus_interface.RunTimestamps, *, stopped: bool
) -> None:
    assert dbus_interface.was_stopped_on_request(result, run) is stopped


@pytest.mark.parametrize(
    "name", [r"clusterware-x\x2dy@1.service", "x@a@b.service", "9p.service", "x.service", "a.b:c_d-e.service"]
)
def test_names_and_object_paths_convert_both_ways(name: str) -> None:
    assert dbus_interface.is_valid_service_name(name)
    assert dbus_interface.unit_name(dbus_interface.unit_path(name)) == name


@pytest.mark.parametrize(
    "name", ["x@.service", "../x.service", "x", "x y.service", "ä.service", f"{'x' * 250}.service"]
)
def test_names_that_systemd_refuses_are_not_valid(name: str) -> None:
    assert not dbus_interface.is_valid_service_name(name)


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        ("org.freedesktop.DBus.Error.AccessDenied", Forbidden),
        ("org.freedesktop.DBus.Error.InteractiveAuthorizationRequired", Forbidden),
        ("org.freedesktop.systemd1.NoSuchUnit", NotFound),
        ("org.freedesktop.systemd1.JobTypeNotApplicable", Conflict),
        ("org.freedesktop.systemd1.UnitMasked", UnitMasked),
        ("org.freedesktop.systemd1.TransactionIsDestructive", DependencyFailed),
        (NO_REPLY, TimedOut),
        ("org.freedesktop.DBus.Error.NameHasNoOwner", Unavailable),
        (CLOSED, Unavailable),
    ],
)
def test_dbus_errors_become_agent_errors(name: str, kind: type[AgentError]) -> None:
    err = dbus_interface.to_agent_error(BusError(name, "Because."), "start x.service")
    assert type(err) is kind
    assert "start x.service" in err.reason


def test_an_unreachable_polkit_is_named_in_the_error() -> None:
    err = BusError("org.freedesktop.systemd1.UnitMasked", "Unit polkit.service is masked.")
    reason = dbus_interface.to_agent_error(err, "restart x.service").reason
    assert "cannot restart x.service: polkit does not answer (Unit polkit.service is masked)" in reason


def test_a_unit_without_file_disappears_when_it_ends() -> None:
    unit = Unit("x.service", load_state="not-found", active_state="active")
    assert dbus_interface.apply_fields(unit, {"main_pid": 7}) is not None
    assert dbus_interface.apply_fields(unit, {"active_state": "inactive"}) is None


def test_fields_that_systemd_forgets_are_kept() -> None:
    old = Unit("x.service", active_state="inactive", since=7, stop_requested=True)
    assert dbus_interface.keep_known_fields(old, Unit("x.service")) == old
    assert dbus_interface.keep_known_fields(old, Unit("x.service", active_state="failed", since=9)) != old


async def test_a_cancelled_wait_for_a_job_does_not_end_others() -> None:
    jobs = JobResults()
    patient, hasty = asyncio.create_task(jobs.wait("/job/1")), asyncio.create_task(jobs.wait("/job/1"))
    await asyncio.sleep(0)
    hasty.cancel()
    await asyncio.wait([hasty])
    jobs.set_result("/job/1", "done")
    assert await patient == "done"


async def test_a_job_can_end_before_the_wait() -> None:
    jobs = JobResults()
    jobs.set_result("/job/1", "failed")
    assert await jobs.wait("/job/1") == "failed"


async def test_waits_for_missing_jobs_end() -> None:
    jobs = JobResults()
    over, pending = asyncio.create_task(jobs.wait("/job/1")), asyncio.create_task(jobs.wait("/job/2"))
    await asyncio.sleep(0)

    async def exists(path: str) -> bool:
        return path == "/job/2"

    await jobs.end_missing(exists)
    assert await over == UNKNOWN_RESULT
    assert not pending.done()
    jobs.set_result("/job/2", "done")
    assert await pending == "done"
