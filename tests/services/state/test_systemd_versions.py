"""The states and job results of systemd 252 to 258, and those of a later version.

The words are from systemd's src/basic/unit-def.c and src/core/job.h.
"""

from dataclasses import replace

import pytest

from agent.doctor.finding import Level
from agent.services.actions.messages import describe_job_failure
from agent.services.state.assessment import assess
from agent.services.state.facts import Health, ServiceFacts
from agent.services.state.problems import assess_trigger
from agent.services.state.unit_status import status
from agent.services.wire import ServiceAction
from agent.systemd.dbus_interface import infer_job_result, since_property
from agent.systemd.units import JobType, Trigger, Unit, UnitDetails

RUNS = Unit("x.service", "", "loaded", "active", "running", "enabled", main_pid=7, type="simple")
ACTIVE_STATES = [
    *(("active", "running"), ("reloading", "reload"), ("reloading", "reload-signal"), ("reloading", "reload-notify")),
    *(("refreshing", "mounting"), ("refreshing", "refresh-extensions")),
]


@pytest.mark.parametrize(("active", "sub"), ACTIVE_STATES)
def test_a_service_that_reloads_or_refreshes_is_judged_like_an_active_one(active: str, sub: str) -> None:
    unit = replace(RUNS, active_state=active, sub_state=sub)
    assert (status(unit), since_property(active)) == ("up", "ActiveEnterTimestamp")
    well = assess(ServiceFacts(unit))
    assert (well.state, well.level) == ("ready", Level.OK)
    for facts in (
        ServiceFacts(unit, health=Health(target="localhost:80", error="refused")),
        ServiceFacts(replace(unit, freezer_state="frozen")),
    ):
        assert (assess(facts).state, assess(facts).level) == ("unhealthy", Level.FAILED)


@pytest.mark.parametrize(
    ("freezer", "advice"),
    [("freezing", "systemctl thaw"), ("frozen-by-parent", "slice"), ("freezing-by-parent", "slice")],
)
def test_every_way_to_be_frozen_is_a_problem(freezer: str, advice: str) -> None:
    (problem,) = assess(ServiceFacts(replace(RUNS, freezer_state=freezer))).problems
    assert problem.cause == "frozen"
    assert advice in str(problem.advice)


@pytest.mark.parametrize(("file_state", "level"), [("enabled", Level.FAILED), ("disabled", Level.OK)])
def test_a_service_that_systemd_cleans_is_stopped(file_state: str, level: Level) -> None:
    unit = replace(RUNS, active_state="maintenance", sub_state="cleaning", main_pid=0, file_state=file_state)
    assert (assess(ServiceFacts(unit)).state, assess(ServiceFacts(unit)).level) == ("stopped", level)


@pytest.mark.parametrize("file_state", ["enabled", "disabled"])
@pytest.mark.parametrize("field", ["active_state", "freezer_state", "load_state"])
def test_an_unknown_state_is_never_good(field: str, file_state: str) -> None:
    assessment = assess(ServiceFacts(replace(RUNS, file_state=file_state, **{field: "hibernating"})))
    assert assessment.level is not Level.OK
    assert "hibernating" in str(assessment.reason)
    assert assessment.state == ("ready" if field == "load_state" else "unknown")


def test_an_unknown_state_of_a_trigger_is_a_problem() -> None:
    problem = assess_trigger(Trigger("x.socket", ("x.service",), active_state="hibernating"))
    assert problem is not None
    assert "hibernating" in str(problem.detail)


@pytest.mark.parametrize("action", [ServiceAction.START, ServiceAction.STOP, ServiceAction.RELOAD])
@pytest.mark.parametrize(
    ("result", "freezer", "words"),
    [
        ("frozen", "frozen", "Run: systemctl thaw x.service"),
        ("frozen", "running", "Run: systemctl thaw x.service"),
        ("frozen", "frozen-by-parent", "Thaw the slice"),
        ("concurrency", "running", "ConcurrencyHardMax="),
        ("collected", "running", "dropped"),
        ("once", "running", "only once"),
        ("hibernating", "running", "systemd calls the result hibernating"),
    ],
)
def test_a_job_that_did_not_run_is_no_failed_command(
    action: ServiceAction, result: str, freezer: str, words: str
) -> None:
    details = UnitDetails(exit_description="exit status 1")
    assert words in str(describe_job_failure(action, result, replace(RUNS, freezer_state=freezer), details))


@pytest.mark.parametrize(
    ("active", "done"),
    [
        *(
            (state, {JobType.START, JobType.RESTART, JobType.TRY_RESTART, JobType.RELOAD})
            for state in ("active", "refreshing")
        ),
        *((state, {JobType.STOP}) for state in ("inactive", "failed")),
        *((state, set()) for state in ("activating", "deactivating", "maintenance", "hibernating")),
    ],
)
def test_a_job_whose_result_was_lost_is_done_only_in_the_state_that_it_asked_for(
    active: str, done: set[JobType]
) -> None:
    assert {verb for verb in JobType if infer_job_result(verb, replace(RUNS, active_state=active)) == "done"} == done
