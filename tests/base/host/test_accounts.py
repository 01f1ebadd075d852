"""A look-up of a user or group that fails or hangs is no answer."""

import asyncio
import threading
from collections.abc import Iterator

import pytest

from agent.base.host.accounts import GROUP_NAMES, MAX_PENDING, USER_NAMES, AccountNames
from tests.support.waiting import eventually, wait_for

HOUR = 3600.0


class Directory:
    """Answers for 0 at once, like a local file, and for other numbers while `is_running` is set."""

    def __init__(self) -> None:
        self.names = {0: "root", 7: "alice"}
        self.asked: list[int] = []
        self.is_running = threading.Event()

    def look_up(self, number: int) -> str:
        self.asked.append(number)
        if number:
            self.is_running.wait()
        return self.names[number]


@pytest.fixture
def directory() -> Iterator[Directory]:
    directory = Directory()
    yield directory
    directory.is_running.set()


async def test_a_pending_look_up_is_not_repeated_and_its_late_result_is_used(directory: Directory) -> None:
    names = AccountNames(directory.look_up, timeout=0.01)
    assert await names.get(7) is None
    assert names.get_blocking(7) is None
    directory.is_running.set()
    await eventually(lambda: names.get(7), lambda name: name == "alice")
    assert directory.asked == [7]


async def test_a_pending_look_up_does_not_expire(directory: Directory) -> None:
    names = AccountNames(directory.look_up, timeout=0.01, max_age=0)
    for _ in range(3):
        assert await names.get(7) is None
    await wait_for(lambda: directory.asked)
    assert directory.asked == [7]


def test_a_failure_is_not_kept(directory: Directory) -> None:
    names = AccountNames(directory.look_up, timeout=HOUR, max_age=0)
    directory.is_running.set()
    assert names.get_blocking(8) is None
    directory.names[8] = "bob"
    assert names.get_blocking(8) == "bob"


async def test_a_known_name_lasts_while_its_next_look_up_hangs(directory: Directory) -> None:
    names = AccountNames(directory.look_up, timeout=0.01, max_age=0)
    directory.is_running.set()
    await eventually(lambda: names.get(7), lambda name: name == "alice")
    directory.is_running.clear()
    assert await names.get(7) == "alice"


async def test_a_hung_look_up_does_not_hold_up_a_local_name(directory: Directory) -> None:
    names = AccountNames(directory.look_up, timeout=0.01)
    assert await names.get(7) is None
    await eventually(lambda: names.get(0), lambda name: name == "root")


async def test_the_number_of_pending_look_ups_is_limited(directory: Directory) -> None:
    names = AccountNames(directory.look_up, timeout=0)
    for number in range(100, 200):
        assert await names.get(number) is None
    await wait_for(lambda: len(directory.asked) >= MAX_PENDING)
    assert sorted(directory.asked) == list(range(100, 100 + MAX_PENDING))
    directory.is_running.set()
    await eventually(lambda: names.get(7), lambda name: name == "alice")


async def test_a_cancelled_request_does_not_cancel_the_look_up(directory: Directory) -> None:
    names = AccountNames(directory.look_up, timeout=HOUR)
    request = asyncio.create_task(names.get(7))
    await wait_for(lambda: directory.asked)
    request.cancel()
    await asyncio.wait([request])
    directory.is_running.set()
    assert await names.get(7) == "alice"


@pytest.mark.parametrize("names", [USER_NAMES, GROUP_NAMES])
async def test_the_names_of_this_machine(names: AccountNames) -> None:
    await eventually(lambda: names.get(0), lambda name: name == "root")
    assert await names.get(4_000_000_000) is None
