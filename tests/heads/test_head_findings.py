"""Findings about heads: states, heartbeats, versions, clocks, and certificates."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from agent.doctor.finding import Level
from agent.heads.certificate_findings import check_certificate
from agent.heads.clock_findings import FAIL_CLOCK_OFFSET, WARN_CLOCK_OFFSET, check_clocks, clock_offset
from agent.heads.findings import HeadFacts, check_head_states, check_heartbeats, check_versions
from agent.heartbeat.planned_stops import PlannedStop

ME, A, B, C = "me", "a", "b", "c"
TIMEOUT = 5.0
NOW = datetime(2026, 11, 24, tzinfo=UTC)
FIREWALL = "open the ports"


def head(uid: str, state: str = "up", heard_by: dict[str, float] | None = None, **more: Any) -> HeadFacts:
    everybody = {other: 0.5 for other in (ME, A, B) if other != uid}
    fields = {"version": "0.2.0", "seconds_in_state": 60.0, **more}
    return HeadFacts(uid, uid, state, everybody if heard_by is None else heard_by, **fields)


def test_heads_that_are_up_are_counted() -> None:
    (finding,) = check_head_states(ME, [head(ME), head(A), head(B)], "majority", FIREWALL)
    assert (finding.level, finding.detail) == (Level.OK, "3 of 3 up")


@pytest.mark.parametrize(
    ("state", "level"), [("down", Level.FAILED), ("suspect", Level.WARNING), ("unknown", Level.WARNING)]
)
def test_a_head_that_is_not_up_is_named(state: str, level: Level) -> None:
    (finding,) = check_head_states(ME, [head(ME), head(A), head(B, state)], "majority", FIREWALL)
    assert (finding.subject, finding.level) == (B, level)
    assert "systemctl status clusterware-head-agent" in str(finding.todo)


@pytest.mark.parametrize("state", ["suspect", "down"])
def test_a_firewall_of_this_head_is_named(state: str) -> None:
    """etcd-io/etcd#8377: this head accepts no connections. The others stay suspect here, although they are well."""
    (finding,) = check_head_states(ME, [head(ME), head(A, state, answers=True)], "majority", FIREWALL)
    assert FIREWALL in str(finding.todo)


def test_a_head_without_a_verdict_is_no_finding() -> None:
    (finding,) = check_head_states(ME, [head(ME), head(A, "unknown", seconds_in_state=None)], "majority", FIREWALL)
    assert finding.level is Level.OK


def test_a_head_without_quorum_may_be_cut_off() -> None:
    first, *others = check_head_states(ME, [head(ME), head(A, "unknown"), head(B, "unknown")], "minority", FIREWALL)
    assert (first.subject, first.level) == ("this head", Level.FAILED)
    assert [finding.level for finding in others] == [Level.WARNING, Level.WARNING]


def test_a_head_registered_by_hand_is_only_a_warning() -> None:
    (finding,) = check_head_states(ME, [head(ME), head(A, "down", has_agent=False)], "majority", FIREWALL)
    assert finding.level is Level.WARNING
    assert "by hand" in finding.detail


@pytest.mark.parametrize("age", [TIMEOUT, 100.0, None])
def test_a_link_that_works_in_one_direction_names_both_heads(age: float | None) -> None:
    heard_by = {ME: 0.5, **({} if age is None else {B: age})}
    (finding,) = check_heartbeats(ME, [head(ME), head(A, heard_by=heard_by), head(B)], TIMEOUT, 1)
    assert (finding.subject, finding.level) == (A, Level.WARNING)
    assert f"not heard by {B}" in finding.detail


def test_old_reports_of_a_head_blame_no_third_head() -> None:
    """etcd-io/etcd#8129: only the link between two heads is cut. This head does not know whom the other one hears."""
    heads = [head(ME), head(A, heard_by={ME: 15.0, B: 0.5}), head(B, heard_by={ME: 0.5, A: 15.0})]
    assert [finding.subject for finding in check_heartbeats(ME, heads, TIMEOUT, 1)] == [A]


def test_heads_that_are_down_need_not_be_heard() -> None:
    heads = [head(ME, heard_by={B: 0.1}), head(A, "down", heard_by={}), head(B)]
    assert check_heartbeats(ME, heads, TIMEOUT, 1)[0].level is Level.OK


@pytest.mark.parametrize(
    ("seconds_in_state", "level"), [(0.0, Level.OK), (2.4, Level.OK), (2.5, Level.WARNING), (-1, Level.WARNING)]
)
def test_a_new_head_gets_time_to_connect(seconds_in_state: float, level: Level) -> None:
    heads = [head(ME), head(A, heard_by={}, seconds_in_state=seconds_in_state)]
    assert check_heartbeats(ME, heads, TIMEOUT, 1)[0].level is level


def test_a_head_with_a_newer_protocol_is_not_expected_to_hear_others() -> None:
    heads = [head(ME, heard_by={A: 0.1}), head(A, heard_by={ME: 0.1}), head(B, protocol=2)]
    assert check_heartbeats(ME, heads, TIMEOUT, 1)[0].level is Level.OK
    assert check_heartbeats(ME, heads, TIMEOUT, 2)[0].level is Level.WARNING


def test_a_head_that_does_not_answer_requests_is_a_warning() -> None:
    (finding,) = check_heartbeats(ME, [head(ME), head(A, request_error="it refused"), head(B)], TIMEOUT, 1)
    assert (finding.subject, finding.level) == (A, Level.WARNING)
    assert "it refused" in finding.detail


