"""Compares the clocks while the database has no quorum. A wrong clock makes the heads refuse each other."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from agent.base.errors import Unavailable
from agent.doctor.finding import Finding
from agent.records.record_store import RecordStore

INTERVAL = 5.0
"""Seconds between two comparisons."""


class ClockCheck:
    """Does nothing while the database has its quorum."""

    def __init__(self, store: RecordStore, find_wrong_clock: Callable[[], Awaitable[Finding | None]]) -> None:
        self.problem: str | None = None
        """The reason for requests that need a quorum, if a running head has another time."""
        self._store = store
        self._find_wrong_clock = find_wrong_clock
        self._quorum_lost = asyncio.Event()
        store.on_change(lambda _kinds: None if store.has_quorum else self._quorum_lost.set())

    async def run(self) -> None:
        """Keep `problem` up to date, until cancelled."""
        while True:
            while not self._store.has_quorum:
                with contextlib.suppress(Unavailable):
                    found = await self._find_wrong_clock()
                    self.problem = (
                        f"the database has no quorum. Head {found.subject} runs, but {found.detail}. First {found.todo}"
                        if found
                        else None
                    )
                await asyncio.sleep(INTERVAL)
            self.problem = None
            self._quorum_lost.clear()
            await self._quorum_lost.wait()
