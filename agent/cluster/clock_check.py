"""Compares the clocks while the database has no quorum. A wrong clock makes the heads refuse each other."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from agent.base.errors import Unavailable
from agent.base.jobs.loops import Loops, Pause
from agent.base.text.advice import Message, Text, head
from agent.doctor.finding import Finding
from agent.records.record_store import RecordStore

INTERVAL = 5.0
"""Seconds between two comparisons."""


class ClockCheck:
    """Does nothing while the database has its quorum."""

    def __init__(self, store: RecordStore, find_wrong_clock: Callable[[], Awaitable[Finding | None]]) -> None:
        self.problem: Text | None = None
        """The reason for requests that need a quorum, if a running head has another time."""
        self._store = store
        self._find_wrong_clock = find_wrong_clock
        self._quorum_lost = asyncio.Event()
        store.on_change(lambda _kinds: None if store.has_quorum else self._quorum_lost.set())

    async def run(self, loops: Loops) -> None:
        """Keep `problem` up to date, until cancelled."""
        await loops.run_unwatched("clocks", INTERVAL, self._compare, wake=self._quorum_lost)

    async def _compare(self) -> Pause:
        if self._store.has_quorum:
            self.problem = None
            return Pause(None)
        with contextlib.suppress(Unavailable):
            found = await self._find_wrong_clock()
            self.problem = (
                Message(
                    t"the database has no quorum. {head(found.subject, 'Head ')} runs, but {found.description}. "
                    t"First {found.advice}"
                )
                if found
                else None
            )
        return Pause(0.0, rest=INTERVAL)
