"""Stores uploaded files under new names, and then writes the record. Until then the old content is used."""

import secrets
from collections.abc import AsyncIterable, AsyncIterator, Callable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import partial
from typing import NamedTuple
from uuid import uuid4

import structlog

from agent.base.checksums import Checksum, parse_checksum
from agent.base.disks.disks import Disks
from agent.base.errors import AgentError, Conflict, InvalidValue, NotFound, PreconditionFailed, Unavailable
from agent.config import LiveConfig
from agent.copies.local.checker import ReadMode
from agent.copies.local.own_copies import OwnCopies
from agent.copies.platform_commands import PLATFORM_COMMANDS
from agent.copies.wire import CopyState
from agent.files.disk import upload_traces
from agent.files.disk.incoming_file import IncomingFile, receive_file
from agent.files.file_entries import format_timestamp
from agent.files.upload_names import NONCE_BYTES, upload_name
from agent.images.content.dead_uploads import DeadUploadSweeper
from agent.images.validation.file_roles import iter_roles
from agent.records.change_checks import name_conflict
from agent.records.record import Record
from agent.records.record_collection import RecordCollection
from agent.records.record_schema import Body, Guard
from agent.records.record_store import Put, RecordStore
from agent.web.transfer.file_request import FileBody

log = structlog.get_logger()

_EMPTY = "the body is empty. Send the file as the body, as `curl -T FILE` does"
_REFUSALS = (Conflict, InvalidValue, NotFound, PreconditionFailed)
"""After any other error of the database, the change may still be made."""


@dataclass(frozen=True, slots=True)
class UploadTarget:
    """The object that gets files, what the client requires of it, and its other new fields. Without `uid` it is new."""

    records: RecordCollection
    uid: str | None
    revision: int | None
    guard: Guard
    fields: Body


class UploadResult(NamedTuple):
    """An object before and after an upload. A repair is a change too."""

    before: Record | None
    after: Record
    is_changed: bool


class _ReceivedFile(NamedTuple):
    """A complete file that still has its hidden name."""

    file: IncomingFile
    checksum: Checksum


class _NameReuse(Enum):
    """Whether an uploaded file keeps the name that its field already has."""

    IMPOSSIBLE = auto()
    """The content is new, or this head's copy cannot be replaced."""
    COPY_INTACT = auto()
    COPY_REPAIRED = auto()


