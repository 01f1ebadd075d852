"""Findings about services and their health checks."""

from __future__ import annotations

from typing import Any

from agent.config import ServicesConfig
from agent.doctor.finding import Level
from agent.services.findings import HealthCheckFacts, ServiceFacts, check_health_checks, find_own_patterns
from agent.services.unit_status import Service


def seen(name: str = "x", row: dict[str, Any] | None = None, **more: Any) -> ServiceFacts:
    fields = {
        "name": name,
        "status": "up",
        "unit": f"{name}.service",
        "description": "",
        "load_state": "loaded",
        "active_state": "active",
        "sub_state": "running",
        "enabled": "enabled",
        "since": None,
        "pid": None,
        "restarts": 0,
        "result": "success",
        "should_run": True,
    }
    return ServiceFacts(Service(**{**fields, **(row or {})}), **more)


INACTIVE = {"status": "down", "active_state": "inactive"}
FAILED = {"status": "down", "active_state": "failed", "result": "exit-code"}


def test_a_failed_check_is_a_finding_with_the_error_and_the_next_command() -> None:
    seen = HealthCheckFacts(name=r"clusterware-a\x2db", target="localhost:80", error="no answer within 10 s")
    (found,) = check_health_checks([seen, HealthCheckFacts(name="httpd", target="localhost:81")])
    assert (found.level, found.subject) == (Level.FAILED, r"clusterware-a\x2db")
    assert found.detail == "it runs, but fails its health check (localhost:80): no answer within 10 s"
    assert found.todo is not None
    assert r"`cw-headctl services restart 'clusterware-a\x2db'`" in found.todo


def test_a_failed_restart_is_in_the_finding() -> None:
    (found,) = check_health_checks(
        [HealthCheckFacts(name="a", target="b:1", error="refused", restart_error="polkit says no")]
    )
    assert found.detail.endswith(": refused; the agent could not restart it: polkit says no")


def test_a_restart_is_not_suggested_if_it_cannot_help() -> None:
    (found,) = check_health_checks(
        [HealthCheckFacts(name="a", target="b:1", error="its certificate", restart_may_help=False)]
    )
    assert found.todo is not None
    assert "restart" not in found.todo
    assert "correct [check a]" in found.todo


def test_a_health_check_without_a_service_is_a_warning() -> None:
    (found,) = check_health_checks([HealthCheckFacts(name="htpd", target="b:1", installed=False)])
    assert (found.level, found.subject) == (Level.WARNING, "htpd")


def test_default_patterns_are_not_checked_when_the_operator_adds_one():
    defaults = ServicesConfig().patterns

    assert find_own_patterns(defaults) == []
    assert find_own_patterns((*defaults, "slurmctld")) == ["slurmctld"]
    assert find_own_patterns(("httpd.service", "slurmctld")) == ["httpd.service", "slurmctld"]
