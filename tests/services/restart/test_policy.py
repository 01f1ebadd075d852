"""The restart policy: each condition by itself, the back-off, and the hourly limit."""

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.config import ServicesConfig
from agent.services.restart.policy import HOUR, DecisionType, RestartContext, RestartDecision, decide_restart
from agent.services.state.unit_status import OWN_UNIT
from agent.systemd.units import Unit, UnitDetails

FAILED = Unit("clusterware-x.service", active_state="failed", sub_state="failed", file_state="enabled", result="signal")
SETTINGS = ServicesConfig(heal_backoff=10.0, heal_per_hour=3)
PREVENTED = UnitDetails(exit_description="exit status 9", restart_prevented=True)


def decided(
    unit: Unit = FAILED, now: float = 1e6, settings: ServicesConfig = SETTINGS, **around: Any
) -> RestartDecision:
    return decide_restart(unit, RestartContext(**around), settings, now)


@pytest.mark.parametrize(
    ("unit", "around", "reason"),
    [
        (replace(FAILED, name=OWN_UNIT), {}, "this agent"),
        (replace(FAILED, file_state="disabled"), {}, "not enabled (disabled)"),
        (replace(FAILED, file_state=""), {}, "no unit file"),
        (replace(FAILED, load_state="masked", file_state="masked"), {}, "masked"),
        (replace(FAILED, load_state="not-found"), {}, "not-found"),
        (replace(FAILED, type="oneshot"), {}, "one-shot"),
        (replace(FAILED, refuses_start=True), {}, "RefuseManualStart="),
        (replace(FAILED, active_state="active", refuses_start=True), {"cause": "its check"}, "RefuseManualStart="),
        (replace(FAILED, active_state="active", refuses_stop=True), {"cause": "its check"}, "RefuseManualStop="),
        (replace(FAILED, active_state="inactive"), {}, "has not failed"),
        (replace(FAILED, stop_requested=True), {}, "an operator stopped"),
        (FAILED, {"stopped_units": ["clusterware-y.service"]}, "would start clusterware-y too"),
        (FAILED, {"details": PREVENTED}, "RestartPreventExitStatus= names exit status 9"),
        (FAILED, {"details": UnitDetails(conflicts=("clusterware-y.service",))}, "would stop clusterware-y"),
        (replace(FAILED, job_id=7), {}, "a job"),
        (FAILED, {"system_state": "stopping"}, "shutting down"),
        (FAILED, {"system_state": "maintenance"}, "rescue mode"),
        (FAILED, {"pause_reason": "all restarts are paused until then"}, "all restarts are paused until then"),
    ],
)
def test_each_condition_prevents_a_restart(unit: Unit, around: dict[str, Any], reason: str) -> None:
    decision = decided(unit, **around)
    assert decision.type is DecisionType.NO_RESTART
    assert reason in decision.reason


def test_a_failed_service_that_refuses_only_a_stop_is_started() -> None:
    assert decided(replace(FAILED, refuses_stop=True)).type is DecisionType.RESTART


def test_the_policy_can_be_switched_off() -> None:
    assert "services.heal" in decided(settings=ServicesConfig(heal=False)).reason


@pytest.mark.parametrize("state", ["running", "degraded", "starting"])
def test_a_failed_service_is_restarted(state: str) -> None:
    assert decided(system_state=state).type is DecisionType.RESTART


def test_a_cause_replaces_only_condition_two() -> None:
    up = replace(FAILED, active_state="active")
    assert decided(up, cause="its check fails", details=PREVENTED) == RestartDecision(
        DecisionType.RESTART, "its check fails", decided(up, cause="its check fails").restart_at
    )
    assert decided(replace(up, file_state="disabled"), cause="its check fails").type is DecisionType.NO_RESTART
    assert decided(up, cause="its check fails", pause_reason="paused").type is DecisionType.NO_RESTART


@pytest.mark.parametrize("file_state", ["enabled", "enabled-runtime"])
def test_a_restart_waits_for_the_back_off(file_state: str) -> None:
    unit = replace(FAILED, file_state=file_state)
    assert decided(unit, 109.9, down_since=100.0).type is DecisionType.WAIT
    assert decided(unit, 109.9, down_since=100.0).restart_at == 110.0
    assert decided(unit, 110.0, down_since=100.0).type is DecisionType.RESTART


def test_the_back_off_doubles_with_each_restart() -> None:
    ends = [decided(now=100.0, down_since=100.0, restart_times=[90.0] * n).restart_at for n in range(3)]
    assert ends == [110.0, 120.0, 140.0]


def test_the_limit_holds_until_the_hour_is_over() -> None:
    restarts = [100.0, 200.0, 300.0]
    limited = decided(now=3699.0, down_since=400.0, restart_times=restarts)
    assert (limited.type, limited.restart_at) == (DecisionType.LIMIT_REACHED, 100.0 + HOUR)
    assert decided(now=3700.0, down_since=400.0, restart_times=restarts).type is DecisionType.RESTART


@given(
    gaps=st.lists(st.floats(0, 3 * HOUR), min_size=1, max_size=60),
    backoff=st.floats(1, HOUR),
    cap=st.integers(1, 100),
)
def test_restarts_never_exceed_the_hourly_limit(gaps: list[float], backoff: float, cap: int) -> None:
    settings = ServicesConfig(heal_backoff=backoff, heal_per_hour=cap)
    now, down_since = 0.0, 0.0
    restarts: list[float] = []
    for gap in gaps:
        now += gap
        decision = decided(now=now, settings=settings, down_since=down_since, restart_times=tuple(restarts))
        if decision.type is DecisionType.RESTART:
            assert now >= down_since + backoff
            restarts.append(now)
            down_since = now
        else:
            assert decision.restart_at is not None
            assert now < decision.restart_at <= now + HOUR + backoff
    for at in restarts:
        assert len([other for other in restarts if other <= at < other + HOUR]) <= cap
