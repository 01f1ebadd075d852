"""Files that no object names but this head still needs: replaced ones whose successor it lacks, and partial ones."""

import asyncio
from collections.abc import Container, Mapping, Sequence, Set
from typing import Annotated

from msgspec import Meta, Struct

from agent.base.clock import Clock
from agent.base.state_file import PersistentState
from agent.base.text.advice import Message, Text, ctl
from agent.config import LiveConfig
from agent.copies.fetch.partial_files import PartialFiles
from agent.copies.local.catalog import FileCatalog
from agent.copies.local.checker import CopyChecker
from agent.copies.local.named_files import NamedFile
from agent.copies.wire import CopyState
from agent.files.objects.links import StoredObject
from agent.files.remembered_names import RememberedNames, release_names
from agent.files.retention import explain_released

REPLACED_FILE = "replaced-files.json"

History = Mapping[str, Annotated[tuple[str, ...], Meta(min_length=1)]]
"""For each field that names a file: the last file that this head verified, and all later ones in their order."""

_RELEASED_CAUSE = "an object referred to it, and this head has verified the file that replaces it"
_PARTIAL_REASON = "is the beginning of a file from another head. The next attempt continues it"


class ReplacedState(Struct, frozen=True):
    """The content of the state file. `released` has the files whose successor was verified, with the monotonic time."""

    history: History = {}
    released: Mapping[str, float] = {}


def extend_history(history: History, files: Mapping[str, NamedFile]) -> History:
    """Return the history with the current file of each field at its end. Fields that no longer exist are dropped."""
    extended = {}
    for file in files.values():
        for field in file.fields:
            earlier = []
            # A file without a checksum can never be verified, so it would keep its predecessors for ever.
            if file.checksum:
                earlier = [name for name in history.get(field, ()) if name != file.filename]
            extended[field] = (*earlier, file.filename)
    return extended


def settle_history(history: History, verified: Container[str]) -> History:
    """Return the history without the files that a verified one has replaced."""
    settled = dict(history)
    for field, names in history.items():
        if names[-1] in verified:
            settled[field] = names[-1:]
    return settled


def _replaced(history: History) -> set[str]:
    """Return the files that wait for the verification of a successor."""
    return {name for names in history.values() for name in names[:-1]}


def _successors(history: History, files: Mapping[str, NamedFile]) -> list[NamedFile]:
    """Return the current files that have replaced another."""
    filenames = {names[-1] for names in history.values() if len(names) > 1}
    return [files[filename] for filename in sorted(filenames)]


class KeptFiles:
    """An `ObjectSource` that has no objects, and only keeps files from counting as unused. Methods raise Unavailable.

    The history is on the disk, so a head that was off sees what was replaced meanwhile, however long ago.
    """

    def __init__(
        self,
        catalog: FileCatalog,
        checker: CopyChecker,
        partial_files: PartialFiles,
        state: PersistentState,
        live: LiveConfig,
        clock: Clock,
    ) -> None:
        self._catalog = catalog
        self._checker = checker
        self._partial_files = partial_files
        self._state = RememberedNames(ReplacedState, state, REPLACED_FILE, live)
        self._live = live
        self._clock = clock
        self._lock = asyncio.Lock()
        self._extended_by: Mapping[str, NamedFile] | None = None
        """The catalog's listing that the history already includes."""

    async def list_references(self) -> Set[str]:
        """Return no name."""
        return frozenset()

    async def list_objects(self, *, cached: bool = False) -> Sequence[StoredObject]:
        """Return no object."""
        return ()

    async def list_released(self) -> dict[str, Text]:
        """Return the files, each with the reason why it stays."""
        state, files = await self._update_state()
        reasons = explain_released(state.released, _RELEASED_CAUSE, self._clock, self._live.config.files.min_age)
        reasons |= dict.fromkeys(await self._partial_files.names(), _PARTIAL_REASON)
        for field, (*replaced, successor) in state.history.items():
            for name in replaced:
                reasons[name] = Message(
                    t"{files[successor].fields[field]} referred to it. It is kept until this head has a verified "
                    t"copy of {successor}. Run: {ctl('files', 'sync')}"
                )
        return reasons

    async def update(self) -> list[NamedFile]:
        """Bring the history up to date. Returns the files whose verification would release others."""
        state, files = await self._update_state()
        return _successors(state.history, files)

    async def _update_state(self) -> tuple[ReplacedState, Mapping[str, NamedFile]]:
        # Without the lock, the slower of two updates would save a history that lacks the newest file.
        async with self._lock:
            old = await self._state.load()
            files = await self._catalog.files()
            history = old.history
            if files is not self._extended_by:
                history = await asyncio.to_thread(extend_history, history, files)
            waiting = _replaced(history)
            if waiting:
                copies = await self._checker.inspect(_successors(history, files))
                verified = {name for name, copy in copies.items() if copy.state is CopyState.INTACT}
                history = settle_history(history, verified)
            now = self._clock.monotonic()
            min_age = self._live.config.files.min_age
            released = release_names(old.released, waiting, _replaced(history), now, min_age)
            new = ReplacedState(history, released)
            await self._state.save(new)
            self._extended_by = files
            return new, files
