"""Parsing and checking the body of POST /head/services."""

from contextlib import suppress
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.base.errors import InvalidValue
from agent.services.actions.request import ActionRequest, parse_request
from agent.services.state.unit_status import OWN_UNIT
from agent.services.wire import ServiceAction
from agent.systemd.units import Unit
from tests.support.examples import scale_examples

A, B = "clusterware-a.service", "clusterware-b.service"
NAMES = {A: A, B: B, "chronyd.service": "chrony.service", "chrony.service": "chrony.service", OWN_UNIT: OWN_UNIT}


def read(status: Any, services: Any, **more: Any) -> ActionRequest:
    return parse_request({"status": status, "services": services, **more}, NAMES)


def faults(body: dict[str, Any]) -> list[tuple[str, str]]:
    with pytest.raises(InvalidValue) as refused:
        parse_request(body, NAMES)
    return [(fault.field, fault.reason) for fault in refused.value.field_errors]


@pytest.mark.parametrize("status", ["start,stop,start", " Start, STOP; start,", "start start stop start"])
def test_actions_run_in_order_and_only_a_direct_repetition_is_dropped(status: str) -> None:
    actions = ServiceAction.START, ServiceAction.STOP, ServiceAction.START
    assert read(status, ["clusterware-a", B]) == ActionRequest(actions, (A, B))


@pytest.mark.parametrize("word", ["start", "stop", "restart", "enable", "disable", "reload"])
def test_all_documented_actions_are_accepted(word: str) -> None:
    assert read(word, ["clusterware-a"]).actions == (ServiceAction(word),)


def test_a_unit_that_is_named_twice_counts_once() -> None:
    assert read("start", ["clusterware-a", A, "chrony", "chronyd"]).units == (A, "chrony.service")


def test_an_alias_selects_its_unit() -> None:
    assert read("start", ["chronyd"]).units == ("chrony.service",)


@pytest.mark.parametrize(
    ("body", "field", "reason"),
    [
        ({}, "services", "must be a list"),
        ({"services": ["clusterware-a"]}, "status", "must be text"),
        ({"status": ["start"], "services": ["clusterware-a"]}, "status", "must be text"),
        ({"status": 7, "services": ["clusterware-a"]}, "status", "must be text"),
        ({"status": "", "services": ["clusterware-a"]}, "status", "'' is not one of"),
        ({"status": "stop,start," * 51, "services": ["clusterware-a"]}, "status", "at most 100"),
        ({"status": "start,kill", "services": ["clusterware-a"]}, "status", "'kill' is not one of"),
        ({"status": "start", "services": []}, "services", "at least one"),
        ({"status": "start", "services": "clusterware-a"}, "services", "must be a list"),
        ({"status": "start", "services": {"clusterware-a": 1}}, "services", "must be a list"),
        ({"status": "start", "services": [None]}, "services[0]", "must be text"),
        ({"status": "start", "services": ["clusterware-a", "sshd"]}, "services[1]", "no service sshd"),
        ({"status": "start", "services": [""]}, "services[0]", "no service ''"),
        ({"status": "start", "services": ["clusterware-a", "x*"]}, "services[1]", "no service matches 'x*'"),
        ({"status": "start", "services": ["*"] * 101}, "services", "more than 100 patterns"),
        ({"status": "start", "services": ["clusterware-a"], "force": True}, "force", "unknown"),
        (
            {"status": "stop", "services": ["clusterware-head-agent"]},
            "status",
            "only start, restart and reload, not stop",
        ),
        ({"status": "restart,disable", "services": ["clusterware-head-agent"]}, "status", "not disable"),
    ],
)
def test_an_error_names_its_field_and_the_allowed_values(body: dict[str, Any], field: str, reason: str) -> None:
    assert any(f == field and reason in r for f, r in faults(body)), faults(body)


def test_all_errors_are_reported_at_once() -> None:
    assert [field for field, _ in faults({"status": "kill", "services": [1, "x"], "y": 1})] == [
        "services[0]",
        "services[1]",
        "status",
        "y",
    ]


