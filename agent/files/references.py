"""Finds out to which files of the store the objects refer. If one source of objects fails, nothing is known."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Container, Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import replace
from itertools import chain
from math import inf
from typing import NamedTuple

from agent.base.advice import Message, Text, moment
from agent.base.disks import Disks
from agent.base.environment import Clock
from agent.base.errors import Unavailable
from agent.base.formatting import rfc3339
from agent.base.persistent_state import PersistentState
from agent.config import FilesConfig, LiveConfig
from agent.files import released_names
from agent.files.doubts import iter_field_spellings
from agent.files.file_entries import FileStat
from agent.files.file_referrers import find_referrers, iter_filename_fields
from agent.files.file_store import REFERENCES_UNKNOWN, FileStore, ObjectSource, ScanResult
from agent.files.keep_patterns import KeepPatterns, compile_keep
from agent.files.meant_files import TextNames, paths_of, reject_meant, select_meant
from agent.files.object_links import NOUNS, Link, StoredObject, find_broken_links, hold_reason
from agent.files.paths import Links, resolve_links
from agent.files.reference_chains import ReferenceChains
from agent.files.reference_matcher import ReferenceMatcher, possible_paths
from agent.files.released_names import ReleasedNames
from agent.files.text_files import FollowedTexts, TextFiles
from agent.files.trash_expiry import STEADY_TIME, ClockJumpDetector
from agent.files.typed_names import store_paths
from agent.files.unused_rules import effective_min_age
from agent.files.wire import FileReferrer
from agent.records.record import OBJECT_KINDS, Record
from agent.records.record_store import ETCD, RecordStore


class ReferenceSearch(NamedTuple):
    """The references to the files of the store at one moment."""

    scan: ScanResult
    unreferenced: list[str]
    """The files to which no object refers, neither itself nor through text files."""
    followed: FollowedTexts
    links: Links

    @property
    def texts(self) -> TextNames:
        """The names in each referenced text file."""
        return self.followed.by_file

    def explain(self, objects: Sequence[StoredObject]) -> ReferenceChains:
        """Return the chains from these objects through the text files."""
        return ReferenceChains(objects, self.texts, self.links, self.followed.doubts)

    def list_files(self) -> Iterator[str]:
        """Yield all files of the store."""
        return chain(self.scan.referenced, self.scan.unreferenced)

    def list_referenced(self) -> list[str]:
        """Return the files to which objects refer, after a search of the whole store."""
        return [*self.scan.referenced, *self.list_implied()]

    def list_implied(self) -> list[str]:
        """Return those of them whose path is not itself a name in an object, such as the files of a directory."""
        if len(self.unreferenced) == len(self.scan.unreferenced):
            return []
        unreferenced = set(self.unreferenced)
        return [name for name in self.scan.unreferenced if name not in unreferenced]


class RecordObjects:
    """`ObjectSource` over the agent's own records. `has_reliable_leases` is about this head's store."""

    def __init__(
        self,
        store: RecordStore,
        live: LiveConfig,
        clock: Clock,
        is_clock_synchronized: Callable[[], Awaitable[bool]],
        has_reliable_leases: Callable[[], bool] = lambda: True,
    ) -> None:
        self._has_reliable_leases = has_reliable_leases
        self._store = store
        self._live = live
        self._clock = clock
        self._is_clock_synchronized = is_clock_synchronized
        self._clock_jumps = ClockJumpDetector()
        self._unexpired: list[ReleasedNames] = []
        """In a cluster, the releases that counted at the last call."""

    async def list_references(self) -> Set[str]:
        """Return the names in all images, boot configurations and repositories."""
        return await self._store.list_references()

    async def list_released(self) -> dict[str, str]:
        """Return the names that objects had a short time ago, or before a backup was restored.

        Raises Unavailable if a backup replaced a database whose names could not be read.
        """
        now, files = self._clock.now(), self._settings()
        steady_for = self._clock_jumps.steady_for(now.timestamp(), self._clock.monotonic())
        releases = await released_names.list_releases(self._store)
        releases += released_names.find_deleted(self._unexpired, releases, now)
        if releases and steady_for >= STEADY_TIME and await self._is_clock_synchronized():
            steady_for = inf
        unexpired = [one for one in releases if not released_names.is_expired(one, now, files, steady_for)]
        held = await released_names.find_held(self._store, releases)
        kept = released_names.find_formerly_held(releases, unexpired)
        longest = files
        if self._store.backend == ETCD:
            longest, self._unexpired = await released_names.agree_on_periods(self._store, now, files), unexpired
        needed = kept | {one for one in releases if not released_names.is_expired(one, now, longest, steady_for)}
        await released_names.delete_expired(self._store, now, self._live.config.files, steady_for, held, needed)
        reason = "a boot configuration named its object less than files.min_age ago"
        names = {name: reason for release in kept for name in release.names}
        for release in unexpired:
            if release.everything:
                until = rfc3339(released_names.expiry_time(release, now, files))
                raise Unavailable(
                    Message(
                        "cannot know which files are needed {} (files.trash_ttl): backup {} was "
                        "restored, and the newer objects of the damaged database could not be read",
                        moment(until, "until "),
                        release.name,
                    ),
                    code=REFERENCES_UNKNOWN,
                )
            names |= dict.fromkeys(release.names, released_names.retention_reason(release, now, files))
        for release, link in held.items():
            names |= dict.fromkeys((*release.names, link.path), hold_reason(link))
        return names

    async def list_objects(self, *, cached: bool = False) -> list[Record]:
        """Return all images, boot configurations and repositories."""
        return [record for kind in OBJECT_KINDS for record in await self._store.list_records(kind)]

    def _settings(self) -> FilesConfig:
        files, has_reliable_leases = self._live.config.files, self._has_reliable_leases()
        return replace(files, min_age=effective_min_age(files.min_age, has_reliable_leases=has_reliable_leases))


class References:
    """The references of all sources. Every method raises Unavailable if one source cannot be read completely.

    `unknown_reason` returns why the sources cannot know all references, or None. An object may refer to a file through
    a symbolic link, or through a text file. `text_state` keeps the names in these text files.
    """

    def __init__(
        self,
        disks: Disks,
        sources: Sequence[ObjectSource],
        unknown_reason: Callable[[], Text | None],
        store: FileStore,
        text_state: PersistentState,
        live: LiveConfig,
        clock: Clock,
    ) -> None:
        self._disks = disks
        self._sources = sources
        self._unknown_reason = unknown_reason
        self._store = store
        self._text_files = TextFiles(store, text_state, live, clock)
        self._live = live
        self._clock = clock
        self._links: dict[tuple[str, str], float] = {}
        """Each link and its target, with the monotonic time at which the link was found changed, or else infinity."""

    @property
    def min_age(self) -> float:
        """The seconds from the last change of a file, and from the last reference to it, until it is unused."""
        return effective_min_age(self._live.config.files.min_age, has_reliable_leases=self._store.has_reliable_leases)

    async def search(self, filenames: Collection[str] | None = None) -> ReferenceSearch:
        """Scan the store, and find which of its files are unreferenced, or of `filenames`, which need not exist."""
        self._check_known()
        found = await asyncio.gather(*(source.list_references() for source in self._sources))
        sets = [names for names in found if names]
        names = await asyncio.to_thread(lambda: ReferenceMatcher(sets[0] if len(sets) == 1 else set().union(*sets)))
        scan = await self._store.scan(names.names)
        released, links = await self._released_by_sources(), await self._links_by_target()
        objects = await self.objects(cached=True)
        fields = await asyncio.to_thread(lambda: dict(iter_field_spellings(objects)))
        texts = await self._text_files.follow(names, fields, released, scan, filenames or (), links)
        files = scan.unreferenced if filenames is None else list(filenames)
        unreferenced = await asyncio.to_thread(
            lambda: reject_meant(reject_meant(files, names, links), ReferenceMatcher(texts.names), links)
        )
        return ReferenceSearch(scan, unreferenced, texts, links)

    async def filter_referenced(self, filenames: Collection[str]) -> set[str]:
        """Return the files to which an object refers now. The result does not depend on a clock."""
        if not filenames:
            return set()
        return set(filenames).difference((await self.search(filenames)).unreferenced)

    async def explain_needed(self, filenames: Collection[str]) -> dict[str, Text]:
        """Return the files to which an object refers now, or referred a short time ago, each with the reason."""
        if not filenames:
            return {}
        referenced = await self.filter_referenced(filenames)
        released = await self.explain_released(set(filenames) - referenced, await self.recently_released())
        return released | dict.fromkeys(referenced, "an object refers to it")

    async def explain_released(self, filenames: Collection[str], released: Mapping[str, Text]) -> dict[str, Text]:
        """Return the files that one of the `recently_released` names means, each with the reason why it counts."""
        matching = await self.filter_matching(filenames, ReferenceMatcher(released))
        return {name: released.get(name, "an object referred to it a short time ago") for name in matching}

    async def filter_matching(self, filenames: Collection[str], names: ReferenceMatcher) -> set[str]:
        """Return the files that one of the names means."""
        if not names.names:
            return set()
        links = await self._links_by_target()
        return await asyncio.to_thread(lambda: set(select_meant(list(filenames), names, links)))

    async def match_keep(self, filenames: Collection[str]) -> dict[str, str]:
        """Return the files that `files.keep` protects, also through a link, each with the pattern."""
        if not (keep := self._live.config.files.keep):
            return {}
        patterns, links = await self._keep_patterns(keep), await self._links_by_target()
        return await asyncio.to_thread(
            lambda: {name: pattern for name in filenames if (pattern := patterns.match(paths_of(name, links)))}
        )

    async def unmatched_keep(self, keep: tuple[str, ...], scan: ScanResult) -> list[str]:
        """Return the parts of `files.keep` that match no file, no link, and no directory that was skipped."""
        if not keep:
            return []
        patterns, links = await self._keep_patterns(keep), await self._links_by_target()
        names = chain(scan.unreferenced, scan.referenced, scan.symlinks, (skipped.filename for skipped in scan.skipped))
        return await asyncio.to_thread(patterns.unmatched, (path for name in names for path in paths_of(name, links)))

    async def _keep_patterns(self, keep: tuple[str, ...]) -> KeepPatterns:
        root = self._live.config.files.root
        return await self._disks.store.attempt(
            f"use the file store {root}", lambda: compile_keep(keep, store_paths(root))
        )

    async def uses(self, filename: str = "") -> list[FileReferrer]:
        """Return the fields that refer to this file, or without `filename` all fields that name a file.

        If the text files cannot be read, the direct references are still an answer: they show what needs those files.
        """
        objects, search, failure = await self.objects(), None, None
        try:
            search = await self.search(())
        except Unavailable as err:
            failure = err
        links, root = await self._links_by_target(), self._live.config.files.root
        paths = [path for name in reversed(possible_paths(filename)) for path in paths_of(name, links)]

        def find() -> list[FileReferrer]:
            uses = list(find_referrers(paths, objects) if filename else iter_filename_fields(objects, root))
            if search is None or not search.followed.names:
                return uses
            chains, scan = search.explain(objects), search.scan
            files = {*scan.unreferenced, *scan.referenced, *scan.symlinks, *search.texts}
            return [*uses, *(chains.to_file(paths) if filename else chains.to_named_files(files))]

        uses = await asyncio.to_thread(find)
        if failure is not None and not uses:
            raise failure
        return uses

    async def stat_targets(self, filenames: Iterable[str]) -> dict[str, FileStat]:
        """Return the status of the files that these fields `filename` lead to, also through the last scan's links."""
        targets, root = await self._store.symlink_targets(), f"{self._live.config.files.root}/"
        paths = await asyncio.to_thread(
            lambda: {name: resolve_links(name.removeprefix(root), targets) for name in filenames}
        )
        found = {one.filename: one for one in await self._store.stat_files(list(paths.values()))} if paths else {}
        return {name: found[path] for name, path in paths.items() if path in found}

    async def recently_released(self) -> dict[str, Text]:
        """Return names that were referenced a short time before the last search, each with the reason why it counts."""
        return await self._text_files.list_released() | await self._released_by_sources()

    async def find_untraced(self, released: Container[str]) -> list[Link]:
        """Return the fields that name a missing object whose files no source remembers.

        A URL does not count, because it may be that of another cluster.
        """
        links = await asyncio.to_thread(find_broken_links, await self.objects(cached=True))
        return [link for link in links if link.field in NOUNS and link.path not in released]

    async def objects(self, *, cached: bool = False) -> list[StoredObject]:
        """Return the objects of all sources. With `cached`, those of the platform are from its last answer."""
        self._check_known()
        return [record for source in self._sources for record in await source.list_objects(cached=cached)]

    async def _released_by_sources(self) -> dict[str, Text]:
        self._check_known()
        released: dict[str, Text] = {}
        for source in self._sources:
            released |= await source.list_released()
        return released

    def _check_known(self) -> None:
        if reason := self._unknown_reason():
            raise Unavailable(reason, code=REFERENCES_UNKNOWN)

    async def _links_by_target(self) -> dict[str, list[str]]:
        """Return the links. A former target counts for `files.min_age`, because nodes may still boot from it."""
        present = dict.fromkeys((await self._store.symlink_targets()).items(), inf)
        now, min_age = self._clock.monotonic(), self.min_age
        former = {pair: min(since, now) for pair, since in self._links.items()}
        self._links = {pair: since for pair, since in former.items() if now - since < min_age} | present
        links: dict[str, list[str]] = {}
        for link, target in self._links:
            links.setdefault(target, []).append(link)
        return links
