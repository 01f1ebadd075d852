"""A `FileStoreCleaner` in memory."""

from collections.abc import Iterable, Sequence, Set
from pathlib import Path

from agent.base.errors import Unavailable
from agent.files.file_store import Leftover, LeftoverOutcomes
from agent.files.objects.filename_fields import iter_filename_fields
from agent.files.objects.links import StoredObject
from agent.records.record import RecordFinding


class MemoryFileCleaner:
    """With `away`, every method fails. The targets in `in_use` cannot be removed."""

    def __init__(self, leftovers: Iterable[Leftover] = (), files: Iterable[str] = ()) -> None:
        self.left = {(leftover.kind, leftover.target): leftover for leftover in leftovers}
        self.files = set(files)
        self.in_use: set[str] = set()
        self.away: str | None = None

    async def list_leftovers(self) -> list[Leftover]:
        """Return the leftovers, sorted."""
        self._available()
        return [self.left[key] for key in sorted(self.left)]

    async def remove_leftovers(self, kind: str, targets: Set[str], outcomes: LeftoverOutcomes, lock: object) -> None:
        """Remove leftovers."""
        self._available()
        for target in targets:
            if target in self.in_use:
                outcomes[target] = "is in use again"
            elif leftover := self.left.pop((kind, target), None):
                outcomes[target] = leftover.bytes
            else:
                outcomes[target] = "is not there any more"

    async def check_files(self, objects: Sequence[StoredObject]) -> list[RecordFinding]:
        """Report the fields whose files are not in `files`."""
        self._available()
        uses = [use for use in iter_filename_fields(objects, Path("/store")) if use.filename not in self.files]
        return [RecordFinding(use.kind, use.uid, use.field, use.filename, "is not there") for use in uses]

    def _available(self) -> None:
        if self.away:
            raise Unavailable(self.away)