def test_the_agent_allows_restart_and_reload() -> None:
    request = read("reload,restart", ["clusterware-head-agent", "clusterware-a"])
    assert request.includes_agent


@pytest.mark.parametrize("file_state", ["disabled", "enabled-runtime", "masked", ""])
def test_enable_is_refused_if_it_would_change_the_unit_of_the_agent(file_state):
    body = {"status": "enable", "services": [OWN_UNIT]}
    with pytest.raises(InvalidValue, match="not enable"):
        parse_request(body, NAMES, lambda name: Unit(name, file_state=file_state))


def test_a_pattern_leaves_out_the_units_of_the_agent() -> None:
    etcd = "clusterware-head-agent-etcd.service"
    request = parse_request({"status": "stop", "services": ["clusterware-*", "*-a"]}, NAMES | {etcd: etcd})
    assert (request.units, set(request.left_out)) == ((A, B), {OWN_UNIT, etcd})


@pytest.mark.parametrize(
    ("status", "unit", "is_selected"),
    [
        ("restart", Unit(A, active_state="active"), True),
        ("restart", Unit(A, active_state="activating"), True),
        ("restart", Unit(A, active_state="failed"), True),
        ("restart", Unit(A, active_state="failed", stop_requested=True), False),
        ("restart", Unit(A, active_state="failed", type="oneshot"), False),
        ("restart", Unit(A, active_state="deactivating"), False),
        ("restart", Unit(A), False),
        ("enable,restart", Unit(A), False),
        ("reload", Unit(A, active_state="failed"), False),
        ("start,reload", Unit(A), True),
        ("enable", Unit(A), True),
    ],
)
def test_a_restart_by_pattern_starts_no_stopped_service(status: str, unit: Unit, *, is_selected: bool) -> None:
    request = parse_request({"status": status, "services": ["*-a"]}, NAMES, lambda _: unit)
    assert (A in request.units, A in request.left_out) == (is_selected, not is_selected)


@pytest.mark.parametrize(
    ("status", "fields", "is_selected"),
    [
        ("start", {"file_state": "enabled"}, True),
        ("start", {"file_state": "disabled"}, False),
        ("stop,start", {"file_state": "disabled"}, False),
        ("stop,start", {"file_state": "disabled", "active_state": "active"}, True),
        ("enable,start", {"file_state": "disabled"}, True),
        ("start", {"file_state": "static", "type": "simple"}, True),
        ("start", {"file_state": "static", "type": "oneshot"}, False),
        ("stop", {"file_state": "static", "type": "oneshot"}, True),
    ],
)
def test_a_start_by_pattern_starts_no_standby_and_no_cleanup(status, fields, is_selected):
    request = parse_request({"status": status, "services": ["*-a"]}, NAMES, lambda _: Unit(A, **fields))
    assert (A in request.units, A in request.left_out) == (is_selected, not is_selected)
    assert A in parse_request({"status": status, "services": [A]}, NAMES, lambda _: Unit(A, **fields)).units


@pytest.mark.parametrize("services", [["*-a", "clusterware-a"], ["clusterware-a", "*-a"]])
def test_a_name_selects_what_a_pattern_leaves_out(services: list[str]) -> None:
    assert read("restart", services) == ActionRequest((ServiceAction.RESTART,), (A,))


def test_the_list_of_errors_is_limited() -> None:
    errors = faults({"status": "start", "services": ["x" * 10_000] * 5_000})
    assert len(errors) == 20
    assert max(len(reason) for _, reason in errors) < 200


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner),
    max_leaves=10,
)


@settings(max_examples=scale_examples(40))
@given(st.dictionaries(st.sampled_from(["status", "services", "x"]) | st.text(), JSON))
def test_any_body_is_parsed_or_refused(body: dict[str, Any]) -> None:
    with suppress(InvalidValue):
        request = parse_request(body, NAMES)
        assert request.actions
        assert request.units
