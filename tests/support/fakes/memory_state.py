"""A `PersistentState` in memory."""

from collections.abc import Mapping
from typing import Any, override

from agent.base.errors import Unavailable
from agent.base.state_file import PersistentState


class MemoryState(PersistentState):
    """`PersistentState`. If `problem` is set, writes fail."""

    def __init__(self) -> None:
        self.content: dict[str, Any] | None = None
        self.problem: str | None = None

    @override
    async def read(self) -> dict[str, Any] | None:
        """Return the content."""
        return self.content

    @override
    async def write(self, content: Mapping[str, Any]) -> None:
        """Replace the content."""
        if self.problem:
            raise Unavailable(self.problem)
        self.content = dict(content)
