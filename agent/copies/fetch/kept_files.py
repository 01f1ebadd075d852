"""Files that no object names and that this head needs: replaced ones whose successor it lacks, and parts."""

from __future__ import annotations

import asyncio
from collections.abc import Container, Mapping, Sequence, Set
from typing import Annotated

from msgspec import Meta, Struct

from agent.base.advice import Message, Text, ctl
from agent.base.environment import Clock
from agent.base.persistent_state import PersistentState
from agent.config import LiveConfig
from agent.copies.fetch.partial_files import PartialFiles
from agent.copies.local.catalog import FileCatalog
from agent.copies.local.checker import CopyChecker
from agent.copies.local.copy_state import NamedFile
from agent.copies.wire import CopyState
from agent.files.objects.links import StoredObject
from agent.files.references.remembered_names import RememberedNames, release_names

STATE_FILE = "replaced-files.json"

History = Mapping[str, Annotated[tuple[str, ...], Meta(min_length=1)]]
"""For each field that names a file: the files that it has named since this head last had a verified one, and that."""

_RELEASED = "an object referred to it, and this head verified the file that replaces it less than files.min_age ago"
_PART = "is the beginning of a file from another head. The next attempt continues it"


class ReplacedState(Struct, frozen=True):
    """`released` are the files whose successor was verified, each with the monotonic time of that."""

    history: History = {}
    released: Mapping[str, float] = {}


def extend_history(history: History, files: Mapping[str, NamedFile]) -> History:
    """Return the history with the present file of each field at its end.

    It ends with its field, or with a file that cannot be verified because it has no checksum.
    """
    return {
        field: (*(old for old in history.get(field, ()) if file.checksum and old != file.filename), file.filename)
        for file in files.values()
        for field in file.fields
    }


def settle_history(history: History, verified: Container[str]) -> History:
    """Return the history without the files that a verified one has replaced."""
    return {field: names[-1:] if names[-1] in verified else names for field, names in history.items()}


def _replaced(history: History) -> set[str]:
    return {name for names in history.values() for name in names[:-1]}


class KeptFiles:
    """An `ObjectSource` without objects. Methods raise Unavailable.

    The history is on the disk, so a head that was off sees what was replaced meanwhile, however long ago.
    """

    def __init__(
        self,
        catalog: FileCatalog,
        checker: CopyChecker,
        parts: PartialFiles,
        state: PersistentState,
        live: LiveConfig,
        clock: Clock,
    ) -> None:
        self._catalog = catalog
        self._checker = checker
        self._parts = parts
        self._state = RememberedNames(ReplacedState, state, STATE_FILE, live)
        self._live = live
        self._clock = clock
        self._lock = asyncio.Lock()
        self._extended_by: Mapping[str, NamedFile] | None = None

    async def list_references(self) -> Set[str]:
        """Return no name."""
        return frozenset()

    async def list_objects(self, *, cached: bool = False) -> Sequence[StoredObject]:
        """Return no object."""
        return ()

    async def list_released(self) -> dict[str, Text]:
        """Return the files, each with the reason why it stays."""
        state, files = await self._update()
        reasons: dict[str, Text] = dict.fromkeys(state.released, _RELEASED)
        reasons |= dict.fromkeys(await self._parts.names(), _PART)
        for field, (*replaced, new) in state.history.items():
            for name in replaced:
                reasons[name] = Message(
                    "{} referred to it. It is kept until this head has a verified copy of {}. Run: {}",
                    files[new].fields[field],
                    new,
                    ctl("files", "sync"),
                )
        return reasons

    async def update(self) -> list[NamedFile]:
        """Follow the records. Returns the files whose verification would release others."""
        state, files = await self._update()
        return _successors(state.history, files)

    async def _update(self) -> tuple[ReplacedState, Mapping[str, NamedFile]]:
        async with self._lock:
            old, files = await self._state.load(), await self._catalog.files()
            history = old.history
            if files is not self._extended_by:
                history = await asyncio.to_thread(extend_history, history, files)
            waiting = _replaced(history)
            if waiting:
                copies = await self._checker.inspect(_successors(history, files))
                history = settle_history(history, {name for name in copies if copies[name].state is CopyState.INTACT})
            now, min_age = self._clock.monotonic(), self._live.config.files.min_age
            new = ReplacedState(history, release_names(old.released, waiting, _replaced(history), now, min_age))
            await self._state.save(new)
            self._extended_by = files
            return new, files


def _successors(history: History, files: Mapping[str, NamedFile]) -> list[NamedFile]:
    return [files[new] for new in sorted({names[-1] for names in history.values() if len(names) > 1})]
