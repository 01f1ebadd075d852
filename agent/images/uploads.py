"""Stores uploaded files under new names, and then writes the record. Until then the old content is in force."""

from __future__ import annotations

import secrets
from collections.abc import AsyncIterable, AsyncIterator, Callable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import NamedTuple
from uuid import uuid4

import structlog

from agent.base.checksums import Checksum, parse_checksum
from agent.base.disks import Disks
from agent.base.errors import AgentError, Conflict, InvalidValue, NotFound, PreconditionFailed, Unavailable
from agent.config import LiveConfig
from agent.copies.local.own_copies import OwnCopies
from agent.copies.platform_commands import PLATFORM_COMMANDS
from agent.copies.upload_names import NONCE_BYTES, upload_name
from agent.copies.wire import CopyState
from agent.files.disk import upload_traces
from agent.files.disk.incoming_file import IncomingFile, receive_file
from agent.files.file_entries import format_timestamp
from agent.images.dead_uploads import DeadUploads
from agent.records.change_checks import name_conflict
from agent.records.record import Record
from agent.records.record_collection import RecordCollection
from agent.records.record_schema import Body, Guard
from agent.records.record_store import Put, RecordStore
from agent.web.file_request import FileBody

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


class Uploaded(NamedTuple):
    """An object before and after an upload. A repair is a change too."""

    before: Record | None
    after: Record
    is_changed: bool


class _Arrival(NamedTuple):
    file: IncomingFile
    checksum: Checksum


class Uploads:
    """The uploads to this head."""

    def __init__(
        self,
        disks: Disks,
        store: RecordStore,
        dead: DeadUploads,
        copies: OwnCopies,
        is_witness: Callable[[], bool],
        live: LiveConfig,
    ) -> None:
        self._disks = disks
        self._store = store
        self._dead = dead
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
            verb = f"may be, because {config.store_doubt} leaves this open," if config.store_doubt else "is"
            raise Conflict(
                f"{config.files.root} {verb} the platform's file store, to which the agent adds no file. "
                f"Use the platform's command: {PLATFORM_COMMANDS[kind]} --help",
                code="platform-store",
            )

    async def upload(self, target: UploadTarget, bodies: AsyncIterable[tuple[str, FileBody]]) -> Uploaded:
        """Store the file of each field, and write the record once. What can be known is checked before each file.

        Raises the errors of `RecordCollection.patch` or `create`, of `receive_file` and of the bodies.
        """
        before, arrivals = await self._check(target), {}
        async with AsyncExitStack() as stack:
            async for field, body in bodies:
                if field in target.fields:
                    raise InvalidValue(f"{field} is both a file and one of the fields. Send only one of them")
                arrivals[field] = await self._receive(stack, body)
                before = await self._check(target)
            kept, is_repaired = {}, False
            for field, arrival in list(arrivals.items()):
                recorded = before.body.get(field) if before else None
                if recorded and (was_whole := await self._keep_name(recorded, arrival)) is not None:
                    kept[field] = {**recorded, "size": arrivals.pop(field).file.size}
                    is_repaired |= not was_whole
            after = await self._publish(replace(target, fields=target.fields | kept), before, arrivals)
            return Uploaded(before, after, is_repaired or before is None or before.body != after.body)

    async def _keep_name(self, recorded: Body, arrival: _Arrival) -> bool | None:
        """Let the recorded content keep its name, which a URL may have. Returns whether the copy was whole before.

        Returns None if the file needs a new name: it is another content, or the copy cannot be replaced.
        """
        filename = recorded["filename"]
        if parse_checksum(recorded.get("chksum")) != arrival.checksum:
            return None
        copy = await self._copies.read(filename, "recorded")
        if copy.is_outside:
            return None
        if copy.state is CopyState.INTACT and copy.checksum == arrival.checksum:
            return True
        if copy.state not in (CopyState.MISSING, CopyState.DAMAGED) or copy.file.checksum != arrival.checksum:
            return None
        try:
            await self._copies.move_to_trash(copy)
            status = await arrival.file.rename(filename)
        except Conflict:  # It is a link, or a fetch has just brought it.
            return True if (await self._copies.read(filename, "changed")).state is CopyState.INTACT else None
        await self._copies.remember(filename, status, arrival.checksum)
        log.info("File repaired by an upload", filename=filename, found=str(copy.state))
        return False

    async def _receive(self, stack: AsyncExitStack, body: FileBody) -> _Arrival:
        """Write a file under a hidden name. It is removed with the stack, unless it gets another."""
        if body.size == 0:
            raise InvalidValue(_EMPTY)
        files, part = self._live.config.files, upload_traces.part_name(uuid4().hex, self._dead.owner)
        stack.enter_context(self._dead.protect(part))
        file = await stack.enter_async_context(receive_file(self._disks, files.root, part, body.size, files.reserve))
        await body.receive(file.write)
        if not file.size:
            raise InvalidValue(_EMPTY)
        body.check(checksum := await file.finish())
        return _Arrival(file, checksum)

    async def _check(self, target: UploadTarget) -> Record | None:
        """Return the record, if it is to exist. Raises what the write would raise now."""
        records, schema, record = target.records, target.records.schema, None
        if target.uid is None:
            body = await schema.normalize(self._store, {}, schema.read_new(target.fields)[1])
        else:
            record = await records.get_at_revision(target.uid, target.revision)
            body = await schema.normalize(self._store, record.body, schema.read_patch(target.fields, record))
            changed = {**body, "some file": {}}
            schema.guard(record.body, changed)
            target.guard(record.body, changed)
        name = body.get("name")
        if name and name != (record and record.name) and await self._store.get_by_name(schema.kind, name):
            raise name_conflict(Put(schema.kind, "", body, name))
        if problem := self._store.problem:
            raise Unavailable(problem, code=None if self._store.has_quorum else "no-quorum")
        return record

    async def _publish(self, target: UploadTarget, before: Record | None, arrivals: Mapping[str, _Arrival]) -> Record:
        """Rename the files and write the record."""
        fields = dict(target.fields)
        label = fields.get("name") or (before and before.name) or ""
        async with AsyncExitStack() as stack:
            for field, (file, checksum) in arrivals.items():
                filename = upload_name(label, field, secrets.token_hex(NONCE_BYTES), checksum)
                await stack.enter_async_context(self._marked(filename))
                await self._copies.remember(filename, status := await file.rename(filename), checksum)
                mtime = format_timestamp(status.st_mtime_ns)
                fields[field] = {"filename": filename, "size": file.size, "mtime": mtime, "chksum": str(checksum)}
            if target.uid is None:
                return await target.records.create(fields)
            return await target.records.patch(target.uid, fields, target.revision, target.guard)

    @asynccontextmanager
    async def _marked(self, filename: str) -> AsyncIterator[None]:
        """Mark a file that is in no record yet, for the next agent. It is removed if the block is refused."""
        root, owner = self._live.config.files.root, self._dead.owner
        mark = upload_traces.mark_name(filename, owner)
        with self._dead.protect(mark):
            await self._disks.store.attempt(
                "write to the file store", partial(upload_traces.create_mark, root, filename, owner)
            )
            try:
                yield
            except AgentError as err:
                with suppress(Unavailable):  # The sweep tries again.
                    await self._dead.settle(filename, mark, is_decided=isinstance(err, _REFUSALS))
                self._dead.wake()
                raise
            with suppress(Unavailable):  # The next start removes the mark.
                await self._disks.store.attempt("write to the file store", partial(upload_traces.remove, root, mark))
