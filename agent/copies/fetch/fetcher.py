"""Fetches one file from other heads. The file gets its name only after its checksum has matched."""

import asyncio
import os
import time
from collections import Counter, deque
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from typing import NamedTuple

import structlog

from agent.base.checksums import Checksum
from agent.base.disks.disks import Disks
from agent.base.errors import Conflict, NoSpace, Unavailable
from agent.base.text.advice import Message, Text, head
from agent.config import LiveConfig
from agent.copies.fetch.pacer import STEPS_PER_SECOND, Pacer
from agent.copies.fetch.partial_files import PartialFiles
from agent.copies.fetch.sources import PeerSources
from agent.copies.fetch.spare_copies import SpareFinder
from agent.copies.local.catalog import FileCatalog
from agent.copies.local.named_files import NamedFile
from agent.copies.wire import CopyStep, FailureCause, FileProgress
from agent.files.disk.incoming_file import IncomingFile, receive_file

log = structlog.get_logger()

STALL_BYTES = 64 * 1024
STALL_TIMEOUT = 20.0
"""A source has stalled if it sends fewer than `STALL_BYTES` in this many seconds."""
_MAX_REASONS = 4
"""The most heads whose failure an error message lists."""


class FetchedFile(NamedTuple):
    """A file that has arrived. `source` is the uid of its last sender, or None if an earlier attempt got all of it."""

    status: os.stat_result
    checksum: Checksum
    source: str | None


class CopyFailed(Exception):
    """A fetch or a repair of one file has failed. `message` is a clause for people."""

    def __init__(self, cause: FailureCause, message: Text) -> None:
        super().__init__(str(message))
        self.cause = cause
        self.message = Message.of(message)


class _SourceFailed(Exception):
    """One source cannot deliver. Another one may."""


@dataclass(slots=True)
class _Transfer:
    """The state of one fetch, across all sources that it tries."""

    file: NamedFile
    rate: Callable[[], int]
    install: Callable[[IncomingFile], Awaitable[os.stat_result]]
    progress: FileProgress
    senders: set[str | None] = field(default_factory=set)
    """The heads that have sent the bytes of the partial file. None stands for an earlier attempt."""
    spare_id: str | None = None
    """The spare copy that is being tried, in place of a head's own."""
    is_private: bool = False
    """Whether other users cannot read the source that has answered last."""

    def note_private(self, is_private: bool) -> None:  # noqa: FBT001  It is a callback.
        """Note what a source says about its copy."""
        self.is_private = is_private


