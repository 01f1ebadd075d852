"""No jump of the clock shortens the time of a file in the trash, and the trash still expires."""

import pytest

from agent.base.errors import Unavailable
from agent.doctor.finding import Level
from agent.files.findings import DAY
from tests.files.trash.clocked_head import HOUR, WEEK, Head

MONTH = 30 * DAY


async def start(*, is_synchronized: bool) -> Head:
    head = Head()
    head.agent.synchronized = is_synchronized
    await head.remove("old")
    return head


def restart_synchronized(head: Head) -> None:
    head.restart()
    head.agent.synchronized = True


async def check_expires_in(head: Head, seconds: float) -> None:
    await head.run(seconds - 1)
    assert "old" in head.trash
    assert await head.agent.leftovers.list_leftovers() == []
    await head.run(1)
    assert "old" not in head.trash


@pytest.mark.parametrize("restart", ["never", "before the jump", "before the next run", "after the next run"])
async def test_a_time_server_corrects_a_clock_that_was_behind(restart: str) -> None:
    head = await start(is_synchronized=False)
    if restart == "before the jump":
        head.restart()
        await head.run(0)
    head.jump(MONTH)
    head.agent.synchronized = True
    if restart == "after the next run":
        await head.run(0)
    if restart.endswith("next run"):
        restart_synchronized(head)
    await head.run(0)
    assert (await head.examine("trash")).level is Level.OK
    await check_expires_in(head, WEEK)


async def test_a_clean_does_not_trust_a_time_that_no_run_has_corrected() -> None:
    head = await start(is_synchronized=False)
    head.jump(MONTH)
    restart_synchronized(head)
    await head.agent.leftovers.list_leftovers()
    head.store.move(2 * HOUR)
    head.clock.move(2 * HOUR)
    assert await head.agent.leftovers.list_leftovers() == []


@pytest.mark.parametrize("restarts", [False, True])
async def test_a_synchronized_clock_jumps(*, restarts: bool) -> None:
    head = await start(is_synchronized=True)
    await head.run(DAY)
    head.jump(MONTH)
    await head.run(0)
    if restarts:
        restart_synchronized(head)
    await check_expires_in(head, WEEK - DAY)


async def test_a_jump_counts_although_the_references_are_unknown() -> None:
    head = await start(is_synchronized=True)
    head.jump(MONTH)
    head.references.away = "the platform does not answer"
    await head.run(0)
    head.references.away = None
    restart_synchronized(head)
    await check_expires_in(head, WEEK)


async def test_a_jump_counts_although_the_store_fails_just_then() -> None:
    head = await start(is_synchronized=True)
    head.jump(MONTH)
    head.store.fails_to_list = True
    with pytest.raises(Unavailable):
        await head.agent.service.trash.maintain()
    head.store.fails_to_list = False
    await check_expires_in(head, WEEK)


async def test_a_jump_counts_that_comes_before_the_news_of_the_time_server() -> None:
    head = await start(is_synchronized=True)
    head.agent.synchronized = False
    head.jump(MONTH)
    await head.run(0)
    restart_synchronized(head)
    await check_expires_in(head, WEEK)


async def test_daily_jumps_neither_shorten_nor_prolong_the_time() -> None:
    head = await start(is_synchronized=True)
    for _ in range(6):
        await head.run(DAY)
        head.jump(8 * HOUR)
    await check_expires_in(head, DAY)


async def test_a_clock_that_boots_far_behind_takes_no_age_from_a_file() -> None:
    head = await start(is_synchronized=True)
    await head.run(DAY)
    head.jump(-MONTH)
    head.restart()
    await head.run(0)
    head.jump(MONTH)
    head.agent.synchronized = True
    await check_expires_in(head, WEEK - DAY)


async def test_a_time_server_that_finds_the_clock_right_takes_no_age_from_a_file() -> None:
    head = await start(is_synchronized=False)
    await head.run(2 * DAY)
    head.agent.synchronized = True
    await head.run(0)
    restart_synchronized(head)
    await check_expires_in(head, WEEK - 2 * DAY)


@pytest.mark.parametrize("is_synchronized", [False, True])
async def test_a_full_disk_frees_itself_an_hour_after_a_jump(*, is_synchronized: bool) -> None:
    head = await start(is_synchronized=is_synchronized)
    head.store.full = 91.0
    head.jump(MONTH)
    head.agent.synchronized = True
    await check_expires_in(head, HOUR)


async def test_a_clock_that_is_set_ahead_and_back_by_hand_does_not_block_a_full_disk() -> None:
    head = await start(is_synchronized=True)
    head.agent.synchronized = False
    head.store.full = 91.0
    head.jump(MONTH)
    await head.run(0)
    head.jump(-MONTH)
    await check_expires_in(head, HOUR)


async def test_a_small_jump_does_not_end_the_doubt_about_a_time() -> None:
    head = await start(is_synchronized=False)
    head.jump(MONTH)
    head.restart()
    await head.run(0)
    head.jump(HOUR)
    head.agent.synchronized = True
    await check_expires_in(head, WEEK)
