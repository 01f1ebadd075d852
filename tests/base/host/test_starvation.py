"""When the agent counts as starved."""

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.base.host.starvation import MEMORY, Starvation, StarvationMeter, ThreadUsage, read_thread_usage
from tests.support.fakes.clock import StillClock

Period = tuple[float, float, float, int]
"""The seconds between two samples, and what they add to the usage."""
IDLE = (1, 0.005, 0, 0)
STARVED = (1, 0.016, 0.98, 0)


def measure(periods: list[Period]) -> Starvation | None:
    clock = StillClock()
    usages = [ThreadUsage()]
    meter = StarvationMeter(clock, lambda: usages[-1])
    for seconds, *added in periods:
        clock.move(seconds)
        usages.append(ThreadUsage(*map(sum, zip(usages[-1], added, strict=True))))
        meter.measure()
    return meter.measure()


@pytest.mark.parametrize(
    ("periods", "is_paging"),
    [
        pytest.param([STARVED] * 2, False, id="for as long as a check may take"),
        pytest.param([(9, 0.01, 8, 0)], False, id="one long wait"),
        pytest.param([STARVED] * 3 + [IDLE] * 20, False, id="recently"),
        pytest.param([(4, 0.05, 0, 500)], True, id="swapping"),
        pytest.param([STARVED] * 3 + [IDLE] * int(MEMORY + 3), None, id="long ago"),
        pytest.param([(1, 0.002, 0.1, 0)] * 9, None, id="high load, and little to do"),
        pytest.param([(1, 0.2, 0.8, 0)] * 9, None, id="busy, with a fair share"),
        pytest.param([(60, 0.01, 0, 3)], None, id="stopped"),
        pytest.param([(1, 0.01, 0, 500)] * 9, None, id="page faults without a delay"),
        pytest.param([(900, 9, 50, 0), (1, 0, -50, 0), (1, 0, 50, 0), IDLE, IDLE], None, id="a failed read"),
    ],
)
def test_starvation_needs_long_waits_and_little_progress(periods: list[Period], *, is_paging: bool | None) -> None:
    starvation = measure([IDLE] * 60 + periods)
    assert (starvation and starvation.is_paging) is is_paging


@given(st.lists(st.tuples(st.floats(0, 100), st.floats(0, 0.39))))
def test_an_agent_that_mostly_sleeps_is_never_starved(shares: list[tuple[float, float]]) -> None:
    assert measure([(seconds, 0, seconds * share, 0) for seconds, share in shares]) is None


def test_the_wait_is_the_second_field_of_schedstat_which_may_be_absent(tmp_path: Path) -> None:
    file = tmp_path / "schedstat"
    assert read_thread_usage(file).runnable == 0
    file.write_text("1819784 2500000000 4\n")
    assert read_thread_usage(file).runnable == 2.5
    assert read_thread_usage().running > 0
