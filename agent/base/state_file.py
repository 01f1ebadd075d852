"""Persistent state in a JSON file."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
from typing_extensions import override

from agent.base.api.json_codec import JSON_ERRORS, encode_json
from agent.base.disks.disks import Disks
from agent.base.disks.durable_files import write_atomically
from agent.base.errors import Unavailable
from agent.base.persistent_state import PersistentState
from agent.base.threads import Threads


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
