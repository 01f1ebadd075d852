"""A file store whose process ends during a removal or a restore."""

from collections.abc import Coroutine, Sequence
from typing import Any, override

from agent.files.disk.local_store import LocalFileStore
from agent.files.file_entries import FileStat, Obstacle, RemovalSlot, TrashedFile


class Cut(BaseException):
    """The process ends here."""


class CutStore(LocalFileStore):
    """Handles one file at a time, and raises Cut before step number `steps`."""

    steps: int | None = None

    def step(self) -> None:
        """One more step, or the end."""
        if self.steps is not None:
            if self.steps == 0:
                raise Cut
            self.steps -= 1

    @override
    async def move_to_trash(self, files: Sequence[FileStat], slot: RemovalSlot | None = None) -> list[Obstacle | None]:
        return [await self._stepped(super(CutStore, self).move_to_trash([facts], slot)) for facts in files]

    @override
    async def restore(self, files: Sequence[TrashedFile]) -> list[Obstacle | None]:
        return [await self._stepped(super(CutStore, self).restore([file])) for file in files]

    async def _stepped(self, work: Coroutine[Any, Any, list[Obstacle | None]]) -> str | None:
        try:
            self.step()
        except Cut:
            work.close()
            raise
        (reason,) = await work
        return reason
