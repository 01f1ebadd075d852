"""State that outlives the process: small JSON files on this head's disk."""

import asyncio
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Protocol, override

import msgspec
from msgspec import Meta

from agent.base.api.json_codec import JSON_ERRORS, encode_json
from agent.base.disks.disks import Disks
from agent.base.disks.durable_files import write_atomically
from agent.base.errors import Unavailable
from agent.base.jobs.loops import Loops, Pause
from agent.base.threads import Threads

_RETRY_INTERVAL = 60.0

MAX_TIMESTAMP = 250_000_000_000
"""In the year 9892. `datetime` ends with the year 9999."""
Timestamp = Annotated[float, Meta(ge=0, le=MAX_TIMESTAMP)]
"""Seconds since 1970 in a state file. Decoding refuses a number that is no date."""


class PersistentState(Protocol):
    """One JSON object on the disk. Every method raises Unavailable if the disk fails."""

    async def read(self) -> dict[str, Any] | None:
        """Return the object, or None if there is none."""
        ...

    async def write(self, content: Mapping[str, Any]) -> None:
        """Replace the object. It is durable when this returns."""
        ...


class JsonStateFile(PersistentState):
    """`PersistentState` in one file."""

    def __init__(self, disks: Disks, path: Path, *, may_overwrite: bool = False) -> None:
        """With `may_overwrite`, a write also works on a full disk, but a power failure may then damage the file."""
        self._may_overwrite = may_overwrite
        self._disks = disks
        self._path = path
        self._thread = Threads("state file")
        """A write that has outlasted its caller must not overtake the next one."""

    @override
    async def read(self) -> dict[str, Any] | None:
        return await self._thread.run(self._read)  # It waits: callers take a failure for a lost state.

    @override
    async def write(self, content: Mapping[str, Any]) -> None:
        write = partial(self._write, encode_json(content))
        await self._disks.state.attempt(f"write {self._path}", write, threads=self._thread)

    def _write(self, content: bytes) -> None:
        try:
            write_atomically(self._path, content)
        except Unavailable:
            if not self._may_overwrite:
                raise
            with self._path.open("r+b") as file:  # It has its block already.
                file.write(content)
                file.truncate()

    def _read(self) -> dict[str, Any] | None:
        try:
            return msgspec.json.decode(self._path.read_bytes(), type=dict[str, Any])
        except FileNotFoundError:
            return None
        except (OSError, *JSON_ERRORS) as err:
            raise Unavailable(f"cannot read {self._path}: {err}") from err


async def read_or_empty[T](file: PersistentState, shape: type[T]) -> T:
    """Return the typed content. A file that is missing, unreadable or invalid counts as `{}`."""
    try:
        return msgspec.convert(await file.read() or {}, shape)
    except Unavailable, msgspec.ValidationError:
        return msgspec.convert({}, shape)


class StateSaver:
    """Saves state in the background, for a part of the agent that also works without its file.

    It writes the result of `snapshot` when that differs from the file. The check of the disk reports failures.
    """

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
