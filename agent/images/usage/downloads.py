"""The downloads that the records do not show yet. Without a quorum, that can last beyond a restart of the agent."""

from collections.abc import Iterable

from msgspec import Struct

from agent.base.jobs.loops import Loops
from agent.base.state_file import PersistentState, StateSaver, read_or_empty

STATE_FILE = "unmarked-downloads.json"


class _Stored(Struct, frozen=True):
    images: frozenset[str] = frozenset()


class UnmarkedDownloads:
    """The uids of the images whose last download has no mark. They are saved in the background."""

    def __init__(self, file: PersistentState) -> None:
        self._file = file
        self._uids: set[str] = set()
        self._is_loaded = False
        self._saver = StateSaver("downloads", file, lambda: {"images": sorted(self._uids)})

    async def run(self, loops: Loops) -> None:
        """Save each change. Never returns."""
        await self.read()
        await self._saver.run(loops)

    async def read(self) -> frozenset[str]:
        """Return the uids, with those of earlier runs."""
        if not self._is_loaded:
            stored = await read_or_empty(self._file, _Stored)
            if not self._is_loaded:
                self._uids |= stored.images
            self._is_loaded = True
        return frozenset(self._uids)

    def add(self, uid: str) -> None:
        """Remember a download."""
        self._uids.add(uid)
        self._saver.changed.set()

    def discard(self, uids: Iterable[str]) -> None:
        """Forget downloads that have a mark now, or need none."""
        self._uids.difference_update(uids)
        self._saver.changed.set()
