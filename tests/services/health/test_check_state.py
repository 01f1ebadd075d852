"""When a health check fails."""

import pytest

from agent.config import CheckConfig
from agent.services.health.check_state import CheckState, ProbeResult, add_result, initial_state, is_checked
from agent.systemd.units import Unit

CHECK = CheckConfig(tcp="localhost:1", failures=3, start_period=90.0)
REFUSED, ANSWERED = ProbeResult("refused"), ProbeResult()
LONG_AGO, NOW = -10_000.0, 1000.0


def attempts(*results: ProbeResult, started: float = LONG_AGO, each: float = 30.0) -> CheckState:
    """The state after these results, with `each` seconds between them."""
    state = CheckState(since=1, started_at=started)
    for number, result in enumerate(results):
        state = add_result(state, result, NOW + number * each, CHECK)
    return state


@pytest.mark.parametrize(
    ("results", "failed"),
    [
        ([], False),
        ([REFUSED] * 2, False),
        ([REFUSED] * 3, True),
        ([REFUSED] * 4, True),
        ([REFUSED, REFUSED, ANSWERED, REFUSED, REFUSED], False),
        ([REFUSED, REFUSED, REFUSED, ANSWERED], False),
    ],
)
def test_a_check_fails_after_enough_failures_in_a_row(results: list[ProbeResult], failed: object) -> None:
    assert attempts(*results).failed is failed


def test_failures_in_the_start_period_do_not_count() -> None:
    assert not attempts(*[REFUSED] * 3, started=NOW).failed
    assert attempts(*[REFUSED] * 4, started=NOW).failed


def test_the_start_period_ends_with_the_first_answer() -> None:
    assert attempts(ANSWERED, *[REFUSED] * 3, started=NOW, each=1.0).failed


def test_later_failures_keep_the_time_of_the_failure() -> None:
    assert attempts(*[REFUSED] * 3).failed_at == attempts(*[REFUSED] * 5).failed_at == NOW + 60


def test_an_answer_or_enough_failures_are_conclusive() -> None:
    assert [attempts(*results).is_conclusive for results in ([], [REFUSED], [ANSWERED], [REFUSED] * 3)] == [
        False,
        False,
        True,
        True,
    ]


@pytest.mark.parametrize(
    ("since", "started"),
    [(1_999_940 * 10**6, NOW - 60), (2_000_600 * 10**6, NOW), (0, NOW)],
    ids=["a minute ago", "the clock was set back", "systemd does not say"],
)
def test_the_start_time_is_older_than_the_agent(since: int, started: float) -> None:
    assert initial_state(Unit("a.service", since=since), NOW, 2_000_000.0).started_at == started


@pytest.mark.parametrize(
    ("unit", "checked"),
    [
        (Unit("a", active_state="active"), True),
        (Unit("a", active_state="active", job_id=5), False),
        (Unit("a", active_state="activating", main_pid=5), False),
        (Unit("a", active_state="deactivating"), False),
        (Unit("a", active_state="reloading"), False),
        (Unit("a", active_state="failed"), False),
        (Unit("a"), False),
    ],
)
def test_only_running_services_are_checked(unit: Unit, checked: object) -> None:
    assert is_checked(unit, paused=False) is checked
    assert not is_checked(unit, paused=True)
