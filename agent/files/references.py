"""Finds out to which files of the store the objects refer. If one source of objects fails, nothing is known."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence, Set
from itertools import islice
from math import inf

from agent.config import LiveConfig
from agent.database import released_names
from agent.database.file_references import ReferenceMatcher, possible_paths
from agent.database.file_referrers import FileReferrer, find_referrers, iter_filename_fields
from agent.errors import Unavailable
from agent.files.trash_expiry import STEADY_TIME, ClockJumpDetector
from agent.files.unused_rules import is_rsync_leftover, keep_pattern
from agent.model import OBJECT_KINDS, Record, rfc3339
from agent.ports import Clock, ObjectSource, RecordStore

REFERENCES_UNKNOWN = "references-unknown"
"""The error code if the agent cannot know which files are referenced."""

_CHECKSUM_SUFFIXES = frozenset(
    ["asc", "md5", "md5sum", "sha1", "sha1sum", "sha256", "sha256sum", "sha512", "sha512sum", "sig"]
)
"""A file with such a suffix, like `a.iso.sha256`, is needed as long as the file without it."""
_MAX_PATHS = 50
"""The paths of one file for which the agent searches links. Without a limit, a link to its own directory never ends."""


class RecordObjects:
    """`ObjectSource` over the agent's own records."""

    def __init__(
        self, store: RecordStore, live: LiveConfig, clock: Clock, is_clock_synchronized: Callable[[], Awaitable[bool]]
    ) -> None:
        self._store = store
        self._live = live
        self._clock = clock
        self._is_clock_synchronized = is_clock_synchronized
        self._clock_jumps = ClockJumpDetector()

    async def list_references(self) -> Set[str]:
        """Return the names in all images, boot configurations and repositories."""
        return await self._store.list_references()

    async def list_released(self) -> dict[str, str]:
        """Return the names that objects had a short time ago, or before a backup was restored.

        Raises Unavailable if a backup replaced a database whose names could not be read.
        """
        now, files = self._clock.now(), self._live.config.files
        steady_for = self._clock_jumps.steady_for(now.timestamp(), self._clock.monotonic())
        releases = await released_names.list_releases(self._store)
        if releases and steady_for >= STEADY_TIME and await self._is_clock_synchronized():
            steady_for = inf
        await released_names.delete_expired(self._store, now, files, steady_for)
        names: dict[str, str] = {}
        for release in releases:
            if released_names.is_expired(release, now, files, steady_for):
                continue
            if release.everything:
                until = rfc3339(released_names.expiry_time(release, now, files))
                raise Unavailable(
                    f"cannot know which files are needed until {until} (files.trash_ttl): backup {release.name} was "
                    "restored, and the newer objects of the damaged database could not be read",
                    code=REFERENCES_UNKNOWN,
                )
            names |= dict.fromkeys(release.names, released_names.retention_reason(release, now, files))
        return names

    async def list_objects(self) -> list[Record]:
        """Return all images, boot configurations and repositories."""
        return [record for kind in OBJECT_KINDS for record in await self._store.list_records(kind)]


