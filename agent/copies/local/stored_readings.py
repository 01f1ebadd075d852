"""The file `checksums.json`. It has the last reading of each file, and so tells which files a cleanup may take."""

import asyncio
import math
from collections.abc import Callable, Mapping
from typing import Any

import msgspec
import structlog
from msgspec.structs import asdict, replace

from agent.base.clock import Clock
from agent.base.errors import Unavailable
from agent.base.state_file import PersistentState
from agent.base.text.advice import Message, Worded, ctl
from agent.copies.local.copy_state import CopyReading
from agent.files.ownership_rules import Merged, Ownership

log = structlog.get_logger()

READINGS_FILE = "checksums.json"
LOSS_EFFECT = Message(
    t"this head reads its files again. No cleanup takes the uploads that it had replaced, and one may take the "
    t"files of objects that went with a restore or a forced join"
)

_SAVE_RATE = 100
"""Readings a second that `save_urgently` writes at most. Each write has all readings."""


class StoredReadings:
    """The readings in memory, and their file. A file that cannot be read is never overwritten.

    Until it can, new readings stay in memory. Then they are merged with those of the file, and `on_recovery` is called.
    """

    def __init__(self, state: PersistentState, clock: Clock, on_recovery: Callable[[], object]) -> None:
        self._state = state
        self._clock = clock
        self._on_recovery = on_recovery
        self._readings: dict[str, CopyReading] = {}
        self._is_loaded = False
        self._error: OSError | None = None
        self._is_saved = True
        self._last_urgent_save = -math.inf
        self._load_lock = asyncio.Lock()
        self._save_lock = asyncio.Lock()

    async def get(self) -> Mapping[str, CopyReading]:
        """Return the readings by filename. The mapping follows later changes."""
        if not self._is_loaded and self._error is None:
            await self.load()
        return self._readings

    def put(self, filename: str, reading: CopyReading) -> None:
        """Replace a reading, unless it is equal. The next save writes it."""
        if reading != self._readings.get(filename):
            self._readings[filename] = reading
            self._is_saved = False

    def delete(self, filename: str) -> None:
        """Forget a reading."""
        del self._readings[filename]
        self._is_saved = False

    async def load(self) -> OSError | None:
        """Read the file, unless that is done. Return the error if it exists and cannot be read."""
        async with self._load_lock:
            if self._is_loaded:
                return None
            try:
                stored = await asyncio.to_thread(_from_stored, await self._state.read() or {})
            except (Unavailable, msgspec.ValidationError) as err:
                if isinstance(err.__cause__, OSError):
                    self._error = err.__cause__
                    return self._error
                _log_damage(str(err.__cause__ or err))
                stored = {}
                self._is_saved = False
            for name, old in stored.items():
                new = self._readings.get(name)
                self._readings[name] = _merge(old, new) if new else old
            self._is_loaded = True
            if self._error:
                self._error = None
                self._on_recovery()
            return None

    async def save(self) -> None:
        """Write the readings to the disk. If that is full, they stay in memory until the next call."""
        if await self.load():
            return
        async with self._save_lock:
            if not self._is_saved:
                self._is_saved = True  # Before the write, so that a reading which arrives during it resets the flag.
                try:
                    await self._state.write(await asyncio.to_thread(_to_stored, dict(self._readings)))
                except Unavailable:
                    self._is_saved = False

    async def save_urgently(self) -> None:
        """Save a change that should survive a crash. The rest of a burst waits for the next save."""
        now = self._clock.monotonic()
        if now - self._last_urgent_save >= len(self._readings) // _SAVE_RATE:
            self._last_urgent_save = now
            await self.save()


def _to_stored(readings: Mapping[str, CopyReading]) -> dict[str, dict[str, Any]]:
    """In the file, the fields of the ownership stand among those of the reading."""
    stored = {name: asdict(reading) for name, reading in readings.items()}
    for fields in stored.values():
        fields |= asdict(fields.pop("ownership"))
    return stored


def _from_stored(stored: Mapping[str, Any]) -> dict[str, CopyReading]:
    notes = msgspec.convert(stored, dict[str, Ownership])
    readings = msgspec.convert(stored, dict[str, CopyReading])
    return {name: replace(reading, ownership=notes[name]) for name, reading in readings.items()}


def _merge(old: CopyReading, new: CopyReading) -> CopyReading:
    """Combine a stored reading with a later one, which was made without knowing it."""
    newest = old if old.stamp.has_same_content(new.stamp) and not new.is_read else new
    merged = newest.following(old).after(Merged(new.ownership))
    return merged if new.earlier_mtime is None else replace(merged, earlier_mtime=new.earlier_mtime)


def _log_damage(reason: str) -> None:
    log.warning(
        "List of checksums is damaged: it is replaced",
        file=READINGS_FILE,
        reason=reason,
        effect=Worded(LOSS_EFFECT),
        todo=Worded(Message(t"before the next cleanup, check `{ctl('files', 'unused')}`")),
    )
