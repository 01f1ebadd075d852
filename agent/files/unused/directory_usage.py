"""Measures the entries of a directory like du(1), and divides them as the search for unused files does."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from functools import cache, partial
from itertools import chain

from msgspec import UNSET, UnsetType
from msgspec.structs import replace

from agent.base.errors import NotFound
from agent.base.text.advice import Message, ctl
from agent.files.batches import batches
from agent.files.file_store import FileStore
from agent.files.paths import escape_non_utf8, is_within, unescape_non_utf8
from agent.files.references.graph import Graph, Mark
from agent.files.references.search import ReferenceSearch
from agent.files.references.service import References
from agent.files.unused.finder import UnusedFileFinder, explain_protection
from agent.files.unused.guessed_files import name_guess, name_root
from agent.files.unused.search_result import SearchResult, UnusedFile
from agent.files.unused.usage_tally import MAX_ENTRIES, Keeper, UsageTally
from agent.files.wire import DirectoryUsage, KeptFile

FindImageFiles = Callable[[ReferenceSearch], Awaitable[Collection[str]]]
"""Returns the files that only unused images keep."""

_Groups = dict[Keeper, list[str]]


class DirectoryMeter:
    """Each measurement searches the store."""

    def __init__(self, store: FileStore, references: References, finder: UnusedFileFinder) -> None:
        self._store = store
        self._references = references
        self._finder = finder

    async def measure(self, name: str, find_image_files: FindImageFiles) -> DirectoryUsage:
        """Measure a directory or a file. An empty name is the store. Raises NotFound and Unavailable."""
        top = unescape_non_utf8(name)
        result = await self._search(top)
        # The store resolves links only after a scan has found some.
        if top and (target := (await self._store.resolve_paths([top])).get(top, top)) != top:
            top = target
            del result  # Two results of a large store would exceed the budget.
            result = await self._search(top)
        if top and not await self._store.stat_files([top]):
            listing = ctl("files", "usage", ".")
            reason = Message(t"the file store has no {escape_non_utf8(name)}. To list what it has: {listing}")
            raise NotFound(reason, code="no-file")
        image_files = await find_image_files(result.references)
        return await self._references.guard.run(partial(self._add_up, top, result, image_files))

    async def _search(self, top: str) -> SearchResult:
        return await self._finder.find(
            refresh_peers=True, is_wanted=partial(is_within, directory=top) if top else None, is_listing=True
        )

    async def _add_up(self, top: str, result: SearchResult, image_files: Collection[str]) -> DirectoryUsage:
        search = result.references
        tally = UsageTally(top)
        needed, guessed = await asyncio.to_thread(_group_referenced, search.graph, top, tally, image_files)
        guessed_files = await asyncio.to_thread(list, chain.from_iterable(guessed.values()))
        protected = await self._references.match_keep(guessed_files, search.graph)
        kept = await asyncio.to_thread(_group_kept, result, top)
        # In this order, hard links count where they are needed most.
        for files in (
            _iter_files(needed),
            ((path, Keeper("other", explain_protection(protection))) for path, protection in protected.items()),
            ((path, keeper) for path, keeper in _iter_files(guessed) if path not in protected),
            _iter_files(kept),
        ):
            await self._add_files(tally, files)
        unused = Keeper("unused")
        for batch in batches(result.unused):
            below = ((file.stat, unused) for file in batch if is_within(file.stat.filename, top))
            await asyncio.to_thread(tally.add, below)

        total, entries = await asyncio.to_thread(tally.describe)
        freed, freed_in_all = await asyncio.to_thread(_count_freed, result.unused, top, tally)
        trash = [] if top else await self._store.list_trash()
        return DirectoryUsage(
            total=replace(total, freed=freed_in_all),
            entries=[replace(entry, freed=freed[entry.name]) for entry in entries],
            entries_total=tally.entry_count,
            has_unused_images=await asyncio.to_thread(any, (is_within(path, top) for path in image_files)),
            trash=sum(file.size for file in trash),
            unmeasured=await asyncio.to_thread(_list_unmeasured, search, top),
            unasked=list(search.unasked),
            obstacle=await asyncio.to_thread(_find_obstacle, result, top),
            caveats=result.caveats or UNSET,
        )

    async def _add_files(self, tally: UsageTally, files: Iterable[tuple[str, Keeper]]) -> None:
        for batch in batches(files):
            keepers = dict(batch)
            tally.add((file, keepers[file.filename]) for file in await self._store.stat_files(list(keepers)))


def _group_referenced(
    graph: Graph, top: str, tally: UsageTally, image_files: Collection[str]
) -> tuple[_Groups, _Groups]:
    """Return the needed files below `top`, and those that only guesses lead to."""
    needed: _Groups = {}
    guessed: _Groups = {}

    @cache
    def keeper_of(mark: Mark, *, is_of_unused_image: bool = False) -> Keeper:
        if mark.cause:
            return Keeper("guessed", name_guess(graph, mark))
        root = name_root(graph, mark)
        return Keeper("needed", f"unused {root}" if is_of_unused_image else root)

    is_file = not graph.index.is_directory(top) and graph.index.is_file(top)
    for mark, files in [(graph.marks.find(top), [top])] if is_file else graph.marks.group_files(top):
        if mark is None:
            continue
        if cause := graph.marks.find_cause(files[0], mark):
            outer = graph.marks.trace_out_of(cause, tally.entry_of(files[0]))
            guessed.setdefault(keeper_of(outer), []).extend(files)
        else:
            for path in files:
                needed.setdefault(keeper_of(mark, is_of_unused_image=path in image_files), []).append(path)
    return needed, guessed


def _group_kept(result: SearchResult, top: str) -> _Groups:
    """A reason with a command stays in `files unused`: as plain text, the command would lose its head."""
    groups: _Groups = {}
    otherwise_unused = {file.stat.filename for file in result.denied if file.needs_only_access}
    blocked = {file.filename for file in result.blocked}
    for file in result.kept:
        if is_within(path := unescape_non_utf8(file.filename), top):
            reason = "an obstacle, which the list of unused files explains" if file.command else file.reason
            if file.unwritable or path in blocked:
                reason = "not writable for the agent"
            groups.setdefault(Keeper("other", reason, path in otherwise_unused), []).append(path)
    return groups


def _find_obstacle(result: SearchResult, top: str) -> KeptFile | UnsetType:
    for file in result.blocked:
        if file.obstacle and is_within(file.filename, top):
            return KeptFile.of(escape_non_utf8(file.filename), file.obstacle.text)
    return UNSET


def _count_freed(unused: Sequence[UnusedFile], top: str, tally: UsageTally) -> tuple[Counter[str], int]:
    """Return the bytes that the removal of each entry frees, and that of all. A file needs all its names for that."""
    places: dict[int, set[str | None]] = {}
    for file in (file.stat for file in unused if file.stat.link_count > 1):
        entry = tally.entry_of(file.filename) if is_within(file.filename, top) else None
        places.setdefault(file.inode, set()).add(entry)
    by_entry = Counter[str]()
    total = 0
    for one in unused:
        entries = places.get(one.stat.inode, ())
        if is_within(one.stat.filename, top) and None not in entries:
            total += one.stored_file.size
            if len(entries) <= 1:
                by_entry[escape_non_utf8(tally.entry_of(one.stat.filename))] += one.stored_file.size
    return by_entry, total


def _iter_files(groups: Mapping[Keeper, list[str]]) -> Iterable[tuple[str, Keeper]]:
    return ((path, keeper) for keeper, paths in groups.items() for path in paths)


def _list_unmeasured(search: ReferenceSearch, top: str) -> list[str]:
    paths = [path for path in search.list_unscanned() if is_within(path, top) or is_within(top, path)]
    if "/." in f"/{top}" or top in search.scan.symlinks:  # The scan enters neither, so 0 bytes would be false.
        paths.append(top)
    return [escape_non_utf8(path) or "." for path in sorted(paths)[:MAX_ENTRIES]]
