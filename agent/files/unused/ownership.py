"""Decides whose file it is. A cleanup takes only the agent's files, and the site's go only if a person names them.

No search can prove that a file of the site is unused: DHCP, firmware or any script may name it.
"""

import asyncio
import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from itertools import chain
from pathlib import Path
from typing import NamedTuple

from agent.base.errors import Unavailable
from agent.base.text.advice import Message
from agent.files.batches import batches
from agent.files.file_kinds import OTHER_KIND
from agent.files.file_store import FileStore
from agent.files.objects.filename_fields import possible_paths
from agent.files.references.match.store_index import StoreIndex
from agent.files.references.search import ReferenceSearch
from agent.files.references.store_owner import StoreOwner
from agent.files.upload_names import is_upload_name
from agent.files.wire import KeptFile

_UNFINISHED_TRANSFER = re.compile(r"\.(?:upload|fetch)(?:-[0-9a-f]{16,32})+\.part")
"""The names of `upload_traces.py` and `partial_files.py`, also those of other heads."""

Version = tuple[int, int, int]
"""The inode, the size and the mtime of a file."""


class KnownFile(NamedTuple):
    """What this head remembers about a file that it has written, read, or seen in an object."""

    version: Version | None
    """That which an object had, or None."""
    is_orphan: bool = False
    """Its object went with the records, so nobody has let the file go."""


class OwnersUnknown(Unavailable):
    """The file with the known files cannot be read. `problem` follows its path, and `remedy` "To fix that,"."""

    def __init__(self, path: Path, problem: Message, remedy: Message) -> None:
        self.effect = Message(t"{problem}, so the agent cannot tell its own files from those of the site")
        self.remedy = remedy
        self.blocker = KeptFile.of(str(path), Message(t"{self.effect}. To fix that, {remedy}"))
        super().__init__(Message(t"{path} {self.blocker.message}"))


ListKnownFiles = Callable[[], Awaitable[Mapping[str, KnownFile]]]
"""Returns the files by the names that the objects had for them. Raises OwnersUnknown."""


async def select_unmanaged(
    store: FileStore, list_known: ListKnownFiles, filenames: Sequence[str], search: ReferenceSearch
) -> set[str]:
    """Return those of the unreferenced files that are the site's, whatever their kind. Raises Unavailable."""
    known = await list_known()  # Also without files, so that a cleanup is refused whatever the store has.
    if not filenames:
        return set()
    orphans, versions = await asyncio.to_thread(_locate, known, search.graph.index)

    def needs_proof(filename: str) -> bool:
        if is_upload_name(filename):  # Only an agent makes such a name, so the content may have changed.
            return filename not in versions
        return search.store_owner is not StoreOwner.AGENT and not _UNFINISHED_TRANSFER.fullmatch(filename)

    unmanaged = await asyncio.to_thread(set, (name for name in filenames if name in orphans or needs_proof(name)))
    for batch in batches(sorted((versions.keys() & unmanaged) - orphans)):
        for file in await store.stat_files(batch):
            if (file.inode, file.size, file.mtime) in versions[file.filename]:
                unmanaged.remove(file.filename)
    return unmanaged


def may_be_loader(filename: str, kind: str, search: ReferenceSearch) -> bool:
    """Return whether a file stays the site's although an object had it, because DHCP may name it or a link to it."""
    if search.store_owner is not StoreOwner.SITE_AS_TFTP_ROOT:
        return False
    if filename in search.graph.index.links:
        return True
    return kind == OTHER_KIND and not is_upload_name(filename) and not _UNFINISHED_TRANSFER.fullmatch(filename)


def _locate(known: Mapping[str, KnownFile], index: StoreIndex) -> tuple[set[str], dict[str, list[Version | None]]]:
    """Return the paths of the orphans, and the versions of each other path. An object may have named a link."""
    orphans = set[str]()
    versions: dict[str, list[Version | None]] = {}
    for name, file in known.items():
        for path in chain.from_iterable(map(index.follow_links, possible_paths(name))):
            if file.is_orphan:
                orphans.add(path)
            else:
                versions.setdefault(path, []).append(file.version)
    return orphans, versions
