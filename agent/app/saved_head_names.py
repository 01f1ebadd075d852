"""Keeps the names of the heads on the disk, so that the journal has them also without their records."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from contextlib import suppress

import msgspec

from agent.base.errors import Unavailable
from agent.base.loops import Loops, Pause
from agent.base.persistent_state import PersistentState
from agent.log.head_names import HeadNames

STATE_FILE = "head-names.json"
_RETRY_INTERVAL = 60.0


class SavedHeadNames:
    """The file of the names. Without it, a line about a former head has only the uid, so its errors are ignored."""

    def __init__(self, names: HeadNames, file: PersistentState) -> None:
        self._names = names
        self._file = file
        self._saved: Mapping[str, str] = {}
        self.changed = asyncio.Event()
        """Set this when the names may have changed."""

    async def load(self) -> None:
        """Read the file. Call this before the records are read, whose names are newer."""
        with suppress(Unavailable, msgspec.ValidationError):
            self._saved = msgspec.convert(await self._file.read() or {}, dict[str, str])
            self._names.update(self._saved)

    async def run(self, loops: Loops) -> None:
        """Save the names after each change. Never returns."""
        await loops.run_unwatched("names of heads", _RETRY_INTERVAL, self._save, wake=self.changed)

    async def _save(self) -> Pause:
        names = self._names.by_uid
        try:
            if names != self._saved:
                await self._file.write(names)
        except Unavailable:
            return Pause(_RETRY_INTERVAL)
        self._saved = names
        return Pause(None)
