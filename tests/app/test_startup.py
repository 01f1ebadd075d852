"""The starts of an agent that crashes are delayed."""

from __future__ import annotations

from agent.app.startup import MAX_DELAY, START_WINDOW, UNDELAYED_STARTS, start_delay


def test_the_first_starts_are_not_delayed() -> None:
    for earlier in range(UNDELAYED_STARTS):
        assert start_delay([0.0] * earlier, now=1.0) == 0


def test_the_delay_doubles_up_to_a_limit() -> None:
    pauses = [start_delay([0.0] * (UNDELAYED_STARTS + more), now=1.0) for more in range(7)]
    assert pauses == [2, 4, 8, 16, MAX_DELAY, MAX_DELAY, MAX_DELAY]


def test_old_starts_do_not_count() -> None:
    assert start_delay([0.0] * 20, now=START_WINDOW) == 0
    assert start_delay([5000.0] * 20, now=100.0) == 0
