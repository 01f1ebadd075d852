"""Applies `ownership_rules.py` to the unreferenced files of a search."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from itertools import chain
from pathlib import Path

from agent.base.errors import Unavailable
from agent.base.text.advice import Message
from agent.files.batches import batches
from agent.files.file_kinds import OTHER_KIND
from agent.files.file_store import FileStore
from agent.files.objects.filename_fields import possible_paths
from agent.files.ownership_rules import UNFINISHED_TRANSFER, KnownFile, Version, may_cleanup_take
from agent.files.references.match.store_index import StoreIndex
from agent.files.references.search import ReferenceSearch
from agent.files.references.store_owner import StoreOwner
from agent.files.upload_names import is_upload_name
from agent.files.wire import KeptFile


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
    by_path = await asyncio.to_thread(_locate, known, search.graph.index)
    is_agents_store = search.store_owner is StoreOwner.AGENT

    def is_managed(filename: str, version: Version | None = None) -> bool:
        return may_cleanup_take(filename, version, by_path.get(filename, ()), is_agents_store=is_agents_store)

    unmanaged = await asyncio.to_thread(set, (name for name in filenames if not is_managed(name)))
    for batch in batches(sorted(by_path.keys() & unmanaged)):  # Only for these can the version matter.
        for file in await store.stat_files(batch):
            if is_managed(file.filename, (file.inode, file.size, file.mtime)):
                unmanaged.remove(file.filename)
    return unmanaged


def may_be_loader(filename: str, kind: str, search: ReferenceSearch) -> bool:
    """Return whether a file stays the site's although an object had it, because DHCP may name it or a link to it."""
    if search.store_owner is not StoreOwner.SITE_AS_TFTP_ROOT:
        return False
    if filename in search.graph.index.links:
        return True
    return kind == OTHER_KIND and not is_upload_name(filename) and not UNFINISHED_TRANSFER.fullmatch(filename)


def _locate(known: Mapping[str, KnownFile], index: StoreIndex) -> dict[str, list[KnownFile]]:
    """Return the notes by the path in the store. An object may have named a link."""
    by_path: dict[str, list[KnownFile]] = {}
    for name, file in known.items():
        for path in chain.from_iterable(map(index.follow_links, possible_paths(name))):
            by_path.setdefault(path, []).append(file)
    return by_path
