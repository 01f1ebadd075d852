"""Threads for calls that may never return.

asyncio's own threads are few, all features share them, and the process waits for them at its exit. So
`asyncio.to_thread` is only for computing. Work on files goes to a disk of `agent.base.disks.disks`.
"""

import asyncio
import contextvars
import threading
from collections.abc import Callable
from concurrent.futures import Executor, Future
from functools import partial
from typing import Any, override

from agent.base.waiting import wait_until

_IDLE_TIMEOUT = 2.0
"""Seconds after which a thread without work ends."""
_running: set[Future[Any]] = set()


class Threads(Executor):
    """At most `count` threads. One thread does the work in order.

    Unlike with ThreadPoolExecutor, the process can exit while a thread is blocked, and cancelled work leaves the queue.
    """

    def __init__(self, name: str, count: int = 1) -> None:
        self._name = name
        self._count = count
        self._changed = threading.Condition()
        self._queue: dict[Future[Any], Callable[[], object]] = {}
        self._started = 0
        self._idle = 0

    def run[**P, T](self, work: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> asyncio.Future[T]:
        """Start `work` as `asyncio.to_thread` does. Cancelling the result cancels work that has not started."""
        in_context = partial(contextvars.copy_context().run, partial(work, *args, **kwargs))  # For the request's ID.
        return asyncio.get_running_loop().run_in_executor(self, in_context)

    @override
    def submit[**P, T](self, work: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        result: Future[T] = Future()
        result.add_done_callback(self._forget)
        with self._changed:
            if len(self._queue) >= self._idle and self._started < self._count:
                threading.Thread(target=self._serve, name=self._name, daemon=True).start()
                self._started += 1
            self._queue[result] = partial(work, *args, **kwargs)
            self._changed.notify()
        return result

    @override
    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """End each thread as soon as there is no work for it. Never waits."""
        with self._changed:
            self._count = 0
            self._changed.notify_all()

    def _forget(self, result: Future[Any]) -> None:
        with self._changed:
            self._queue.pop(result, None)

    def _serve(self) -> None:
        while self._do_next():
            pass

    def _do_next(self) -> bool:
        with self._changed:
            self._idle += 1
            self._changed.wait_for(lambda: self._queue or not self._count, _IDLE_TIMEOUT)
            self._idle -= 1
            if not self._queue:
                self._started -= 1
                return False
            work = self._queue.pop(result := next(iter(self._queue)))
        if result.set_running_or_notify_cancel():
            _running.add(result)
            try:
                result.set_result(work())
            except BaseException as err:  # noqa: BLE001 - the caller gets it
                result.set_exception(err)
            _running.remove(result)
        return True


def finish_work(timeout: float) -> None:
    """Give the work that has started in any `Threads` so many seconds to end. Call it before the process exits."""
    started = _running.copy()
    wait_until(lambda: all(work.done() for work in started), timeout)


JOURNAL_READER = Threads("journalctl", 2)
"""For calls that wait for journalctl."""
