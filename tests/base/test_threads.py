"""Threads for calls that may never return."""

import asyncio
import subprocess
import sys
import threading
import weakref

import pytest

from agent.base.threads import Threads


async def test_one_thread_works_in_order_and_passes_errors_on() -> None:
    threads, done = Threads("test"), list[int]()
    await asyncio.gather(*(threads.run(done.append, number) for number in range(100)))
    assert done == list(range(100))
    with pytest.raises(ZeroDivisionError):
        await threads.run(divmod, 1, 0)


async def test_callers_that_give_up_leave_neither_threads_nor_work() -> None:
    threads, release, called = Threads("blocked", 2), threading.Event(), threading.Event()
    blocked = [threads.run(release.wait) for _ in range(2)]
    arguments = weakref.WeakSet[threading.Event]()

    def give_up(argument: threading.Event) -> None:
        arguments.add(argument)
        threads.run(lambda _: called.set(), argument).cancel()

    for _ in range(50):
        give_up(threading.Event())
    await asyncio.sleep(0)
    assert not arguments
    assert [one.name for one in threading.enumerate()].count("blocked") == 2
    release.set()
    await asyncio.gather(*blocked, threads.run(int))
    assert not called.is_set()


def test_the_process_exits_while_a_thread_is_blocked() -> None:
    program = "import time; from agent.base.threads import Threads; Threads('blocked').submit(time.sleep, 999)"
    subprocess.run([sys.executable, "-c", program], check=True, timeout=60)
