"""Runs the searches that other heads request. One search serves all requests that wait for it."""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable

_MAX_REMEMBERED_IDS = 100


class RequestedSearches:
    """A search counts for an ID if it has begun after this head saw that ID."""

    def __init__(self, search: Callable[[], Awaitable[object]]) -> None:
        self._search = search
        self._lock = asyncio.Lock()
        self._waiting_ids: list[str] = []
        self._running_ids: set[str] = set()
        self._answered_ids = deque[str](maxlen=_MAX_REMEMBERED_IDS)

    def forget(self) -> None:
        """Search again for each ID, because this head has learned something."""
        self._answered_ids.clear()

    async def run_once(self, search_id: str) -> None:
        """Search, unless that was done for this ID and with all that this head knows."""
        if search_id in self._answered_ids and search_id not in self._running_ids:
            return  # It need not wait for the search of another command.
        self._waiting_ids.append(search_id)
        try:
            async with self._lock:
                if search_id not in self._answered_ids:
                    await self._run()
        finally:
            self._waiting_ids.remove(search_id)

    async def _run(self) -> None:
        self._running_ids = set(self._waiting_ids)
        self._answered_ids.extend(self._running_ids)  # Before the search, so that a change during it resets this.
        try:
            await self._search()
        except BaseException:
            self.forget()
            raise
        finally:
            self._running_ids = set()
