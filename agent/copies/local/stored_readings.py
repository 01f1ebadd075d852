"""The file `checksums.json`. It has the last reading of each file, and so tells which files a cleanup may take."""

import asyncio
import math
from collections.abc import Callable

import msgspec
import structlog
from msgspec.structs import replace

from agent.base.clock import Clock
from agent.base.errors import Unavailable
from agent.base.state_file import PersistentState
from agent.base.text.advice import Message, Worded, ctl
from agent.copies.local.copy_state import CopyReading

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

    async def get(self) -> dict[str, CopyReading]:
        """Return the readings by filename, always the same object. After a change of it, call `note_change`."""
        if not self._is_loaded and self._error is None:
            await self.load()
        return self._readings

    def note_change(self) -> None:
        """Let the next save write the file."""
        self._is_saved = False

    async def load(self) -> OSError | None:
        """Read the file, unless that is done. Return the error if it exists and cannot be read."""
        async with self._load_lock:
            if self._is_loaded:
                return None
            try:
                stored = msgspec.convert(await self._state.read() or {}, dict[str, CopyReading])
            except (Unavailable, msgspec.ValidationError) as err:
                if isinstance(err.__cause__, OSError):
                    self._error = err.__cause__
                    return self._error
                _log_damage(str(err.__cause__ or err))
                stored = {}
                self.note_change()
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
                    await self._state.write(dict(self._readings))
                except Unavailable:
                    self._is_saved = False

    async def save_urgently(self) -> None:
        """Save a change that should survive a crash. The rest of a burst waits for the next save."""
        now = self._clock.monotonic()
        if now - self._last_urgent_save >= len(self._readings) // _SAVE_RATE:
            self._last_urgent_save = now
            await self.save()


def _merge(old: CopyReading, new: CopyReading) -> CopyReading:
    """Combine a stored reading with a later one, which was made without knowing it."""
    is_same_content = old.stamp.has_same_content(new.stamp)
    merged = old if is_same_content and not new.is_read else new
    last_named = old if is_same_content and not new.named_in else new
    return replace(
        merged,
        recorded=new.recorded or old.recorded,
        earlier_mtime=old.intact_mtime if new.earlier_mtime is None else new.earlier_mtime,
        named_in=last_named.named_in,
        is_only_in_urls=last_named.is_only_in_urls,
        # Unless an object has had the file meanwhile, the later loss is a guess.
        lost_by=new.lost_by if new.named_in else old.lost_by,
        is_written=new.is_written or (is_same_content and old.is_written),
    )


def _log_damage(reason: str) -> None:
    log.warning(
        "List of checksums is damaged: it is replaced",
        file=READINGS_FILE,
        reason=reason,
        effect=Worded(LOSS_EFFECT),
        todo=Worded(Message(t"before the next cleanup, check `{ctl('files', 'unused')}`")),
    )