class UploadService:
    """Receives the uploads to this head, and writes each object with its files, all or nothing."""

    def __init__(
        self,
        disks: Disks,
        store: RecordStore,
        sweeper: DeadUploadSweeper,
        copies: OwnCopies,
        is_witness: Callable[[], bool],
        live: LiveConfig,
    ) -> None:
        self._disks = disks
        self._store = store
        self._sweeper = sweeper
        self._copies = copies
        self._is_witness = is_witness
        self._live = live

    def check_holds_files(self) -> None:
        """Raise Conflict on a witness."""
        if self._is_witness():
            raise Conflict("this head is a witness, which has no files. Use another head", code="witness")

    def check_accepts(self, kind: str) -> None:
        """Raise Conflict if this head takes no uploads."""
        self.check_holds_files()
        config = self._live.config
        if config.store_from_platform:
            verb = "is"
            if config.store_doubt:
                verb = f"may be, because {config.store_doubt} leaves this open,"
            raise Conflict(
                f"{config.files.root} {verb} the platform's file store, to which the agent adds no file. "
                f"Use the platform's command: {PLATFORM_COMMANDS[kind]} --help",
                code="platform-store",
            )

    async def upload(self, target: UploadTarget, bodies: AsyncIterable[tuple[str, FileBody]]) -> UploadResult:
        """Store the file of each field, and write the record once. What can be known is checked before each file.

        Raises the errors of `RecordCollection.patch` or `create`, of `receive_file` and of the bodies.
        """
        before = await self._check(target)
        received: dict[str, _ReceivedFile] = {}
        async with AsyncExitStack() as stack:
            async for field, body in bodies:
                if field in target.fields:
                    raise InvalidValue(f"{field} is both a file and one of the fields. Send only one of them")
                received[field] = await self._receive(stack, body)
                # The record may have changed during the transfer.
                before = await self._check(target)
            fields = dict(target.fields)
            new_files: dict[str, _ReceivedFile] = {}
            is_repaired = False
            for field, upload in received.items():
                recorded = before.body.get(field) if before else None
                if not recorded:
                    new_files[field] = upload
                    continue
                reuse = await self._reuse_name(recorded, upload)
                if reuse is _NameReuse.IMPOSSIBLE:
                    new_files[field] = upload
                else:
                    fields[field] = {**recorded, "size": upload.file.size}
                if reuse is _NameReuse.COPY_REPAIRED:
                    is_repaired = True
            after = await self._publish(replace(target, fields=fields), before, new_files)
            is_changed = is_repaired or before is None or before.body != after.body
            return UploadResult(before, after, is_changed)

    async def _reuse_name(self, recorded: Body, upload: _ReceivedFile) -> _NameReuse:
        """Keep the recorded name for the same content, because a URL may have it. Replace a missing or damaged copy."""
        filename = recorded["filename"]
        if parse_checksum(recorded.get("chksum")) != upload.checksum:
            return _NameReuse.IMPOSSIBLE
        with suppress(Conflict):
            return await self._repair(filename, upload, "recorded")
        # A fetch or the trash may have brought another copy since it was read.
        with suppress(Conflict):
            return await self._repair(filename, upload, "changed")
        return _NameReuse.IMPOSSIBLE

    async def _repair(self, filename: str, upload: _ReceivedFile, mode: ReadMode) -> _NameReuse:
        """Check this head's copy, and replace it if it is missing or damaged. Raises as `OwnCopies.replace` does."""
        copy = await self._copies.read(filename, mode)
        if copy.is_outside:
            return _NameReuse.IMPOSSIBLE
        if copy.state is CopyState.INTACT and copy.checksum == upload.checksum:
            return _NameReuse.COPY_INTACT
        if copy.state not in (CopyState.MISSING, CopyState.DAMAGED) or copy.file.checksum != upload.checksum:
            return _NameReuse.IMPOSSIBLE
        status = await self._copies.replace(copy, upload.file)
        await self._copies.remember(filename, status, upload.checksum)
        log.info("File repaired by an upload", filename=filename, found=str(copy.state))
        return _NameReuse.COPY_REPAIRED

    async def _receive(self, stack: AsyncExitStack, body: FileBody) -> _ReceivedFile:
        """Write a file under a hidden name. It is removed when the stack closes, unless it was renamed."""
        if body.size == 0:
            raise InvalidValue(_EMPTY)
        config = self._live.config.files
        part = upload_traces.part_name(uuid4().hex, self._sweeper.owner)
        # Protect the name before the file exists, or a sweep could remove it.
        stack.enter_context(self._sweeper.protect(part))
        file = await stack.enter_async_context(receive_file(self._disks, config.root, part, body.size, config.reserve))
        file.is_private = body.is_private
        await body.receive(file.write)
        if not file.size:
            raise InvalidValue(_EMPTY)
        checksum = await file.finish()
        body.check(checksum)
        return _ReceivedFile(file, checksum)

    async def _check(self, target: UploadTarget) -> Record | None:
        """Return the current record, or None for a new object. Raises what the write would raise now."""
        records = target.records
        schema = records.schema
        record = None
        if target.uid is None:
            _, new_body = schema.read_new(target.fields)
            body = await schema.normalize(self._store, {}, new_body)
        else:
            record = await records.get_at_revision(target.uid, target.revision)
            body = await schema.normalize(self._store, record.body, schema.read_patch(target.fields, record))
            # The files are not in the body yet. The placeholder shows the guards that more changes than the fields.
            changed = {**body, "some file": {}}
            if not await self._may_only_repair(record, body):
                schema.guard(record.body, changed)
            target.guard(record.body, changed)
        name = body.get("name")
        old_name = record.name if record else None
        if name and name != old_name and await self._store.get_by_name(schema.kind, name):
            raise name_conflict(Put(schema.kind, "", body, name))
        if problem := self._store.problem:
            code = None if self._store.has_quorum else "no-quorum"
            raise Unavailable(problem, code=code)
        return record

    async def _may_only_repair(self, record: Record, body: Body) -> bool:
        """Return whether an upload to a frozen object may leave its record as it is. The write refuses any other."""
        if not record.body.get("frozen") or body != record.body:
            return False
        filenames = [role.filename for role in iter_roles([record])]
        copies = await self._copies.inspect(filenames)
        return any(not copy.is_whole for copy in copies.values())

    async def _publish(self, target: UploadTarget, before: Record | None, files: Mapping[str, _ReceivedFile]) -> Record:
        """Rename the files and write the record."""
        fields = dict(target.fields)
        old_name = before.name if before else None
        label = fields.get("name") or old_name or ""
        async with AsyncExitStack() as stack:
            for field, (file, checksum) in files.items():
                filename = upload_name(label, field, secrets.token_hex(NONCE_BYTES), checksum)
                # The mark comes first: after a crash, the sweep finds an unrecorded file only by its mark.
                await stack.enter_async_context(self._marked(filename))
                status = await file.rename(filename)
                await self._copies.remember(filename, status, checksum)
                mtime = format_timestamp(status.st_mtime_ns)
                fields[field] = {"filename": filename, "size": file.size, "mtime": mtime, "chksum": str(checksum)}
            if target.uid is None:
                return await target.records.create(fields)
            return await target.records.patch(target.uid, fields, target.revision, target.guard)

    @asynccontextmanager
    async def _marked(self, filename: str) -> AsyncIterator[None]:
        """Mark a file that is in no record yet. If the database refuses the write in the block, remove the file."""
        root = self._live.config.files.root
        owner = self._sweeper.owner
        mark = upload_traces.mark_name(filename, owner)
        with self._sweeper.protect(mark):
            await self._disks.store.attempt(
                "write to the file store", partial(upload_traces.create_mark, root, filename, owner)
            )
            try:
                yield
            except AgentError as err:
                with suppress(Unavailable):  # The sweep tries again.
                    await self._sweeper.settle(filename, mark, is_decided=isinstance(err, _REFUSALS))
                self._sweeper.wake()
                raise
            with suppress(Unavailable):  # The next start removes the mark.
                await self._disks.store.attempt("write to the file store", partial(upload_traces.remove, root, mark))
