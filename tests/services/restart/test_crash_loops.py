"""When restarts by systemd are a crash loop."""

from dataclasses import replace

import pytest

from agent.services.restart.crash_loops import CRASH_LOOP_WINDOW, CrashLoopDetector, is_crash_loop
from agent.systemd.units import Unit
from tests.support.fakes.clock import StillClock

UP = Unit("clusterware-x.service", active_state="active")


@pytest.mark.parametrize(
    ("unit", "restarts", "expected"),
    [
        (UP, [], False),
        (replace(UP, restarts=2), [990.0, 995.0], False),
        (replace(UP, restarts=3), [980.0, 990.0, 995.0], True),
        (replace(UP, restarts=3), [1000.0 - CRASH_LOOP_WINDOW, 990.0, 995.0], False),
        (replace(UP, active_state="activating"), [], False),
        (replace(UP, active_state="activating", restarts=1), [], True),
    ],
)
def test_many_recent_restarts_are_a_crash_loop(unit: Unit, restarts: list[float], *, expected: bool) -> None:
    assert is_crash_loop(unit, restarts, 1000.0) is expected


def test_a_manual_start_ends_a_crash_loop() -> None:
    loops, last = CrashLoopDetector(StillClock()), UP
    loops.on_change(None, UP)
    for number in range(1, 4):
        assert not loops.is_crash_looping(last)
        last, before = replace(UP, restarts=number), last
        loops.on_change(before, last)
    assert loops.is_crash_looping(last)
    loops.on_change(last, UP)
    assert not loops.is_crash_looping(UP)


def test_earlier_restarts_count_when_the_agent_starts() -> None:
    clock = StillClock()
    since = int((clock.now().timestamp() - 60) * 1e6)
    for age, expected in ((0, True), (CRASH_LOOP_WINDOW, False)):
        loops, unit = CrashLoopDetector(clock), replace(UP, restarts=50, since=since - int(age * 1e6))
        loops.on_change(None, unit)
        assert loops.is_crash_looping(unit) is expected
