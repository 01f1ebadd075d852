"""The Last-Modified of downloads.

The time of the file is not enough: an object can get an older file back, or two files within one second. `wget -N`
would then keep what it has. So a path gets a later date whenever it leads to another file than at the last request.
"""

import asyncio
from contextlib import suppress
from typing import Annotated

import msgspec

from agent.base.clock import Clock
from agent.base.errors import Unavailable
from agent.base.state_file import MAX_TIMESTAMP, PersistentState, read_or_empty

STATE_FILE = "download-dates.json"
_MAX_PATHS = 2000

_Dates = dict[str, tuple[str, Annotated[int, msgspec.Meta(ge=0, le=MAX_TIMESTAMP)]]]
"""The ETag and the date by path, the last change at the end."""


class ModificationDates:
    """The Last-Modified dates that this head has sent, in seconds since the epoch. It works without its state file."""

    def __init__(self, state: PersistentState, clock: Clock) -> None:
        self._state = state
        self._clock = clock
        self._dates: _Dates | None = None
        self._lock = asyncio.Lock()

    async def look_up(self, path: str, etag: str, mtime: float) -> int:
        """Return the date of the file that a path leads to now. After quick changes it is some seconds ahead."""
        async with self._lock:
            dates = await self._load()
            now = int(self._clock.now().timestamp())
            if path in dates:
                last_etag, last_date = dates[path]
                if last_etag == etag:
                    return last_date
                date = max(now, last_date + 1)
                del dates[path]  # The new entry goes to the end, so that the first is always the oldest.
            else:
                date = max(0, min(int(mtime), now))
            dates[path] = (etag, date)
            if len(dates) > _MAX_PATHS:
                del dates[next(iter(dates))]
            with suppress(Unavailable):
                await self._state.write(dates)
            return date

    async def _load(self) -> _Dates:
        if self._dates is None:
            self._dates = await read_or_empty(self._state, _Dates)
        return self._dates
