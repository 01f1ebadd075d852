"""State on this head's disk that outlives the process."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Protocol


class PersistentState(Protocol):
    """One JSON object on the disk. Every method raises Unavailable if the disk fails."""

    async def read(self) -> dict[str, Any] | None:
        """Return the object, or None if there is none."""
        ...

    async def write(self, content: Mapping[str, Any]) -> None:
        """Replace the object. It is durable when this returns."""
        ...
