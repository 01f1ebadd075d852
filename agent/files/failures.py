"""Logs the files that an error has kept in their place, and remembers them for the doctor while the error lasts."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import islice
from typing import Literal, NamedTuple

from agent.base.advice import Text
from agent.files import file_log
from agent.files.file_entries import FileStat, Obstacle, TrashedFile
from agent.files.file_store import FileStore

_MAX_REMEMBERED = 1000
"""Files of the store, and of the trash."""


class FailedRemoval(NamedTuple):
    """An unused file that an error keeps in the store."""

    file: FileStat
    reason: Text


class FileFailures:
    """A failure lasts while the status of its file stays the same. That includes the rights in its directory."""

    def __init__(self, store: FileStore) -> None:
        self._store = store
        self._in_store: dict[str, FailedRemoval] = {}
        self._in_trash: dict[TrashedFile, Text] = {}

    def report_removal(self, failures: Sequence[FailedRemoval]) -> None:
        """Report files that cannot go to the trash."""
        file_log.log_failures("remove", ((file.filename, reason) for file, reason in failures))
        newest_first = {failure.file.filename: failure for failure in failures}
        for name, failure in self._in_store.items():
            newest_first.setdefault(name, failure)
        self._in_store = dict(islice(newest_first.items(), _MAX_REMEMBERED))

    def report_trash(
        self, action: Literal["restore", "delete"], outcomes: Mapping[TrashedFile, Obstacle | None]
    ) -> None:
        """Report the errors among the outcomes of an operation on the trash."""
        errors = {file: obstacle.text for file, obstacle in outcomes.items() if obstacle and obstacle.is_error}
        file_log.log_failures(action, ((file.filename, reason) for file, reason in errors.items()))
        earlier = {file: reason for file, reason in self._in_trash.items() if file not in errors}
        self._in_trash = dict(islice((errors | earlier).items(), _MAX_REMEMBERED))

    def retain_unused(self, unused: Iterable[FileStat]) -> None:
        """Forget the failed removals of all other files: they are needed again."""
        if known := self._in_store:
            self._in_store = {file.filename: known[file.filename] for file in unused if file.filename in known}

    async def list_lasting(self, trash: Sequence[TrashedFile]) -> dict[str, Text]:
        """Return the reasons by filename, given the present `trash`. Raises Unavailable."""
        inodes = {file.inode for file in self._in_trash}  # To hash each file of a large trash would stall the loop.
        suspects = (file for file in trash if file.inode in inodes)
        lasting = {file.filename: self._in_trash[file] for file in suspects if file in self._in_trash}
        if known := self._in_store:
            for file in await self._store.stat_files(sorted(known)):
                if file == known[file.filename].file:
                    lasting[file.filename] = known[file.filename].reason
        return lasting
