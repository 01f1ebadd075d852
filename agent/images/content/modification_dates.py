"""The Last-Modified of downloads.

The time of the file is not enough: an object can get an older file back, or two files within one second. `wget -N`
would then keep what it has. So a path gets a later date whenever it leads to another file than at the last request.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Annotated

import msgspec

from agent.base.environment import Clock
from agent.base.errors import Unavailable
from agent.base.persistent_state import MAX_TIMESTAMP, PersistentState

STATE_FILE = "download-dates.json"
_MAX_PATHS = 2000

_Dates = dict[str, tuple[str, Annotated[int, msgspec.Meta(ge=0, le=MAX_TIMESTAMP)]]]
"""The ETag and the date by path, the last change at the end."""


class ModificationDates:
    """The dates that this head has told, in seconds since the epoch. It also works if it cannot save them."""

    def __init__(self, state: PersistentState, clock: Clock) -> None:
        self._state = state
        self._clock = clock
        self._dates: _Dates | None = None
        self._lock = asyncio.Lock()

    async def look_up(self, path: str, etag: str, mtime: float) -> int:
        """Return the date of the file that a path leads to now. After quick changes it is some seconds ahead."""
        async with self._lock:
            dates, now = await self._load(), int(self._clock.now().timestamp())
            last = dates.get(path)
            if last is None or last[0] != etag:
                dates.pop(path, None)
                dates[path] = etag, max(0, min(int(mtime), now)) if last is None else max(now, last[1] + 1)
                if len(dates) > _MAX_PATHS:
                    del dates[next(iter(dates))]
                with suppress(Unavailable):
                    await self._state.write(dates)
            return dates[path][1]

    async def _load(self) -> _Dates:
        if self._dates is None:
            try:
                self._dates = msgspec.convert(await self._state.read() or {}, _Dates)
            except (Unavailable, msgspec.ValidationError):
                self._dates = {}
        return self._dates
