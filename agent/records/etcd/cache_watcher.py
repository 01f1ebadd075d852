"""Keeps the cache up to date: reads a snapshot of all keys, and then watches their changes."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from time import monotonic
from typing import Any

import aiohttp
import msgspec
import structlog

from agent.base.api.json_codec import JSON_ERRORS
from agent.base.errors import AgentError
from agent.base.jobs.outage import Outage
from agent.base.text.advice import Worded
from agent.records.etcd.cache import ALL_KINDS, Cache, KeyChange
from agent.records.etcd.client import RETRY_DELAY, EtcdClient
from agent.records.etcd.errors import Compacted, NoQuorum, RetryElsewhere
from agent.records.etcd.generations import read_generation_info
from agent.records.etcd.key_layout import GenerationInfo, KeyLayout
from agent.records.etcd.messages import RequestBody, WatchEvent, WatchLine, range_request
from agent.records.record import Kind

log = structlog.get_logger()

ERROR_DELAY = 1.0
"""Seconds until the next attempt after an error that another member would give too."""
MAX_MESSAGE_BYTES = 24 * 2**20
"""A larger message of the watch is a backlog of many changes. A snapshot of all records is smaller."""
_MAX_BACKOFF = 32

_decode_line = msgspec.json.Decoder(WatchLine, strict=False).decode


class _SnapshotRequired(Exception):
    """A watch cannot bring the cache up to date."""


class CacheWatcher:
    """Watches one member at a time. Calls `on_change` with the kinds of the changed records.

    A member that hangs keeps its watch open and sends nothing. `QuorumCheck` detects this, and moves the watch.
    """

    def __init__(
        self, client: EtcdClient, layout: KeyLayout, cache: Cache, on_change: Callable[[frozenset[Kind]], None]
    ) -> None:
        self.watched_url: str | None = None
        self.can_resume = False
        """The cache has a snapshot from a quorum, and a watch can continue from there."""
        self._client = client
        self._layout = layout
        self._cache = cache
        self._on_change = on_change
        self._watch_timeout: asyncio.Timeout | None = None
        self._last_data_at = 0.0
        """When the watch began, or last received data. Monotonic seconds."""
        self._backoff = 1
        self._watched_info = b""
        """The last `GenerationInfo` that a watch has brought, as JSON."""

    async def run(self) -> None:
        """Watch for ever."""
        outage = Outage()
        while True:
            try:
                if not self.can_resume:
                    await self._load_snapshot()
                    outage.end()
                await self._watch()
            except Compacted, _SnapshotRequired:
                self.can_resume = False
            except NoQuorum:
                # The records from a join have no revision, and one member may have older ones, without this head.
                is_from_join = self._cache.has_data and not self._cache.newest_store_revision
                if not self._cache.revision and not is_from_join:
                    with contextlib.suppress(AgentError):
                        # A member has this on its disk. It may be newer than this head's copy.
                        await self._load_snapshot(serializable=True)
                await asyncio.sleep(RETRY_DELAY)
            except RetryElsewhere:
                await asyncio.sleep(RETRY_DELAY)
            except AgentError as err:
                if outage.should_log(err.reason):
                    log.warning("Database cannot be followed", reason=Worded(err.message))
                await asyncio.sleep(ERROR_DELAY)

    def switch_member(self) -> None:
        """End the present watch, and continue at the best member."""
        if self._watch_timeout is not None and not self._watch_timeout.expired():
            self._watch_timeout.reschedule(0.0)

    def switch_if_silent(self, seconds: float) -> None:
        """Switch the member if no data came for this time.

        A new watch begins at the same revision, and etcd may need long to encode large changes. So the time doubles
        with each switch, until a change arrives.
        """
        if self.watched_url is not None and monotonic() - self._last_data_at >= seconds * self._backoff:
            self._backoff = min(2 * self._backoff, _MAX_BACKOFF)
            self._client.endpoints.mark_failed(self.watched_url)
            self.switch_member()

    def reload(self) -> None:
        """Read all keys again, because the revisions in the cache are not those of this etcd."""
        self._cache.revision = 0
        self.require_snapshot()

    def require_snapshot(self) -> None:
        """End the watch, and continue with a snapshot from a quorum. A watch does not notice another history."""
        self.can_resume = False
        self.switch_member()

    async def load_if_newer(self, other: EtcdClient) -> bool:
        """Load the keys of another etcd with the same history if they are newer. Raises Unavailable."""
        info, info_revision, revision = await read_generation_info(other, self._layout)
        changes, trial = await self._read_keys(other, info.generation, revision=revision), Cache()
        if not changes or revision + info.base <= self._cache.newest_store_revision:
            return False
        trial.load_snapshot(info, info_revision, changes, revision)
        trial.check_readable()  # Older records are better than damaged ones.
        self._cache.load_snapshot(info, info_revision, changes, revision)
        self.require_snapshot()
        self._on_change(ALL_KINDS)
        return True

    async def _load_snapshot(self, **options: Any) -> None:
        """Read all keys at one revision into the cache."""
        info, info_revision, revision = await read_generation_info(self._client, self._layout, **options)
        if options.get("serializable") and revision + info.base < self._cache.newest_store_revision:
            return
        changes = await self._read_keys(self._client, info.generation, revision=revision, **options)
        is_same_generation = info_revision + info.base <= self._cache.newest_store_revision
        has_missing_objects = self._cache.has_objects_missing_from(changes)
        if info != self._cache.generation_info and msgspec.json.encode(info) == self._watched_info:
            self._cache.restores += 1
        elif has_missing_objects or not is_same_generation:
            is_same = await self._is_same_history(info, revision, **options)
            if is_same and not is_same_generation:  # A restore that the watch has missed.
                self._cache.restores += 1
            elif has_missing_objects and is_same is None:
                self._cache.discard(
                    is_overwritten=is_same_generation and self._cache.has_missed_write(changes, info.base)
                )
            elif has_missing_objects and not is_same:
                self._cache.discard(is_overwritten=True)
        self._cache.load_snapshot(info, info_revision, changes, revision)
        self.can_resume, self._backoff = not options.get("serializable"), 1
        log.debug("Database listed", revision=revision, keys=len(changes))
        self._on_change(ALL_KINDS)

    async def _read_keys(self, client: EtcdClient, generation: str, **options: Any) -> list[KeyChange]:
        return [
            KeyChange(key, kv.value, kv.mod_revision)
            async for kv in client.read_pages(*self._layout.generation_range(generation), **options)
            if (key := self._layout.parse_key(generation, kv.key)) is not None
        ]

    async def _is_same_history(self, info: GenerationInfo, newest: int, **options: Any) -> bool | None:
        """Return whether etcd had the objects of the cache at the cache's revision. None if etcd cannot tell."""
        revision = self._cache.newest_store_revision - info.base
        if revision <= 0:
            return None
        if revision > newest:
            return False
        try:
            then, _, _ = await read_generation_info(self._client, self._layout, revision=revision, **options)
            keys = await self._read_keys(self._client, then.generation, revision=revision, **options)
        except Compacted:
            return None
        return not self._cache.has_objects_missing_from(keys)

    async def _watch(self) -> None:
        """Watch one member until the watch ends. Raises RetryElsewhere, _SnapshotRequired, Compacted."""
        url = self.watched_url = self._client.endpoints.best
        self._last_data_at = monotonic()
        begin, end = self._layout.full_range
        # Not the next revision: etcd drops a deletion if a watch starts at the compacted one (etcd-io/etcd 18089).
        start = max(1, self._cache.revision)
        request: RequestBody = {"create_request": range_request(begin, end, start_revision=str(start))}
        try:
            async with (
                asyncio.timeout(None) as self._watch_timeout,
                self._client.stream(url, "watch", request) as chunks,
            ):
                async for line in split_lines(self._track(chunks)):
                    self._handle_line(url, line)
        except TimeoutError as err:
            raise RetryElsewhere("the watch moves to another member", sent=False) from err
        finally:
            self.watched_url = self._watch_timeout = None

    async def _track(self, chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        """Note when data arrive. Raises _SnapshotRequired if a message is too large."""
        size = 0
        async for chunk in chunks:
            self._last_data_at = monotonic()
            size = 0 if b"\n" in chunk else size + len(chunk)
            if size > MAX_MESSAGE_BYTES:
                raise _SnapshotRequired
            yield chunk

    def _handle_line(self, url: str, line: bytes) -> None:
        try:
            message = _decode_line(line).result
        except JSON_ERRORS as err:
            raise RetryElsewhere(f"{url}: cannot decode a message of the watch", sent=False) from err
        if message is None:
            raise RetryElsewhere(f"{url}: the watch failed", sent=False)
        self._client.check_cluster(url, message.header)
        if message.canceled or message.compact_revision:
            raise _SnapshotRequired
        if events := [event for event in message.events if event.kv.mod_revision > self._cache.revision]:
            self._backoff = 1
            changes = list(self._parse_events(events))
            # Not the header's revision: it is ahead of the events while a watch catches up.
            touched = self._cache.apply(changes, events[-1].kv.mod_revision)
            if touched:
                self._on_change(touched)

    def _parse_events(self, events: Iterable[WatchEvent]) -> Iterator[KeyChange]:
        for event in events:
            if event.kv.key == self._layout.generation_info_key:
                self._watched_info = event.kv.value
                raise _SnapshotRequired
            key = self._layout.parse_key(self._cache.generation_info.generation, event.kv.key)
            if key is not None:
                yield KeyChange(key, None if event.type == "DELETE" else event.kv.value, event.kv.mod_revision)


async def split_lines(chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Return the lines of a stream. Their length is not limited. Raises RetryElsewhere when the stream ends."""
    begun: list[bytes] = []
    try:
        async for chunk in chunks:
            first, *others = chunk.split(b"\n")
            begun.append(first)
            for following in others:
                if line := b"".join(begun):
                    yield line
                begun = [following]
    except (OSError, aiohttp.ClientError) as err:
        raise RetryElsewhere(f"the watch was interrupted: {err}", sent=False) from err
    raise RetryElsewhere("the watch ended", sent=False)
