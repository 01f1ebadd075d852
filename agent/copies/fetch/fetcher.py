"""Fetches one file from other heads. It gets its name only when its checksum is right."""

from __future__ import annotations

import asyncio
import os
import time
from collections import Counter, deque
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from typing import NamedTuple

import structlog

from agent.base.advice import Message, head
from agent.base.checksums import Checksum
from agent.base.disks import Disks
from agent.base.errors import Conflict, NoSpace, Unavailable
from agent.config import LiveConfig
from agent.copies.failure import CopyFailed
from agent.copies.fetch.partial_files import PartialFiles
from agent.copies.fetch.sources import PeerSources
from agent.copies.fetch.spare_copies import SpareFinder
from agent.copies.local.catalog import FileCatalog
from agent.copies.local.copy_state import NamedFile
from agent.copies.wire import CopyStep, FailureCause, FileProgress
from agent.files.disk.incoming_file import IncomingFile, receive_file

log = structlog.get_logger()

STALL_BYTES, STALL_TIMEOUT = 64 * 1024, 20.0
"""A source has stalled if it sends fewer bytes in so many seconds."""
_STEPS_PER_SECOND = 8
_MAX_REASONS = 4


class Fetched(NamedTuple):
    """A file that has arrived. `source` is None if an earlier attempt had fetched all of it."""

    status: os.stat_result
    checksum: Checksum
    source: str | None


class _SourceFailed(Exception):
    """One source cannot deliver. Another one may."""


@dataclass(slots=True)
class _Transfer:
    file: NamedFile
    rate: Callable[[], int]
    make_way: Callable[[], Awaitable[None]]
    progress: FileProgress
    senders: set[str | None] = field(default_factory=set)
    """The heads that have sent the bytes of the part. None stands for an earlier attempt."""
    spare_id: str | None = None
    """The spare copy that is being tried, in place of a head's own."""


class Pacer:
    """Spaces the pieces of a transfer. A pause of the sender is not made up for by a burst."""

    def __init__(self) -> None:
        self._next = 0.0

    def delay(self, size: int, rate: int, now: float) -> float:
        """Return the seconds to wait before `size` more bytes, at `rate` bytes a second. 0 is no limit."""
        if not rate:
            return 0.0
        self._next = max(self._next or now, now - 1 / _STEPS_PER_SECOND) + size / rate
        return max(0.0, self._next - now)