class References:
    """The references of all sources. Every method raises Unavailable if one source cannot be read completely.

    `unknown_reason` returns why the sources cannot know all references, or None. `read_links` returns the symbolic
    links of the store, each with the path to which it leads. An object may refer to a file through a link.
    """

    def __init__(
        self,
        sources: Sequence[ObjectSource],
        unknown_reason: Callable[[], str | None],
        read_links: Callable[[], Awaitable[Mapping[str, str]]],
        live: LiveConfig,
        clock: Clock,
    ) -> None:
        self._sources = sources
        self._unknown_reason = unknown_reason
        self._read_links = read_links
        self._live = live
        self._clock = clock
        self._links: dict[tuple[str, str], float] = {}
        """Each link and its target, with the monotonic time at which the link was found changed, or else infinity."""

    async def names(self) -> ReferenceMatcher:
        """Read the names in all objects."""
        self._check_known()
        found = await asyncio.gather(*(source.list_references() for source in self._sources))
        sets = [names for names in found if names]
        return await asyncio.to_thread(lambda: ReferenceMatcher(sets[0] if len(sets) == 1 else set().union(*sets)))

    async def filter_referenced(self, filenames: Collection[str]) -> set[str]:
        """Return the files to which an object refers now, or referred a short time ago."""
        if not filenames:
            return set()
        names, released = await self.names(), ReferenceMatcher(await self.recently_released())
        return await self.filter_matching(filenames, names) | await self.filter_matching(filenames, released)

    async def filter_matching(self, filenames: Collection[str], names: ReferenceMatcher) -> set[str]:
        """Return the files that one of the names means."""
        if not names.names:
            return set()
        links = await self._links_by_target()

        def is_meant(filename: str) -> bool:
            if is_rsync_leftover(filename):  # It is no part of the repository in whose directory it is.
                return any(map(names.names_file, _paths_of(filename, links)))
            return any(path in names for path in _paths_of(filename, links))

        return await asyncio.to_thread(lambda: set(filter(is_meant, filenames)))

    async def match_keep(self, filenames: Collection[str]) -> dict[str, str]:
        """Return the files that `files.keep` protects, also through a link, each with the pattern."""
        if not (keep := self._live.config.files.keep):
            return {}
        links = await self._links_by_target()
        return await asyncio.to_thread(
            lambda: {name: pattern for name in filenames if (pattern := keep_pattern(_paths_of(name, links), keep))}
        )

    async def uses(self, filename: str = "") -> list[FileReferrer]:
        """Return the fields that refer to this file, or without `filename` all fields that name a file."""
        objects = await self.objects()
        if not filename:
            return await asyncio.to_thread(lambda: list(iter_filename_fields(objects, self._live.config.files.root)))
        links = await self._links_by_target()
        paths = [path for name in reversed(possible_paths(filename)) for path in _paths_of(name, links)]
        return await asyncio.to_thread(lambda: list(find_referrers(paths, objects)))

    async def recently_released(self) -> dict[str, str]:
        """Return names to which an object referred a short time ago, each with the reason why it still counts."""
        self._check_known()
        released: dict[str, str] = {}
        for source in self._sources:
            released |= await source.list_released()
        return released

    async def objects(self) -> list[Record]:
        """Return the objects of all sources."""
        self._check_known()
        return [record for source in self._sources for record in await source.list_objects()]

    def _check_known(self) -> None:
        if reason := self._unknown_reason():
            raise Unavailable(reason, code=REFERENCES_UNKNOWN)

    async def _links_by_target(self) -> dict[str, list[str]]:
        """Return the links. A former target counts for `files.min_age`, because nodes may still boot from it."""
        present = dict.fromkeys((await self._read_links()).items(), inf)
        now, min_age = self._clock.monotonic(), self._live.config.files.min_age
        former = {pair: min(since, now) for pair, since in self._links.items()}
        self._links = {pair: since for pair, since in former.items() if now - since < min_age} | present
        links: dict[str, list[str]] = {}
        for link, target in self._links:
            links.setdefault(target, []).append(link)
        return links


def _paths_of(filename: str, links: Mapping[str, Sequence[str]]) -> list[str]:
    """Return the paths by which an object can refer to a file.

    These are its own path, the path of the file whose checksum or signature it is, and the paths through symbolic
    links. `links` has the links by the path to which they lead.
    """
    paths = [filename]
    base, _, suffix = filename.rpartition(".")
    if base and suffix.lower() in _CHECKSUM_SUFFIXES:
        paths.append(base)
    if not links:
        return paths
    # The list grows in this loop, because a path through one link can lead through another link.
    for path in islice(paths, _MAX_PATHS):
        parts = path.split("/")
        for end in range(len(parts) + 1):
            for link in links.get("/".join(parts[:end]), ()):
                alias = "/".join((link, *parts[end:]))
                if alias not in paths:
                    paths.append(alias)
    return paths
