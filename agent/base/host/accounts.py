"""The names of users and groups. They may come from a directory service, which can fail or hang."""

import asyncio
import grp
import pwd
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass
from time import monotonic

from agent.base.waiting import wait_until

MAX_PENDING = 8
"""While so many look-ups of one kind are pending, no further one starts."""
_CACHE_SIZE = 1024


@dataclass(frozen=True, slots=True)
class _Lookup:
    result: Future[str | None]
    started_at: float
    previous: str | None
    """The result of the look-up before this one."""

    @property
    def name(self) -> str | None:
        return self.result.result() if self.result.done() else self.previous


class AccountNames:
    """Finds names by number, with a timeout. Any thread may call it.

    A look-up cannot be cancelled. So each has a thread of its own, and one that is pending is not repeated. The C
    library reports a directory that is down like an unknown number, so every result expires.
    """

    def __init__(self, look_up: Callable[[int], str], timeout: float = 0.5, max_age: float = 10.0) -> None:
        """`look_up` raises KeyError or OSError. `timeout` and `max_age` are seconds since the start of a look-up."""
        self._look_up = look_up
        self._timeout = timeout
        self._max_age = max_age
        self._lock = threading.Lock()
        self._lookups: dict[int, _Lookup] = {}

    async def get(self, number: int) -> str | None:
        """Return the name, or None if it is not known. After the timeout, return the previous result."""
        lookup = self._start(number)
        if seconds := self._time_left(lookup):
            with suppress(TimeoutError):
                async with asyncio.timeout(seconds):
                    await asyncio.wrap_future(lookup.result)
        return lookup.name

    def get_blocking(self, number: int) -> str | None:
        """Like `get`, for a thread."""
        lookup = self._start(number)
        if seconds := self._time_left(lookup):
            wait_until(lookup.result.done, seconds)
        return lookup.name

    def _time_left(self, lookup: _Lookup) -> float:
        return 0.0 if lookup.result.done() else max(0.0, lookup.started_at + self._timeout - monotonic())

    def _start(self, number: int) -> _Lookup:
        with self._lock:
            last = self._lookups.get(number)
            if last is not None and (not last.result.done() or monotonic() - last.started_at < self._max_age):
                return last
            lookup = _Lookup(Future(), monotonic(), last.name if last else None)
            lookup.result.set_running_or_notify_cancel()  # Now no caller can cancel it for the others.
            pending = {key: other for key, other in self._lookups.items() if not other.result.done()}
            if len(pending) >= MAX_PENDING:
                lookup.result.set_result(lookup.previous)
                return lookup
            if len(self._lookups) >= _CACHE_SIZE:
                self._lookups = pending
            self._lookups[number] = lookup
        try:
            threading.Thread(target=self._resolve, args=(number, lookup.result), name="accounts", daemon=True).start()
        except RuntimeError:  # The unit has reached its limit of tasks.
            lookup.result.set_result(lookup.previous)
        return lookup

    def _resolve(self, number: int, result: Future[str | None]) -> None:
        name = None
        try:
            with suppress(KeyError, OSError):
                name = self._look_up(number)
        finally:
            result.set_result(name)


USER_NAMES = AccountNames(lambda uid: pwd.getpwuid(uid).pw_name)
GROUP_NAMES = AccountNames(lambda gid: grp.getgrgid(gid).gr_name)