class Fetcher:
    """Runs the transfers that its caller admits. Only the most urgent one receives, and the others pause."""

    def __init__(
        self,
        disks: Disks,
        sources: PeerSources,
        spares: SpareFinder,
        catalog: FileCatalog,
        parts: PartialFiles,
        live: LiveConfig,
    ) -> None:
        self._disks = disks
        self._sources = sources
        self._spares = spares
        self._catalog = catalog
        self._parts = parts
        self._live = live
        self._useless: deque[tuple[str, str, Checksum]] = deque(maxlen=1000)
        """The spare copies that did not have a checksum, each after the uid of its head."""
        self.running: dict[str, FileProgress] = {}
        """The transfers by filename."""
        self.received_bytes = 0
        self.results = Counter({"done": 0, "failed": 0})

    async def fetch(self, file: NamedFile, rate: Callable[[], int], make_way: Callable[[], Awaitable[None]]) -> Fetched:
        """Fetch a file from the first head that can deliver. Raises CopyFailed, and Unavailable without the records.

        `rate` returns the limit in bytes a second. `make_way` is called between the verification and the rename.
        """
        self.running[file.filename] = progress = FileProgress(file.filename, CopyStep.FETCH, total=file.size)
        try:
            fetched = await self._try_all(_Transfer(file, rate, make_way, progress))
        except CopyFailed:
            self.results["failed"] += 1
            raise
        finally:
            del self.running[file.filename]
        self.results["done"] += 1
        return fetched

    async def _try_all(self, transfer: _Transfer) -> Fetched:
        ranked, reasons = self._sources.rank()
        try:
            fetched = await self._try_sources(transfer, ranked, reasons) or await self._try_spares(transfer, ranked)
        except NoSpace as err:
            raise CopyFailed(FailureCause.NO_SPACE, err.message) from err
        except (Conflict, Unavailable) as err:
            raise CopyFailed(FailureCause.CHANGED if err.code == "exists" else FailureCause.STORE, err.message) from err
        if fetched:
            return fetched
        if not reasons:
            raise CopyFailed(FailureCause.NO_SOURCE, "there is no other head")
        told = [Message("{}: {}", head(uid, "head "), reason) for uid, reason in sorted(reasons.items())]
        shown = Message.join("; ", told[:_MAX_REASONS])
        more = f"; and {len(told) - _MAX_REASONS} more" if len(told) > _MAX_REASONS else ""
        reason = Message("no head can send it ({}{})", shown, more)
        raise CopyFailed(FailureCause.NO_SOURCE, reason)

    async def _try_sources(self, transfer: _Transfer, uids: list[str], reasons: dict[str, str]) -> Fetched | None:
        """Try the copies of these heads. `reasons` gets why each has failed."""
        for uid in uids:
            try:
                return await self._try_source(transfer, uid)
            except _SourceFailed as err:
                reasons[uid] = str(err)
                if transfer.progress.source == uid:
                    log.warning(
                        "Source of a file failed", filename=transfer.file.filename, head_uid=uid, reason=str(err)
                    )
        return None

    async def _try_spares(self, transfer: _Transfer, uids: list[str]) -> Fetched | None:
        """Try the spare copies of this head, and of these heads."""
        name, checksum, me = transfer.file.filename, transfer.file.checksum, self._live.config.head.uid
        if checksum is None:
            return None
        for uid in (me, *uids):
            for spare in await (self._spares.list_copies(name) if uid == me else self._sources.list_spares(uid, name)):
                transfer.spare_id = spare.id
                with suppress(_SourceFailed):
                    while (uid, spare.id, checksum) not in self._useless:
                        if fetched := await self._receive(transfer, uid, checksum, spare.size):
                            return fetched
                        if None not in transfer.senders:  # Otherwise an earlier attempt may have spoilt the beginning.
                            self._useless.append((uid, spare.id, checksum))
        return None

    async def _try_source(self, transfer: _Transfer, uid: str) -> Fetched:
        file = transfer.file
        checksum, size = (file.checksum, file.size) if file.checksum and file.size else await self._measure(uid, file)
        if file.checksum not in (None, checksum):
            raise _SourceFailed("its copy is damaged")
        # To continue a part, all of it is hashed again. That is not done for a head that cannot send the last byte.
        async with aclosing(self._read(transfer, uid, max(0, size - 1))) as chunks:
            await anext(chunks, None)
        while (fetched := await self._receive(transfer, uid, checksum, size)) is None:
            if await self._measure(uid, file) != (checksum, size):
                raise _SourceFailed("its copy has changed, or has not the recorded size")
            if transfer.senders == {uid}:
                raise _SourceFailed("its copy is intact, but arrived damaged")
            transfer.senders.clear()  # Another head, or a power failure, has spoilt the beginning.
        return fetched

    async def _measure(self, uid: str, file: NamedFile) -> tuple[Checksum, int]:
        try:
            return await self._sources.measure(uid, file.filename)
        except Unavailable as err:
            raise _SourceFailed(err.reason) from err

    async def _receive(self, transfer: _Transfer, uid: str, checksum: Checksum, size: int) -> Fetched | None:
        """Complete the part, and give it its name. Returns None, and deletes it, if its checksum is wrong."""
        files, filename = self._live.config.files, transfer.file.filename
        name = self._parts.add(filename, checksum)
        async with receive_file(
            self._disks, files.root, name, size, files.reserve, algorithm=checksum.algorithm, resumable=True
        ) as part:
            transfer.senders = {None} if part.size else set()
            transfer.progress.done, transfer.progress.total = part.size, size
            while (before := part.size) < size:
                try:
                    await self._append(transfer, uid, part, size)
                except _SourceFailed as err:
                    is_broken = isinstance(err.__cause__, Unavailable)
                    if not is_broken or part.size - before < STALL_BYTES:  # Otherwise the same head goes on.
                        raise
            if await part.finish() != checksum:
                part.discard()
                return None
            await self._check_still_named(transfer.file)
            await transfer.make_way()
            return Fetched(await part.rename(filename), checksum, transfer.progress.source)

    async def _append(self, transfer: _Transfer, uid: str, part: IncomingFile, size: int) -> None:
        """Append what one connection brings. Raises _SourceFailed unless the part is complete then."""
        pacer = Pacer()
        async with aclosing(self._read(transfer, uid, part.size)) as chunks:
            async for chunk in chunks:
                if part.size + len(chunk) > size:
                    raise _SourceFailed(f"its copy has more than {size} bytes")
                transfer.senders.add(uid)
                transfer.progress.source = uid
                start = 0
                while start < len(chunk):
                    rate = transfer.rate()
                    piece = chunk[start : start + (rate // _STEPS_PER_SECOND or len(chunk))]
                    if delay := pacer.delay(len(piece), rate, time.monotonic()):
                        await asyncio.sleep(delay)
                    await self._check_still_named(transfer.file)
                    while self._must_pause(transfer.file.filename):  # noqa: ASYNC110  Priorities change, too.
                        await asyncio.sleep(1 / _STEPS_PER_SECOND)
                    await part.write(piece)
                    start += len(piece)
                    self.received_bytes += 0 if uid == self._live.config.head.uid else len(piece)
                    transfer.progress.done = part.size
        if part.size < size:
            raise _SourceFailed(f"its copy has only {part.size} of {size} bytes")

    def _must_pause(self, filename: str) -> bool:
        """A transfer that only looks for a source holds up no other."""
        priority = self._catalog.priority
        return any(one.source and priority(name) < priority(filename) for name, one in self.running.items())

    async def _read(self, transfer: _Transfer, uid: str, offset: int) -> AsyncGenerator[bytes, None]:
        """Yield a head's bytes. Only the time spent waiting for that head counts towards a stall."""
        waited, count, filename, spare_id = 0.0, 0, transfer.file.filename, transfer.spare_id
        if spare_id and uid == self._live.config.head.uid:
            source = self._spares.read(filename, spare_id, offset)
        else:
            source = self._sources.read(uid, filename, spare_id, offset)
        try:
            async with aclosing(source) as chunks:
                while True:
                    began = time.monotonic()
                    async with asyncio.timeout(STALL_TIMEOUT - waited):
                        chunk = await anext(chunks, None)
                    if chunk is None:
                        return
                    waited, count = waited + time.monotonic() - began, count + len(chunk)
                    if count >= STALL_BYTES:
                        waited, count = 0.0, 0
                    yield chunk
        except TimeoutError:
            raise _SourceFailed("it has stalled") from None
        except Unavailable as err:
            raise _SourceFailed(err.reason) from err

    async def _check_still_named(self, file: NamedFile) -> None:
        now = (await self._catalog.files()).get(file.filename)
        if now is None or now.checksum != file.checksum:
            raise CopyFailed(FailureCause.CHANGED, "its record changed during the transfer")
