"""When an fsync counts as slow."""

from hypothesis import given
from hypothesis import strategies as st

from agent.base.disks.fsync_meter import MEMORY, FsyncMeter
from tests.support.fakes.clock import StillClock


@given(st.lists(st.floats(0, 0.3)))
def test_quick_fsyncs_are_never_slow(durations: list[float]) -> None:
    clock = StillClock()
    meter = FsyncMeter(clock.monotonic)
    for seconds in durations:
        with meter.timing():
            clock.move(seconds)
        clock.move(10)
        assert meter.measure() is None


def test_a_slow_fsync_counts_while_it_waits_and_for_a_while_afterwards() -> None:
    clock = StillClock()
    meter = FsyncMeter(clock.monotonic)
    with meter.timing():
        clock.move(1)
        assert meter.measure() == 1
        clock.move(1)
    with meter.timing():
        clock.move(0.125)
    assert meter.measure() == 2
    clock.move(MEMORY)
    assert meter.measure() is None
