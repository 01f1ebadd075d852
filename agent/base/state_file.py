"""Persistent state in a JSON file."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec
from typing_extensions import override

from agent.base.durable_files import write_atomically
from agent.base.errors import Unavailable
from agent.base.persistent_state import PersistentState


class JsonStateFile(PersistentState):
    """`PersistentState` in one file."""

    def __init__(self, path: Path) -> None:
        self._path = path

    @override
    async def read(self) -> dict[str, Any] | None:
        return await asyncio.to_thread(self._read)

    @override
    async def write(self, content: Mapping[str, Any]) -> None:
        await asyncio.to_thread(write_atomically, self._path, msgspec.json.encode(content))

    def _read(self) -> dict[str, Any] | None:
        try:
            return msgspec.json.decode(self._path.read_bytes(), type=dict[str, Any])
        except FileNotFoundError:
            return None
        except (OSError, msgspec.MsgspecError) as err:
            raise Unavailable(f"cannot read {self._path}: {err}") from err
