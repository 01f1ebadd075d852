"""Findings about services and their health checks."""

import pytest

from agent.config import ServicesConfig
from agent.doctor.finding import Level
from agent.services.findings import find_own_patterns, to_finding, warn_of_check_without_service
from agent.services.state.advice import advise_trigger
from agent.services.state.assessment import assess
from agent.services.state.facts import Health, Permission, ServiceFacts
from agent.systemd.units import Trigger, Unit


def find(name, health, **facts):
    (problem,) = assess(ServiceFacts(Unit(f"{name}.service", active_state="active"), health=health, **facts)).problems
    return to_finding(name, problem)


def test_a_failed_check_is_a_finding_with_the_error_and_the_next_command() -> None:
    found = find(r"clusterware-a\x2db", Health(target="localhost:80", error="no answer within 10 s"))
    assert (found.level, found.subject) == (Level.FAILED, r"clusterware-a\x2db")
    assert found.detail == "it runs, but fails its health check (localhost:80): no answer within 10 s"
    assert r"`cw-headctl services restart 'clusterware-a\x2db'`" in found.todo


def test_a_failed_restart_is_in_the_finding() -> None:
    found = find("a", Health(target="b:1", error="refused"), start_error="polkit says no")
    assert found.detail.endswith(": refused; the agent could not restart it: polkit says no")


def test_a_restart_is_not_suggested_if_it_cannot_help() -> None:
    found = find("a", Health(name="a", target="b:1", error="its certificate", restart_may_help=False))
    assert "restart" not in found.todo
    assert "correct [check a]" in found.todo


def test_a_check_that_has_never_passed_may_be_wrong() -> None:
    found = find("a", Health(name="a", target="ntp://localhost", error="no answer within 10 s"))
    assert "`cw-headctl services restart a`" in found.todo
    assert "The agent has not seen this check pass, so it may be wrong" in found.todo
    assert "correct [check a]" in found.todo


@pytest.mark.parametrize("answer", ["has_passed", "is_outdated"])
def test_a_check_that_has_passed_before_is_not_doubted(answer: str) -> None:
    found = find("a", Health(name="a", target="b:1", error="refused", **{answer: True}))
    assert found.todo.endswith("`cw-headctl services restart a`")


def test_a_refusal_may_also_mean_that_polkit_is_down() -> None:
    found = find("a", None, permission=Permission.NOT_APPLIED)
    assert "`cw-headctl config apply`" in found.todo
    assert "polkit may be down: run `cw-headctl doctor`" in found.todo


def test_a_health_check_without_a_service_is_a_warning() -> None:
    found = warn_of_check_without_service("htpd")
    assert (found.level, found.subject) == (Level.WARNING, "htpd")


def test_default_patterns_are_not_checked_when_the_operator_adds_one():
    defaults = ServicesConfig().patterns

    assert find_own_patterns(defaults) == []
    assert find_own_patterns((*defaults, "slurmctld")) == ["slurmctld"]
    assert find_own_patterns(("httpd.service", "slurmctld")) == ["httpd.service", "slurmctld"]


def test_a_stray_signal_is_named():
    ended = Unit("a.service", file_state="enabled", result="success", main_exit="signal HUP")
    (problem,) = assess(ServiceFacts(ended, has_run=True)).problems
    assert "signal HUP" in to_finding("a", problem).detail


def test_the_advice_for_a_deleted_timer_makes_systemd_forget_it():
    advice = advise_trigger(Trigger("a.timer", ("a.service",), "not-found", "failed"), None)
    assert str(advice.commands[0]) == "systemctl reset-failed a.timer"
