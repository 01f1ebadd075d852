"""The trash of a head whose clock is not synchronized, and what the findings say about it."""

import asyncio

import pytest

from agent.doctor.finding import Level
from agent.files.findings import DAY
from tests.files.trash.clocked_head import HOUR, WEEK, Head
from tests.support.waiting import wait_for

YEAR = 365 * DAY


@pytest.fixture
async def head() -> Head:
    head = Head()
    await head.remove("old")
    return head


async def test_the_trash_expires_without_a_time_server(head: Head) -> None:
    await head.run(DAY)
    await head.remove("young")
    await head.run(WEEK - DAY - 1)
    assert head.trash == {"old", "young"}
    await head.run(1)
    assert head.trash == {"young"}


async def test_a_full_disk_deletes_the_trash_after_a_steady_hour(head: Head) -> None:
    head.store.full = 91.0
    await head.run(HOUR - 1)
    assert head.trash == {"old"}
    await head.remove("young")
    await head.run(1)
    assert head.trash == {"young"}


@pytest.mark.parametrize(("full", "period"), [(50.0, WEEK), (91.0, HOUR)])
async def test_no_jump_shortens_the_time_of_a_file(head: Head, full: float, period: float) -> None:
    head.store.full = full
    await head.run(60)
    head.jump(YEAR)
    await head.run(period - 1)
    assert head.trash == {"old"}
    await head.run(1)
    assert not head.trash


@pytest.mark.parametrize("full", [50.0, 91.0])
async def test_a_file_that_is_removed_after_a_jump_during_the_expiry_stays(head: Head, full: float) -> None:
    await head.agent.wait(WEEK)
    head.store.full = full

    async def jump_and_remove() -> None:
        head.jump(-YEAR)
        await head.remove("young")

    head.store.interruption = jump_and_remove
    await head.agent.service.trash.maintain()
    assert "young" in head.trash


async def test_a_file_from_the_future_gets_no_new_time(head: Head) -> None:
    (removed,) = await head.store.list_trash()
    head.jump(-YEAR)
    await head.run(2 * WEEK)
    assert await head.store.list_trash() == [removed]


async def test_with_a_time_server_it_gets_one_after_a_steady_hour(head: Head) -> None:
    (removed,) = await head.store.list_trash()
    head.agent.synchronized = True
    head.store.full = 91.0
    head.jump(-YEAR)
    await head.run(HOUR - 1)
    assert await head.store.list_trash() == [removed]
    assert "not synchronized" not in (await head.examine("disk")).detail
    await head.run(1)
    assert [file.deleted_at for file in await head.store.list_trash()] == [head.store.time]


async def test_a_clean_deletes_the_trash_after_a_steady_ttl(head: Head) -> None:
    head.jump(YEAR)
    await head.agent.wait(WEEK - 1)
    assert await head.agent.leftovers.list_leftovers() == []
    await head.agent.wait(1)
    assert [one.target for one in await head.agent.leftovers.list_leftovers()] == ["1/old"]


@pytest.mark.parametrize("ttl", [WEEK, 60 * DAY])
@pytest.mark.parametrize("event", ["restart", "jump"])
async def test_a_trash_that_waits_for_a_steady_ttl_is_not_overdue(head: Head, event: str, ttl: float) -> None:
    head.agent.set(trash_ttl=ttl)
    await head.run(ttl - HOUR)
    if event == "restart":
        head.restart()
        head.agent.set(trash_ttl=ttl)
    else:
        head.jump(300)
    await head.run(ttl - 60)
    assert (await head.examine("trash")).level is Level.OK
    await head.agent.wait(600)  # The next run is due.
    assert head.trash == {"old"}
    assert (await head.examine("trash")).level is Level.OK


async def test_a_trash_that_never_gets_a_steady_ttl_is_overdue(head: Head) -> None:
    for _ in range(4):
        head.restart()
        await head.run(4 * DAY)
    finding = await head.examine("trash")
    assert finding.cause == "trash-overdue"
    assert "not synchronized, so the agent must first run for 7 days without a restart" in finding.detail


async def test_the_clock_does_not_excuse_a_trash_that_stays_for_another_reason(head: Head) -> None:
    await head.run(DAY)
    head.references.away = "the platform does not answer"
    await head.run(WEEK + HOUR)
    finding = await head.examine("trash")
    assert finding.cause == "trash-overdue"
    assert "cannot tell which files are needed" in finding.detail


async def test_a_synchronized_head_has_no_longer_grace(head: Head) -> None:
    head.agent.synchronized = True
    await head.run(WEEK - HOUR)
    head.restart()
    head.agent.synchronized = True
    await head.run(60)
    head.references.away = "the platform does not answer"
    await head.run(2 * DAY)
    assert (await head.examine("trash")).cause == "trash-overdue"


@pytest.mark.parametrize("clock", ["synchronized", "not synchronized"])
async def test_a_nearly_full_disk_says_that_restarts_keep_its_trash(clock: str) -> None:
    head = Head()
    head.agent.synchronized = clock == "synchronized"
    await head.remove("old")
    head.store.full = 91.0
    await head.run(HOUR / 2)
    assert "trash" not in (await head.examine("disk")).detail  # Every file gets its first hour.
    for _ in range(3):
        head.restart()
        head.agent.synchronized = clock == "synchronized"
        await head.run(HOUR / 2)
        finding = await head.examine("disk")
        assert finding.cause == "disk-nearly-full"
        assert "the agent started, or the clock jumped, less than an hour ago" in finding.detail
    head.store.full = 50.0
    assert "trash" not in (await head.examine("disk")).detail
    head.store.full = 91.0
    await head.run(HOUR / 2)
    assert not head.trash
    assert "trash" not in (await head.examine("disk")).detail


async def test_a_nearly_full_disk_says_that_its_trash_is_from_the_future(head: Head) -> None:
    head.store.full = 91.0
    head.jump(-YEAR)
    await head.run(DAY)
    assert "has files with a time in the future" in (await head.examine("disk")).detail


async def test_a_nearly_full_disk_says_that_the_references_are_unknown(head: Head) -> None:
    head.store.full = 91.0
    head.references.away = "the platform does not answer"
    await head.run(DAY)
    await head.agent.service.trash.find_expired()  # It begins the steady hour.
    await head.run(DAY)
    loop = asyncio.create_task(head.agent.service.run_trash())
    await wait_for(lambda: head.agent.service.trash_failure)
    loop.cancel()
    assert "the platform does not answer" in (await head.examine("disk")).detail


async def test_a_nearly_full_disk_says_that_it_has_no_leases(head: Head) -> None:
    head.store.full = 91.0
    head.store.has_reliable_leases = False
    await head.run(DAY)
    assert "cannot see open files" in (await head.examine("disk")).detail
