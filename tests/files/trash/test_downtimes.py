"""A file expires when the agent has run for `trash_ttl` since its removal."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.doctor.finding import Level
from agent.files.file_entries import TrashedFile
from agent.files.findings import DAY
from agent.files.trash.expiry import ClockReading, Downtime, select_expired
from tests.files.trash.clocked_head import HOUR, WEEK, Head
from tests.support.fakes.memory_files import SECOND

MONTH = 30 * DAY


async def start():
    head = Head()
    head.agent.synchronized = True
    await head.remove("old")
    await head.run(DAY)
    return head


async def stop_for(head, seconds):
    head.jump(seconds)
    head.restart()
    head.agent.synchronized = True
    await head.run(0)


async def check_expires_in(head, seconds):
    await head.run(seconds - 1)
    assert "old" in head.trash
    assert await head.agent.leftovers.list_leftovers() == []
    await head.run(1)
    assert "old" not in head.trash


@pytest.mark.parametrize("downtimes", [[MONTH], [HOUR], [3 * DAY, 0], [DAY, MONTH, DAY]])
async def test_a_downtime_postpones_the_expiry_and_changes_no_slot_or_time(downtimes):
    head = await start()
    before = await head.store.list_trash()
    for seconds in downtimes:
        await stop_for(head, seconds)
        await head.run(DAY)
        assert (await head.examine("trash")).level is Level.OK
    assert await head.store.list_trash() == before
    await check_expires_in(head, WEEK - DAY * (1 + len(downtimes)))


async def test_the_trash_is_not_overdue_before_its_first_run_after_a_downtime():
    head = await start()
    head.jump(MONTH)
    head.restart()
    assert (await head.examine("trash")).level is Level.OK


async def test_a_restart_before_the_next_run_is_no_downtime():
    """Otherwise an agent that restarts every few minutes would never report that its trash is overdue."""
    head = await start()
    await stop_for(head, 540)
    await check_expires_in(head, WEEK - DAY - 540)


async def test_a_downtime_before_the_removal_postpones_nothing_and_is_forgotten():
    head = Head()
    await head.run(0)
    await stop_for(head, MONTH)
    await head.remove("old")
    await check_expires_in(head, WEEK)
    assert head.state.content == {"downtimes": ()}


async def test_a_trash_that_is_in_the_way_goes_an_hour_after_the_start():
    head = Head()
    head.agent.synchronized = True
    await head.remove("old")
    await head.run(0)
    head.store.full = 91.0
    await stop_for(head, 3 * DAY)
    await check_expires_in(head, HOUR)


async def test_a_downtime_outlasts_a_later_jump():
    head = await start()
    await stop_for(head, 3 * DAY)
    await head.run(DAY)
    head.jump(MONTH)
    await check_expires_in(head, WEEK - 2 * DAY)


async def test_a_downtime_counts_although_the_clock_has_booted_far_behind():
    head = await start()
    await stop_for(head, 3 * DAY - MONTH)
    head.jump(MONTH)
    await check_expires_in(head, WEEK - DAY)


async def test_a_clock_that_has_booted_far_ahead_does_not_stop_the_expiry():
    head = await start()
    await stop_for(head, 12 * MONTH)
    head.jump(-12 * MONTH)
    await head.run(2 * DAY)
    await stop_for(head, 0)
    await check_expires_in(head, WEEK - 3 * DAY)


async def test_a_downtime_is_saved_when_the_state_disk_has_room_again():
    head = await start()
    head.state.problem = "No space left on device"
    await stop_for(head, MONTH)
    head.state.problem = None
    await head.run(DAY)
    await stop_for(head, 0)
    await check_expires_in(head, WEEK - 2 * DAY)


@given(
    st.lists(st.tuples(st.integers(1, 100), st.integers(0, 300)), max_size=8), st.integers(1, 200), st.integers(1, 168)
)
def test_a_file_has_expired_exactly_if_the_agent_has_run_long_enough(history, last_run, ttl):
    """All times are hours. One file is removed at the start of each hour in which the agent runs."""
    hour = 3600 * SECOND
    now, downtimes, trash = 0, [], []
    for run, off in [*history, (last_run, 0)]:
        trash += [TrashedFile("file", "0001", 1, (now + number) * hour, 1) for number in range(run)]
        downtimes.append(Downtime((now + run) * hour, (now + run + off) * hour))
        now += run + off
    clock = ClockReading(now * hour, last_run * HOUR, is_synchronized=True, downtimes=downtimes[:-1])
    assert select_expired(trash, clock, ttl * HOUR) == trash[: max(len(trash) - ttl + 1, 0)]
