"""Watches which images are unused, and remembers for how long."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Container, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

import msgspec
import structlog

from agent.base.environment import Clock
from agent.base.errors import AgentError, Unavailable
from agent.base.persistent_state import PersistentState
from agent.config import LiveConfig
from agent.copies import compat
from agent.files.objects.links import StoredObject, targets_of
from agent.files.references.released_names import USE, ReleasedNames, list_releases
from agent.files.references.search import ReferenceSearch
from agent.files.references.service import References
from agent.files.unused.finder import SearchTotals
from agent.images.references.urls import ImagesByKey, UrlsInFiles, find_named_in_files
from agent.images.references.use_marks import ALL_IMAGES, build_mark, mark_uid
from agent.images.rollback.points import point_uid
from agent.images.usage.unused_ages import ImageInStore, Observation, UnusedAges, advance
from agent.images.usage.unused_rules import content_of, find_booted_by_file, find_unused, key_of
from agent.images.wire import ImageKey
from agent.records.record import OBJECT_KINDS, Kind
from agent.records.record_store import Delete, RecordStore, split_into_commits
from agent.tls.cluster_members import ClusterMembers

log = structlog.get_logger()

STATE_FILE = "unused-images.json"
"""The file in the state directory that has the `UnusedAges`."""
INTERVAL = 600.0
"""Seconds between two observations if no object changes. A crash of the machine takes at most this from each age."""
FIRST_DELAY = 2.0
"""Seconds after the start. By then the first search has usually asked the platform."""
_PAUSE_FACTOR = 20
"""An observation of many objects takes time. The pause after it is so many times as long, also if objects change."""


@dataclass(frozen=True, slots=True)
class ImageSnapshot:
    """The objects of all sources at one moment, the unused images, and the seconds for which each has been unused."""

    objects: Sequence[StoredObject]
    unused: Mapping[ImageKey, StoredObject]
    seconds: Mapping[ImageKey, float]
    booted_by: Mapping[ImageKey, str]
    """After a search, for an unused image whose file a boot configuration names: the name of that one."""
    urls: UrlsInFiles


@dataclass(frozen=True, slots=True)
class ObjectCounts:
    """The number of objects of each kind, and of the unused images."""

    by_kind: Mapping[str, int]
    unused: int


def count_objects(objects: Sequence[StoredObject], unused: int) -> ObjectCounts:
    """Count the objects. Kinds that only the platform has are left out."""
    counts = Counter(one.kind for one in objects)
    return ObjectCounts({kind.value: counts[kind] for kind in OBJECT_KINDS}, unused)


class ImageWatch:
    """This head's memory of the unused images. `searches` tells whether the platform's last answer is usable."""

    def __init__(
        self,
        store: RecordStore,
        references: References,
        searches: SearchTotals,
        state_file: PersistentState,
        members: Callable[[], ClusterMembers],
        live: LiveConfig,
        clock: Clock,
    ) -> None:
        self._store = store
        self._references = references
        self._searches = searches
        self._state_file = state_file
        self._members = members
        self._live = live
        self._clock = clock
        self._ages: UnusedAges | None = None
        self._urls = UrlsInFiles()
        self._named: set[str] = set()
        """The uids of the images that this head's text files used at the last search."""
        self._is_watching = False
        self._is_saved = True
        self._lock = asyncio.Lock()
        self._next_observation = 0.0
        self.counts: ObjectCounts | None = None
        """The result of the last observation, for the metrics."""
        self.changed = asyncio.Event()
        """Set when `keep_watching` has work."""
        store.on_change(self._on_change)

    async def observe(self, *, cached: bool = False, search: ReferenceSearch | None = None) -> ImageSnapshot:
        """Find the unused images now. With `cached`, the platform is not asked. Raises Unavailable.

        Without a `search`, the text files count as they were at the last one.
        """
        async with self._lock:
            if search is not None:
                self._urls = await asyncio.to_thread(UrlsInFiles.of, search.graph)
            was_watching, self._is_watching = self._is_watching, False
            before = await self._load()
            objects = await self._references.objects(cached=cached)
            unused, members = await asyncio.to_thread(find_unused, objects, self._urls), self._members()
            self.counts = count_objects(objects, len(unused))
            booted = await asyncio.to_thread(find_booted_by_file, unused.values(), search) if search else None
            if booted is not None and len(members.heads) > 1:
                await self._mark_ended_uses(objects, {unused[key].uid for key in booted})
            releases = await list_releases(self._store, with_marks=True)  # Later, so that it has each use that ended.
            in_store = await self._look_into_store(unused, booted)
            has_old_head = any(map(compat.runs_0_2, members.heads.values()))
            observation = Observation(
                self._clock.now().timestamp(), self._clock.monotonic(), members.cluster, has_old_head
            )
            min_age = self._live.config.files.min_age
            ages = await asyncio.to_thread(
                advance,
                before,
                unused,
                releases,
                observation,
                was_watching=was_watching,
                min_age=min_age,
                in_store=in_store,
            )
            if self._store.has_quorum:
                self._ages, self._is_watching = ages, True
                if ages.images or before.images or not self._is_saved:
                    await self._save(ages)
                await self._delete_marks(objects, releases)
            seconds = {key: age.seconds for key, age in ages.images.items()}
            return ImageSnapshot(objects, unused, seconds, booted or {}, self._urls)

    async def _mark_ended_uses(self, objects: Sequence[StoredObject], booted: set[str]) -> None:
        """Tell the other heads when a text file stops to use an image. They may not have the file."""
        named = booted | await asyncio.to_thread(find_named_in_files, objects, self._urls)
        ended, self._named = self._named - named, self._named | named
        with suppress(AgentError):  # The next search tries again.
            for batch in split_into_commits(build_mark(uid, self._clock.now()) for uid in sorted(ended)):
                await self._store.commit(*batch)
            self._named = named

    async def _look_into_store(
        self, unused: Mapping[ImageKey, StoredObject], booted: Container[ImageKey] | None
    ) -> dict[ImageKey, ImageInStore]:
        """A hard link or a new mode changes the ctime of a file, so that is no sign of new content."""
        contents = await asyncio.to_thread(lambda: {key: content_of(image) for key, image in unused.items()})
        files = await self._references.stat_targets(name for names in contents.values() for name in names)

        def describe() -> dict[ImageKey, ImageInStore]:
            images = ImagesByKey(list(unused.values()))
            named = {key_of(image) for key in self._urls.released for image in images.find(key)}
            return {
                key: ImageInStore(
                    " ".join(f"{one.inode}:{one.size}@{one.mtime}" for one in map(files.get, names) if one) or None,
                    None if booted is None else key in booted,
                    key in named,
                )
                for key, names in contents.items()
            }

        return await asyncio.to_thread(describe)

    async def keep_watching(self) -> None:
        """Observe, for the loop. The checks of the files and of the database report why objects cannot be read."""
        now = asyncio.get_running_loop().time
        await asyncio.sleep(self._next_observation - now())
        started = now()
        with suppress(Unavailable):
            await self.observe(cached=bool(self._searches.succeeded) and self._searches.failure is None)
        self._next_observation = now() + min((now() - started) * _PAUSE_FACTOR, INTERVAL / 10)

    def _on_change(self, kinds: frozenset[Kind]) -> None:
        if not self._store.has_quorum:
            self._is_watching = False
        if not kinds.isdisjoint(OBJECT_KINDS):
            self.changed.set()

    async def _load(self) -> UnusedAges:
        if self._ages is None:
            try:
                self._ages = msgspec.convert(await self._state_file.read() or {}, UnusedAges)
            except (Unavailable, msgspec.ValidationError) as err:
                log.warning("Ages of unused images lost: they start again", reason=str(err))
                self._ages, self._is_saved = UnusedAges(), False
        return self._ages

    async def _save(self, ages: UnusedAges) -> None:
        """Save the ages. An older file does no harm, because the marks show each use since."""
        try:
            await self._state_file.write(msgspec.to_builtins(ages))
        except Unavailable as err:
            if self._is_saved:
                log.warning("Ages of unused images not saved", reason=err.reason)
            self._is_saved = False
        else:
            self._is_saved = True

    async def _delete_marks(self, objects: Sequence[StoredObject], releases: Sequence[ReleasedNames]) -> None:
        """Delete the marks for images that do not exist, and the rollback points of deleted boot configurations."""
        marked = {release.name for release in releases if release.why == USE and release.name} - {ALL_IMAGES}
        if marked:
            marked -= await asyncio.to_thread(lambda: {key for one in objects for _, key in targets_of(one)})
        gone = [mark_uid(key) for key in marked]
        for release in releases:
            if release.why == USE and release.uid and not await self._store.get(Kind.BOOTCONFIG, release.uid):
                gone.append(point_uid(release.uid))
        marks = [mark for uid in gone if (mark := await self._store.get(Kind.RELEASE, uid))]
        with suppress(AgentError):  # Another head has done it, or the next observation does.
            for batch in split_into_commits(Delete(mark.kind, mark.uid, mark.revision) for mark in marks):
                await self._store.commit(*batch)