class Fetcher:
    """The downloader of files from other heads and from spare copies.

    The caller decides which transfers start. Of those, only the most urgent one receives, and the others pause.
    """

    def __init__(
        self,
        disks: Disks,
        sources: PeerSources,
        spares: SpareFinder,
        catalog: FileCatalog,
        partial_files: PartialFiles,
        live: LiveConfig,
    ) -> None:
        self._disks = disks
        self._sources = sources
        self._spares = spares
        self._catalog = catalog
        self._partial_files = partial_files
        self._live = live
        self._bad_spares: deque[tuple[str, str, Checksum]] = deque(maxlen=1000)
        """The spare copies that did not match: the uid of the head, the spare's id, and the wanted checksum."""
        self.running: dict[str, FileProgress] = {}
        """The transfers by filename."""
        self.received_bytes = 0
        self.results = Counter({"done": 0, "failed": 0})

    async def fetch(
        self, file: NamedFile, rate: Callable[[], int], install: Callable[[IncomingFile], Awaitable[os.stat_result]]
    ) -> FetchedFile:
        """Fetch a file from the first head that can deliver. Raises CopyFailed, and Unavailable without the records.

        `rate` returns the limit in bytes a second. `install` gives the file its name once the checksum has matched.
        """
        progress = FileProgress(file.filename, CopyStep.FETCH, total=file.size)
        self.running[file.filename] = progress
        try:
            fetched = await self._try_all(_Transfer(file, rate, install, progress))
        except CopyFailed:
            self.results["failed"] += 1
            raise
        finally:
            del self.running[file.filename]
        self.results["done"] += 1
        return fetched

    async def _try_all(self, transfer: _Transfer) -> FetchedFile:
        ranked, reasons = self._sources.rank()
        try:
            fetched = await self._try_sources(transfer, ranked, reasons)
            if fetched is None:
                fetched = await self._try_spares(transfer, ranked)
        except NoSpace as err:
            raise CopyFailed(FailureCause.NO_SPACE, err.message) from err
        except (Conflict, Unavailable) as err:
            cause = FailureCause.CHANGED if err.code in ("changed", "exists") else FailureCause.STORE
            raise CopyFailed(cause, err.message) from err
        if fetched is None:
            raise CopyFailed(FailureCause.NO_SOURCE, _explain_no_source(reasons))
        return fetched

    async def _try_sources(self, transfer: _Transfer, uids: list[str], reasons: dict[str, str]) -> FetchedFile | None:
        """Try the copies of these heads. Adds to `reasons` why each has failed."""
        for uid in uids:
            try:
                return await self._try_source(transfer, uid)
            except _SourceFailed as err:
                reasons[uid] = str(err)
                # A head that merely lacks the file is routine. Only one that had begun to send is logged.
                if transfer.progress.source == uid:
                    log.warning(
                        "Source of a file failed", filename=transfer.file.filename, head_uid=uid, reason=str(err)
                    )
        return None

    async def _try_spares(self, transfer: _Transfer, uids: list[str]) -> FetchedFile | None:
        """Try the spare copies of this head, and then those of these heads."""
        filename = transfer.file.filename
        checksum = transfer.file.checksum
        self_uid = self._live.config.head.uid
        if checksum is None:
            return None
        for uid in (self_uid, *uids):
            if uid == self_uid:
                spares = await self._spares.list_copies(filename)
            else:
                spares = await self._sources.list_spares(uid, filename)
            for spare in spares:
                transfer.spare_id = spare.id
                with suppress(_SourceFailed):
                    while (uid, spare.id, checksum) not in self._bad_spares:
                        await self._probe(transfer, uid, spare.size)
                        if fetched := await self._receive(transfer, uid, checksum, spare.size):
                            return fetched
                        # If bytes of an earlier attempt were used, those may be the corrupt ones: restart from byte 0.
                        if None not in transfer.senders:
                            self._bad_spares.append((uid, spare.id, checksum))
        return None

    async def _try_source(self, transfer: _Transfer, uid: str) -> FetchedFile:
        """Fetch the copy of one head. Raises _SourceFailed."""
        file = transfer.file
        if file.checksum and file.size:
            checksum = file.checksum
            size = file.size
        else:
            checksum, size = await self._measure(uid, file)
        if file.checksum not in (None, checksum):
            raise _SourceFailed("its copy is damaged")
        await self._probe(transfer, uid, size)
        while True:
            if fetched := await self._receive(transfer, uid, checksum, size):
                return fetched
            # The checksum did not match. The head reads its copy, which tells whether the fault is there.
            if await self._measure(uid, file) != (checksum, size):
                raise _SourceFailed("its copy has changed, or has not the recorded size")
            if transfer.senders == {uid}:
                raise _SourceFailed("its copy is intact, but arrived damaged")
            # Another sender or a power failure had corrupted the partial file: restart from byte 0.
            transfer.senders.clear()

    async def _probe(self, transfer: _Transfer, uid: str, size: int) -> None:
        """Check that a source can send the last byte, because to resume, the whole partial file is hashed again.

        If that file is complete, only this read tells whether the source is private.
        """
        async with aclosing(self._read(transfer, uid, max(0, size - 1))) as chunks:
            await anext(chunks, None)

    async def _measure(self, uid: str, file: NamedFile) -> tuple[Checksum, int]:
        try:
            return await self._sources.measure(uid, file.filename)
        except Unavailable as err:
            raise _SourceFailed(err.reason) from err

    async def _receive(self, transfer: _Transfer, uid: str, checksum: Checksum, size: int) -> FetchedFile | None:
        """Complete the partial file, and install it. If its checksum is wrong, delete it and return None."""
        config = self._live.config.files
        filename = transfer.file.filename
        partial_name = self._partial_files.add(filename, checksum)
        async with receive_file(
            self._disks, config.root, partial_name, size, config.reserve, algorithm=checksum.algorithm, resumable=True
        ) as incoming:
            transfer.senders = {None} if incoming.size else set()
            transfer.progress.done = incoming.size
            transfer.progress.total = size
            while incoming.size < size:
                size_before = incoming.size
                try:
                    await self._append(transfer, uid, incoming, size)
                except _SourceFailed as err:
                    # If a connection broke after real progress, reconnect to the same head.
                    is_broken = isinstance(err.__cause__, Unavailable)
                    if not is_broken or incoming.size - size_before < STALL_BYTES:
                        raise
            if await incoming.finish() != checksum:
                incoming.discard()
                return None
            await self._check_still_named(transfer.file)
            incoming.is_private = transfer.is_private
            status = await transfer.install(incoming)
            return FetchedFile(status, checksum, transfer.progress.source)

    async def _append(self, transfer: _Transfer, uid: str, incoming: IncomingFile, size: int) -> None:
        """Append what one connection delivers. Raises _SourceFailed unless the file is complete then."""
        pacer = Pacer()
        async with aclosing(self._read(transfer, uid, incoming.size)) as chunks:
            async for chunk in chunks:
                if incoming.size + len(chunk) > size:
                    raise _SourceFailed(f"its copy has more than {size} bytes")
                transfer.senders.add(uid)
                transfer.progress.source = uid
                start = 0
                while start < len(chunk):
                    rate = transfer.rate()  # A sync or a reload can change it at any time.
                    piece_size = rate // STEPS_PER_SECOND or len(chunk)
                    piece = chunk[start : start + piece_size]
                    if delay := pacer.delay(len(piece), rate, time.monotonic()):
                        await asyncio.sleep(delay)
                    await self._check_still_named(transfer.file)
                    while self._must_pause(transfer.file.filename):  # noqa: ASYNC110  Priorities change, too.
                        await asyncio.sleep(1 / STEPS_PER_SECOND)
                    await incoming.write(piece)
                    start += len(piece)
                    if uid != self._live.config.head.uid:
                        self.received_bytes += len(piece)
                    transfer.progress.done = incoming.size
        if incoming.size < size:
            raise _SourceFailed(f"its copy has only {incoming.size} of {size} bytes")

    def _must_pause(self, filename: str) -> bool:
        """Return whether a more urgent transfer is receiving. One that still searches for a source does not count."""
        priority = self._catalog.priority
        return any(progress.source and priority(other) < priority(filename) for other, progress in self.running.items())

    async def _read(self, transfer: _Transfer, uid: str, offset: int) -> AsyncGenerator[bytes]:
        """Yield a head's bytes. Only the time spent waiting for that head counts towards a stall."""
        filename = transfer.file.filename
        spare_id = transfer.spare_id
        if spare_id and uid == self._live.config.head.uid:
            source = self._spares.read(filename, spare_id, offset, transfer.note_private)
        else:
            source = self._sources.read(uid, filename, spare_id, offset, transfer.note_private)
        waited = 0.0
        received = 0
        try:
            async with aclosing(source) as chunks:
                while True:
                    began = time.monotonic()
                    async with asyncio.timeout(STALL_TIMEOUT - waited):
                        chunk = await anext(chunks, None)
                    if chunk is None:
                        return
                    waited += time.monotonic() - began
                    received += len(chunk)
                    if received >= STALL_BYTES:
                        waited = 0.0
                        received = 0
                    yield chunk
        except TimeoutError:
            raise _SourceFailed("it has stalled") from None
        except Unavailable as err:
            raise _SourceFailed(err.reason) from err

    async def _check_still_named(self, file: NamedFile) -> None:
        """Raise CopyFailed if the records no longer want this content."""
        current = (await self._catalog.files()).get(file.filename)
        if current is None or current.checksum != file.checksum:
            raise CopyFailed(FailureCause.CHANGED, "its record changed during the transfer")


def _explain_no_source(reasons: dict[str, str]) -> Text:
    """Return why no head has sent a file. `reasons` is by uid."""
    if not reasons:
        return "there is no other head"
    clauses = [Message(t"{head(uid, 'head ')}: {reason}") for uid, reason in sorted(reasons.items())]
    shown = Message.join("; ", clauses[:_MAX_REASONS])
    more = ""
    if len(clauses) > _MAX_REASONS:
        more = f"; and {len(clauses) - _MAX_REASONS} more"
    return Message(t"no head can send it ({shown}{more})")
