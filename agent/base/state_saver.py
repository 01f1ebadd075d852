"""Saves state in the background, for a part of the agent that also works without its file."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Any

from agent.base.errors import Unavailable
from agent.base.jobs.loops import Loops, Pause
from agent.base.persistent_state import PersistentState

_RETRY_INTERVAL = 60.0


class StateSaver:
    """Writes the result of `snapshot` when it differs from the file. The check of the disk reports failures."""

    def __init__(self, name: str, file: PersistentState, snapshot: Callable[[], Mapping[str, Any]]) -> None:
        self._name = name
        self._file = file
        self._snapshot = snapshot
        self._lock = asyncio.Lock()
        self.saved: Mapping[str, Any] | None = None
        """What the file has, or None if that is not known."""
        self.changed = asyncio.Event()
        """Set this when the state may have changed."""

    async def run(self, loops: Loops) -> None:
        """Save after each change, and retry after a failure. Never returns."""
        await self.changed.wait()
        await loops.run_unwatched(self._name, _RETRY_INTERVAL, self.save, wake=self.changed)

    async def save(self) -> Pause:
        """Save now. Returns when to try again."""
        async with self._lock:
            content = self._snapshot()
            if content != self.saved:
                self.saved = None  # A write that fails may have happened.
                try:
                    await self._file.write(content)
                except Unavailable:
                    return Pause(_RETRY_INTERVAL)
                self.saved = content
        return Pause(None)
