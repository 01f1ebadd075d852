"""Keeps the names of the heads on the disk, so that the journal has them also without their records."""

from __future__ import annotations

from contextlib import suppress

import msgspec

from agent.base.errors import Unavailable
from agent.base.persistent_state import PersistentState
from agent.base.state_saver import StateSaver
from agent.log.head_names import HeadNames

STATE_FILE = "head-names.json"


class SavedHeadNames:
    """The file of the names. Without it, a line about a former head has only the uid, so its errors are ignored."""

    def __init__(self, names: HeadNames, file: PersistentState) -> None:
        self._names = names
        self._file = file
        self.saver = StateSaver("names of heads", file, lambda: names.by_uid)

    async def load(self) -> None:
        """Read the file. Call this before the records are read, whose names are newer."""
        with suppress(Unavailable, msgspec.ValidationError):
            self.saver.saved = msgspec.convert(await self._file.read() or {}, dict[str, str])
            self._names.update(self.saver.saved)
        self.saver.changed.set()
