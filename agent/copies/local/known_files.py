"""Tells from the readings in `checksums.json` which files objects had, and how each file has lost its object."""

import asyncio
from collections.abc import Callable, Mapping
from pathlib import Path

from agent.copies.local.checker import CopyChecker
from agent.copies.local.copy_state import CopyReading
from agent.copies.local.readings_findings import find_problem
from agent.copies.local.record_history import RecordHistory
from agent.files.ownership_rules import KnownFile, Lost, advance
from agent.files.references.roots.released_names import list_releases
from agent.records.record_store import RecordStore
from agent.tls.cluster_members import ClusterMembers


class KnownFiles:
    """Methods raise Unavailable if the records cannot be read."""

    def __init__(
        self, records: RecordStore, checker: CopyChecker, members: Callable[[], ClusterMembers], path: Path
    ) -> None:
        """`path` is that of the checker's file."""
        self._path = path
        self._records = records
        self._checker = checker
        self._members = members

    async def read_history(self) -> RecordHistory:
        """Return the history. Call this after reading the objects, so that it explains each one that is gone."""
        return RecordHistory(self._members().cluster, await list_releases(self._records, with_marks=True))

    async def list_files(self) -> dict[str, KnownFile]:
        """Return the files. The result holds only for those that no object names, also before the scrubber has run.

        Raises OwnersUnknown.
        """
        if problem := await find_problem(self._checker, self._path):
            raise problem
        history = await self.read_history()
        return await asyncio.to_thread(_describe, await self._checker.list_readings(), history)


def _describe(readings: Mapping[str, CopyReading], history: RecordHistory) -> dict[str, KnownFile]:
    known = {}
    for name, reading in readings.items():
        # The checker stores this event only when the scrubber has seen the loss.
        note = advance(reading.ownership, Lost(history.find_loss(name, reading)))
        known[name] = KnownFile(note, reading.stamp[:3], tuple(reading.checksums.values()))
    return known
