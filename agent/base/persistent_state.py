"""State on this head's disk that outlives the process."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, Protocol

from msgspec import Meta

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
