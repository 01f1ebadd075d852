"""Units as the API shows them."""

from dataclasses import replace
from typing import Any

import pytest

from agent.base.text.service_names import full_name, short_name
from agent.services.state.advice import advise_start
from agent.services.state.facts import ServiceFacts
from agent.services.state.row import to_service
from agent.services.state.unit_status import status
from agent.systemd.units import Unit

FAILED = Unit("clusterware-x.service", active_state="failed", sub_state="failed", file_state="enabled", result="signal")


@pytest.mark.parametrize(
    ("active_state", "main_pid", "expected"),
    [
        ("active", 0, "up"),
        ("active", 7, "up"),
        ("reloading", 7, "up"),
        ("activating", 7, "up"),
        ("activating", 0, "down"),
        ("deactivating", 7, "down"),
        ("inactive", 0, "down"),
        ("failed", 0, "down"),
        ("maintenance", 7, "down"),
        ("a-state-to-come", 7, "down"),
    ],
)
def test_up_is_active_reloading_or_activating_with_a_process(active_state: str, main_pid: int, expected: str) -> None:
    assert status(Unit("x.service", active_state=active_state, main_pid=main_pid)) == expected


def test_a_failed_service_has_a_time_and_no_pid() -> None:
    made = to_service(ServiceFacts(replace(FAILED, since=1_795_459_113_933_700, restarts=3)))
    assert (made.name, made.unit, made.status) == ("clusterware-x", "clusterware-x.service", "down")
    assert made.since == "2026-11-23T18:38:33.933Z"
    assert made.pid is None
    assert (made.enabled, made.restarts, made.result) == ("enabled", 3, "signal")


def test_times_always_have_milliseconds() -> None:
    assert to_service(ServiceFacts(replace(FAILED, since=1_795_459_113_000_000))).since == "2026-11-23T18:38:33.000Z"


def test_an_unknown_time_is_null() -> None:
    assert to_service(ServiceFacts(FAILED)).since is None


@pytest.mark.parametrize("name", ["httpd", "clusterware-*", "x@1", "a.b"])
def test_names_and_patterns_get_their_suffix_once(name: str) -> None:
    assert full_name(name) == full_name(full_name(name)) == f"{name}.service"
    assert short_name(full_name(name)) == name


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, True),
        ({"active_state": "inactive"}, True),
        ({"file_state": "disabled"}, False),
        ({"type": "oneshot"}, True),
        ({"type": "oneshot", "active_state": "inactive"}, False),
        ({"active_state": "inactive", "condition_met": False}, False),
        ({"active_state": "inactive", "job_id": 7}, False),
        ({"active_state": "deactivating", "job_id": 7}, True),
    ],
)
def test_being_down_is_a_fault_only_for_some_units(changes: dict[str, Any], *, expected: bool) -> None:
    assert to_service(ServiceFacts(replace(FAILED, **changes))).should_run is expected


def test_commands_are_quoted_for_a_shell() -> None:
    todo = str(advise_start(ServiceFacts(replace(FAILED, name=r"a\x2db.service"))))
    assert r"`cw-headctl services logs 'a\x2db'`" in todo
    assert r"`cw-headctl services start 'a\x2db'`" in todo