@pytest.mark.parametrize(
    ("version", "protocol", "level"),
    [
        ("0.2.0", 1, Level.OK),
        (None, None, Level.OK),
        ("0.2.1", 1, Level.WARNING),
        ("0.1.0", 1, Level.WARNING),
        ("0.3.0", 1, Level.WARNING),
        ("0.4.0", 1, Level.FAILED),
        ("1.2.0", 1, Level.FAILED),
        ("unreadable", 1, Level.FAILED),
        ("0.3.0", 2, Level.WARNING),
    ],
)
def test_only_adjacent_versions_are_compatible(version: str | None, protocol: int | None, level: Level) -> None:
    (finding,) = check_versions(ME, [head(ME), head(A, version=version, protocol=protocol)], 1)
    assert finding.level is level


@pytest.mark.parametrize(
    ("other", "level"), [("0.9.0", Level.WARNING), ("0.11.0", Level.WARNING), ("0.1.0", Level.FAILED)]
)
def test_versions_are_compared_as_numbers(other, level):
    (finding,) = check_versions(ME, [head(ME, version="0.10.0"), head(A, version=other)], 1)
    assert finding.level is level


@pytest.mark.parametrize(
    ("offsets", "found"),
    [
        ({}, [("this head", Level.OK)]),
        ({A: WARN_CLOCK_OFFSET - 0.1}, [("all heads", Level.OK)]),
        ({A: WARN_CLOCK_OFFSET}, [(A, Level.WARNING)]),
        ({A: -FAIL_CLOCK_OFFSET}, [(A, Level.FAILED)]),
        ({A: 0.3, B: -0.4}, [("all heads", Level.OK)]),
        ({A: 0.0, B: 86400.0}, [(B, Level.FAILED)]),
        ({A: 86400.0, B: 86400.2}, [("this head", Level.FAILED)]),
        ({A: 0.0, B: 10.0, C: -10.0}, [(B, Level.WARNING), (C, Level.WARNING)]),
    ],
)
def test_the_clock_that_is_wrong_is_named(offsets: dict[str, float], found: list[tuple[str, Level]]) -> None:
    assert [(finding.subject, finding.level) for finding in check_clocks(ME, offsets)] == found


def test_of_two_clocks_either_may_be_wrong() -> None:
    (finding,) = check_clocks(ME, {A: 3600.0})
    assert "1 hour ahead of" in finding.detail
    assert "there or here" in str(finding.todo)


@pytest.mark.parametrize(("date", "offset"), [(1000.0, 0.0), (1060.0, 60.0), (940.0, -60.0)])
def test_a_clock_offset_is_read_from_a_date_in_whole_seconds(date: float, offset: float) -> None:
    assert clock_offset(date, 1000.4, 1000.6) == pytest.approx(offset)


@pytest.mark.parametrize("offset", [86399.2, 86400.8])
def test_a_clock_offset_is_rounded_to_minutes(offset: float) -> None:
    assert "1 day ahead" in check_clocks(ME, {A: offset})[0].detail


@pytest.mark.parametrize(
    ("days", "level", "words"),
    [
        (26, Level.OK, "valid for 26 days"),
        (24, Level.WARNING, "expires in 24 days"),
        (6, Level.FAILED, "expires in 6 days"),
        (0, Level.FAILED, "expired 0 s ago"),
        (-1, Level.FAILED, "expired 1 day ago"),
    ],
)
def test_a_certificate_that_was_not_renewed_is_a_finding(days: float, level: Level, words: str) -> None:
    finding = check_certificate("this head", NOW + timedelta(days=days), NOW)
    assert (finding.subject, finding.level) == ("certificate of this head", level)
    assert words in finding.detail


@pytest.mark.parametrize("state", ["down", "suspect"])
def test_the_firewall_is_not_blamed_for_a_head_that_comes_back(state: str) -> None:
    returning = head(A, state, answers=True, may_be_returning=True)
    (finding,) = check_head_states(ME, [head(ME), returning], "majority", FIREWALL)
    assert (finding.level, finding.cause) == ("warning", "head-not-up")


STOP = PlannedStop(NOW, NOW + timedelta(minutes=10))


@pytest.mark.parametrize(
    ("state", "cause"), [("down", "head-down"), ("suspect", "head-down"), ("unknown", "head-not-up")]
)
def test_a_planned_stop_is_a_warning_with_its_time(state: str, cause: str) -> None:
    (finding,) = check_head_states(ME, [head(ME), head(A, state, stop=STOP)], "majority", FIREWALL)
    assert (finding.level, finding.cause) == (Level.WARNING, cause)
    assert "stopped cleanly at 2026-11-24T00:00:00" in finding.detail
    assert "evict" not in str(finding.todo)


@pytest.mark.parametrize(
    "back",
    [
        head(A, "down", stop=STOP, answers=True, may_be_returning=True),
        head(A, "down", is_returning=True),
        head(A, "suspect", is_returning=True),
        head(A, heard_by={}, is_returning=True),
        head(A, request_error="it refused", is_returning=True),
    ],
)
def test_a_head_that_returns_from_a_planned_stop_is_no_finding(back: HeadFacts) -> None:
    heads = [head(ME), back, head(B)]
    findings = check_head_states(ME, heads, "majority", FIREWALL) + check_heartbeats(ME, heads, TIMEOUT, 1)
    assert {finding.level for finding in findings} == {Level.OK}


def test_a_planned_stop_hides_no_firewall_after_the_reboot() -> None:
    (finding,) = check_head_states(ME, [head(ME), head(A, "down", stop=STOP, answers=True)], "majority", FIREWALL)
    assert (finding.level, finding.cause) == (Level.FAILED, "heartbeats-blocked")


def test_a_missing_answer_is_no_evidence_of_load() -> None:
    (finding,) = check_heartbeats(ME, [head(ME), head(A, request_error="it refused"), head(B)], TIMEOUT, 1)
    assert "load" not in str(finding.todo)
