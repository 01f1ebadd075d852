"""Logs the files that an error has kept in their place, and remembers them for the doctor while the error lasts."""

import os
from collections.abc import Container, Iterable, Mapping, Sequence
from itertools import chain, islice
from typing import Literal, NamedTuple

import msgspec
from msgspec import Struct

from agent.base.api.wire import steps_of
from agent.base.jobs.loops import Loops
from agent.base.state_file import PersistentState, StateSaver, read_or_empty
from agent.base.text.advice import AdviceStep, Message, Text
from agent.files import file_log
from agent.files.file_entries import FileStat, Obstacle, TrashedFile
from agent.files.file_store import FileStore

STATE_FILE = "file-failures.json"
_MAX_REMEMBERED = 1000
"""Files of the store, and of the trash."""


class FailedRemoval(NamedTuple):
    """An unused file that an error keeps in the store."""

    file: FileStat
    reason: Text


class _Failure(Struct, frozen=True):
    name: bytes
    """A filename need not be UTF-8."""
    status: str
    reason: str
    reason_steps: tuple[AdviceStep, ...]

    @property
    def filename(self) -> str:
        return os.fsdecode(self.name)

    @property
    def text(self) -> Text:
        return Message.from_steps(self.reason_steps, self.reason) if self.reason_steps else self.reason


class _Failures(Struct):
    """The newest are first."""

    in_store: list[_Failure] = []
    in_trash: list[_Failure] = []


class FileFailures:
    """A failure lasts while the status of its file stays the same. That includes the rights in its directory."""

    def __init__(self, store: FileStore, file: PersistentState) -> None:
        self._store = store
        self._file = file
        self._known = _Failures()
        self._saver = StateSaver("file failures", file, lambda: msgspec.to_builtins(self._known))

    async def run(self, loops: Loops) -> None:
        """Read the failures of earlier runs, and save each change. Never returns."""
        saved = await read_or_empty(self._file, _Failures)  # If lost, the next attempt on a file reports it again.
        self._known.in_store = _merge(self._known.in_store, saved.in_store)
        self._known.in_trash = _merge(self._known.in_trash, saved.in_trash)
        await self._saver.run(loops)

    def report_removal(self, failures: Sequence[FailedRemoval]) -> None:
        """Report files that cannot go to the trash."""
        file_log.log_failures("remove", ((file.filename, reason) for file, reason in failures))
        if failures:
            self._known.in_store = _merge(_describe(failures), self._known.in_store)
            self._saver.changed.set()

    def report_trash(
        self, action: Literal["restore", "delete"], outcomes: Mapping[TrashedFile, Obstacle | None]
    ) -> None:
        """Report the errors among the outcomes of an operation on the trash."""
        errors = [(file, obstacle.text) for file, obstacle in outcomes.items() if obstacle and obstacle.is_error]
        file_log.log_failures(action, ((file.filename, reason) for file, reason in errors))
        if errors:
            self._known.in_trash = _merge(_describe(errors), self._known.in_trash)
            self._saver.changed.set()

    def retain_unused(self, unused: Iterable[FileStat]) -> None:
        """Forget the failed removals of all other files: they are needed again."""
        if failed := {failure.filename for failure in self._known.in_store}:
            self._keep_only(failed.intersection(file.filename for file in unused))

    def forget(self, files: Iterable[FileStat]) -> None:
        """Forget the failed removals of these files."""
        if failed := {failure.filename for failure in self._known.in_store}:
            failed.difference_update(file.filename for file in files)
            self._keep_only(failed)

    async def list_lasting(self, trash: Sequence[TrashedFile]) -> dict[str, Text]:
        """Return the reasons by filename, given the present `trash`. Raises Unavailable."""
        lasting = _select_lasting(self._known.in_trash, trash)
        if failures := self._known.in_store:
            files = await self._store.stat_files(sorted({failure.filename for failure in failures}))
            lasting |= _select_lasting(failures, files)
            # A stored reason may advise a chmod, which is safe only while nothing needs a file below the directory.
            denials = {file.filename: file.obstacle.denial for file in files if file.obstacle}
            lasting |= {name: denial.text for name, denial in denials.items() if denial and name in lasting}
        return lasting

    def _keep_only(self, filenames: Container[str]) -> None:
        self._known.in_store = [failure for failure in self._known.in_store if failure.filename in filenames]
        self._saver.changed.set()


def _describe(errors: Iterable[tuple[FileStat | TrashedFile, Text]]) -> list[_Failure]:
    return [
        _Failure(os.fsencode(file.filename), _format_status(file), str(reason), steps_of(reason))
        for file, reason in islice(errors, _MAX_REMEMBERED)
    ]


def _format_status(file: FileStat | TrashedFile) -> str:
    """Return what a repair changes. The device is left out, because a reboot may change its number."""
    if isinstance(file, TrashedFile):
        return ascii((file.inode, file.slot, file.deleted_at, file.access.name))
    return ascii((file.inode, file.mtime, file.ctime, file.obstacle and file.obstacle.reason))


def _merge(newer: Iterable[_Failure], older: Iterable[_Failure]) -> list[_Failure]:
    unique: dict[tuple[bytes, str], _Failure] = {}
    for failure in chain(newer, older):
        unique.setdefault((failure.name, failure.status), failure)
    return list(unique.values())[:_MAX_REMEMBERED]


def _select_lasting(failures: Sequence[_Failure], files: Iterable[FileStat | TrashedFile]) -> dict[str, Text]:
    names = {failure.filename for failure in failures}
    present = {(file.filename, _format_status(file)) for file in files if file.filename in names}
    return {failure.filename: failure.text for failure in failures if (failure.filename, failure.status) in present}
