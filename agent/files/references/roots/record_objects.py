"""The objects in the agent's own records, as a source of references."""

from collections.abc import Awaitable, Callable, Set
from dataclasses import replace
from math import inf

from agent.base.clock import Clock
from agent.base.errors import Unavailable
from agent.base.text.advice import Message, Text, moment
from agent.base.text.formatting import rfc3339
from agent.config import FilesConfig, LiveConfig
from agent.files.clock_jumps import STEADY_TIME, ClockJumpDetector
from agent.files.file_store import REFERENCES_UNKNOWN
from agent.files.objects.links import hold_reason
from agent.files.references.roots import released_names
from agent.files.references.roots.released_names import ReleasedNames
from agent.files.retention import merge_reasons
from agent.files.unused_rules import effective_min_age
from agent.records.record import OBJECT_KINDS, Record
from agent.records.record_store import ETCD, RecordStore

_UNSETTLED = "a failed write refers to it, and may still take effect. It is kept until the database can be written"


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

    async def list_released(self) -> dict[str, Text]:
        """Return the names that objects had a short time ago or before a restore, or may get by a failed write.

        Raises Unavailable if a backup replaced a database whose names could not be read.
        """
        now, files = self._clock.now(), self._settings()
        steady_for = self._clock_jumps.steady_for(now.timestamp(), self._clock.monotonic())
        records = await released_names.list_release_records(self._store)
        releases = released_names.read_releases(records)
        releases += released_names.find_deleted(self._unexpired, releases, now)
        if releases and steady_for >= STEADY_TIME and await self._is_clock_synchronized():
            steady_for = inf
        unexpired = [one for one in releases if not released_names.is_expired(one, now, files, steady_for)]
        held = await released_names.find_held(self._store, releases)
        kept = released_names.find_formerly_held(releases, unexpired)
        longest = files
        if self._store.backend == ETCD:
            longest, self._unexpired = await released_names.agree_on_periods(self._store, now, files), unexpired
        needed = kept.keys() | {one for one in releases if not released_names.is_expired(one, now, longest, steady_for)}
        configured = self._live.config.files
        await released_names.delete_expired(self._store, records, now, configured, steady_for, held, needed)
        reasons: list[dict[str, Text]] = [dict.fromkeys(self._store.unsettled_references, _UNSETTLED)]
        for release, last_use in kept.items():
            reason = released_names.retention_reason(last_use, now, files, "a boot configuration named its object")
            reasons.append(dict.fromkeys(release.names, reason))
        for release in unexpired:
            if release.everything:
                until = rfc3339(released_names.expiry_time(release, now, files))
                raise Unavailable(
                    Message(
                        t"cannot know which files are needed {moment(until, 'until ')} (files.trash_ttl): backup "
                        t"{release.name} was restored, and the newer objects of the damaged database could not be "
                        t"read"
                    ),
                    code=REFERENCES_UNKNOWN,
                )
            reasons.append(dict.fromkeys(release.names, released_names.retention_reason(release, now, files)))
        for release, link in held.items():
            reasons.append(dict.fromkeys((*release.names, link.path), hold_reason(link)))
        return merge_reasons(reasons)

    async def list_objects(self, *, cached: bool = False) -> list[Record]:
        """Return all images, boot configurations and repositories."""
        return [record for kind in OBJECT_KINDS for record in await self._store.list_records(kind)]

    def _settings(self) -> FilesConfig:
        files, has_reliable_leases = self._live.config.files, self._has_reliable_leases()
        return replace(files, min_age=effective_min_age(files.min_age, has_reliable_leases=has_reliable_leases))
