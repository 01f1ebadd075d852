"""The routes that upload, download and describe the files of objects, and the one that finds a file in the store."""

import os
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from agent.base.api.endpoint import AnyEndpoint
from agent.base.disks.disks import Disks
from agent.base.errors import InvalidValue, NotFound, PreconditionFailed, Unavailable
from agent.base.text.advice import Message, command
from agent.config import LiveConfig
from agent.copies.local.own_copies import OwnCopies
from agent.files.disk.stored_file import OpenFile, open_stored_file
from agent.files.file_entries import format_timestamp
from agent.files.typed_names import resolve_typed_names
from agent.files.unused.file_service import FileService
from agent.images.content.modification_dates import ModificationDates
from agent.images.content.uploads import UploadService, UploadTarget
from agent.images.objects.audits import describe_change, describe_creation, name_object
from agent.images.objects.schemas import BOOTCONFIGS, IMAGES, REPOS
from agent.images.validation.change_reporter import VERSION, ChangeReporter
from agent.images.validation.file_fields import check_filename
from agent.images.validation.registrations import RegistrationChecker
from agent.images.wire import FIND_IN_STORE, FileInStore, FileReference, ObjectEndpoints, StatMeta
from agent.records.record import Kind, Record
from agent.records.record_collection import FieldChanged, RecordCollection
from agent.records.record_schema import Body, Guard, RecordSchema, allow_change
from agent.web.request.audit import Audit
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess
from agent.web.transfer.file_request import FileBody, MultipartBody, read_file_body
from agent.web.transfer.file_response import FILE_TYPE, check_unchanged, send_file

_KINDS = (
    (IMAGES, "Images", {"content": "the content"}),
    (BOOTCONFIGS, "BootConfigs", {"kernel": "the kernel", "initramfs": "the initramfs"}),
    (REPOS, "Repos", {"iso": "the ISO"}),
)
"""For each kind: its schema, the prefix of its permissions, and its file fields with their names in a summary."""


@dataclass(frozen=True, slots=True)
class _FieldHandlers:
    """The handlers for one field with a file."""

    disks: Disks
    objects: Mapping[Kind, RecordCollection]
    uploads: UploadService
    copies: OwnCopies
    dates: ModificationDates
    reporter: ChangeReporter
    live: LiveConfig
    kind: Kind
    field: str
    note_download: Callable[[Record], None]

    async def download(self, request: RequestContext) -> Result:
        """Send the file."""
        self.uploads.check_holds_files()
        record = await self._get_record(request)
        reference = self._get_reference(record)
        with request.transfers.admit(local=request.caller.local):
            async with self.copies.open(reference) as file:
                if self.kind is Kind.IMAGE and request.http.method == "GET":
                    self.note_download(record)
                modified = await self._look_up_date(request, file)
                read_whole = partial(self.copies.read_checked, reference, file)
                return await send_file(request, file, modified, read_whole=read_whole)

    async def stat(self, request: RequestContext) -> Result:
        """Return the size and the time of this head's copy, with the recorded checksum."""
        self.uploads.check_holds_files()
        record = await self._get_record(request)
        async with self._open(request, record) as file:
            mtime = format_timestamp(file.status.st_mtime_ns)
            reference = FileReference(file.filename, record.body[self.field].get("chksum"), file.size, mtime)
            release = await file.read_kernel_release() if self.field == "kernel" else None
        return Result(reference, meta=StatMeta(release=release) if release else None)

    async def upload(self, request: RequestContext) -> Result:
        """Replace the file by the body."""
        self.uploads.check_accepts(self.kind)
        body = read_file_body(request)
        before = await self._get_record(request)
        target = await self._read_conditions(request, before)

        async def iter_bodies() -> AsyncIterator[tuple[str, FileBody]]:
            yield self.field, body

        with request.transfers.admit(local=request.caller.local):
            _, after, is_changed = await self.uploads.upload(target, iter_bodies())
        request.record_outcome(changed=is_changed)
        request.audit_fields["filename"] = after.body[self.field]["filename"]
        return await self._describe_change(request, before, after)

    async def delete(self, request: RequestContext) -> Result:
        """Empty the field. The file stays in the store until it is unused."""
        before = await self._get_record(request)
        target = await self._read_conditions(request, before)
        if reference := before.body.get(self.field):
            request.audit_fields["filename"] = reference["filename"]
        after = await target.records.patch(before.uid, {self.field: None}, target.revision, target.guard)
        request.record_outcome(changed=after.revision != before.revision)
        return await self._describe_change(request, before, after)

    async def _describe_change(self, request: RequestContext, before: Record, after: Record) -> Result:
        meta = await self.reporter.describe(request, before, after)
        return Result({after.uid: self.objects[self.kind].schema.view(after)}, revision=after.revision, meta=meta)

    async def _get_record(self, request: RequestContext) -> Record:
        return await self.objects[self.kind].get(request.path_param("uid"))

    def _get_reference(self, record: Record) -> Body:
        reference = record.body.get(self.field)
        if not reference:
            raise NotFound(f"the {record.kind} {record.name} has no {self.field}", code="no-file")
        return dict(reference)

    @asynccontextmanager
    async def _open(self, request: RequestContext, record: Record) -> AsyncIterator[OpenFile]:
        """Open the copy, also a damaged one."""
        reference = self._get_reference(record)
        with request.transfers.admit(local=request.caller.local):
            async with open_stored_file(self.disks, self.live.config.files.root, str(reference["filename"])) as file:
                yield file

    async def _look_up_date(self, request: RequestContext, file: OpenFile) -> int:
        path = f"{self.kind}/{request.path_param('uid')}/{self.field}"  # A name can pass to another object.
        return await self.dates.look_up(path, file.etag, file.status.st_mtime)

    async def _read_conditions(self, request: RequestContext, record: Record) -> UploadTarget:
        """Check the preconditions of a change, and return the target that requires them again at the commit.

        If-Match can have the ETag of the record or of the file, or `*` for any file. `If-None-Match: *` requires an
        empty field.
        """
        request.audit_fields["object"] = record.uid
        http = request.http
        field = self.field
        if_match = http.headers.get("If-Match", "").strip()
        if_none_match = http.headers.get("If-None-Match", "").strip()
        if if_none_match not in ("", "*"):
            raise InvalidValue("If-None-Match of a change can only be *")
        if if_none_match and record.body.get(field):
            raise PreconditionFailed(f"the {record.kind} has a file as its {field} already")
        has_date = not if_match and http.if_unmodified_since is not None
        has_file_etag = "-" in if_match  # The ETag of a record is its revision, a number.
        is_about_file = has_file_etag or (has_date and bool(record.body.get(field)))
        if is_about_file:
            try:
                async with self._open(request, record) as file:
                    check_unchanged(http, file.etag, await self._look_up_date(request, file))
            except NotFound as err:
                raise PreconditionFailed(f"cannot compare the file: {err.reason}") from err

        def require_same_file(before: Body, _: Body | None) -> None:
            if before.get(field) != record.body.get(field):
                raise FieldChanged(f"the {field} of the {record.kind} has changed during the request")

        def require_any_file(before: Body, _: Body | None) -> None:
            if not before.get(field):
                raise FieldChanged(f"the {record.kind} has no file as its {field}")

        guard: Guard = allow_change
        if if_match == "*":
            require_any_file(record.body, None)
            guard = require_any_file
        if is_about_file or has_date or if_none_match:
            guard = require_same_file
        revision = None if is_about_file else request.if_match
        return UploadTarget(self.objects[self.kind], record.uid, revision, guard, {})


@dataclass(frozen=True, slots=True)
class _MultipartHandlers:
    """The handlers that write an object together with its files. `fields` are those with a file."""

    objects: Mapping[Kind, RecordCollection]
    uploads: UploadService
    registrations: RegistrationChecker | None
    reporter: ChangeReporter
    kind: Kind
    fields: tuple[str, ...]

    async def create(self, request: RequestContext) -> Result:
        """Create the object."""
        result = await self._write(request, None)
        uid = next(iter(result.data))
        return replace(result, status=201, headers={"Location": f"/api/v1/{self.kind}/{uid}"})

    async def change(self, request: RequestContext) -> Result:
        """Change the object."""
        record = await self.objects[self.kind].get(request.path_param("uid"))
        return await self._write(request, record)

    async def _write(self, request: RequestContext, record: Record | None) -> Result:
        self.uploads.check_accepts(self.kind)
        records = self.objects[self.kind]
        body = MultipartBody(request, self._advise_plain_upload(record))
        uid = None
        revision = None
        if record:
            uid = record.uid
            revision = request.if_match
        with request.transfers.admit(local=request.caller.local):
            fields = await body.read_fields()
            warnings: list[str] = []
            if self.registrations:
                warnings = await self.registrations.check(records.schema, record, fields)
                fields = await self.registrations.add_mtimes(records.schema, record, fields)
            target = UploadTarget(records, uid, revision, allow_change, fields)
            before, after, is_changed = await self.uploads.upload(target, body.iter_files(self.fields))
        filenames = [after.body[field]["filename"] for field in self.fields if after.body.get(field)]
        request.audit_fields |= {"object": after.uid, "filename": filenames}
        request.record_outcome(changed=is_changed)
        meta = await self.reporter.describe(request, before, after, warnings)
        meta = {**(meta or {}), "changed": is_changed}
        return Result({after.uid: records.schema.view(after)}, revision=after.revision, meta=meta)

    def _advise_plain_upload(self, record: Record | None) -> str:
        endpoints = ObjectEndpoints(self.kind)
        key = record.uid if record else "NAME"
        requests = " or ".join(f"PUT {endpoints.upload(field).at(key).path}" for field in self.fields)
        upload = f"send each file as the whole body of {requests}"
        return upload if record else f"create the object with POST {endpoints.create.path}, and {upload}"


@Route(FIND_IN_STORE, RouteAccess.LOCAL, parameters=("filename",), flags=("chksum",))
async def find_in_store(
    request: RequestContext, disks: Disks, uploads: UploadService, copies: OwnCopies, live: LiveConfig
) -> Result[FileInStore | None]:
    """Describe a file that an object can name, by its name in the store or its absolute path.

    The answer for any other path is null, and no error: `cw-headctl` asks before each upload. `chksum` asks for
    the checksum of a file that an object has had, for an operator whom a closed store keeps from reading it.
    """
    uploads.check_holds_files()
    root = live.config.files.root
    (filename,) = await resolve_typed_names(disks, [request.query_param("filename")], root)
    try:
        check_filename(filename)
    except ValueError:
        return Result(None)
    path = os.path.join(root, filename)
    try:
        with request.transfers.admit(local=True):
            async with open_stored_file(disks, root, filename) as file:
                mtime = format_timestamp(file.status.st_mtime_ns)
                checksum = await copies.disclose_checksum(file) if request.flag("chksum") else None
                chksum = str(checksum) if checksum else None
                return Result(FileInStore(filename, path, file.status.st_ino, file.size, mtime, chksum))
    except NotFound:
        return Result(None)
    except Unavailable as err:
        if err.code != "unreadable" or not live.config.boot_directory:
            raise
        fix = command("chmod", "a+r", path, root=True)
        reason = Message(t"{filename} is not readable for the agent and the web server. Run: {fix}")
        raise Unavailable(reason, code=err.code) from err


def _routes_of_field(handlers: _FieldHandlers, schema: RecordSchema, permission: str, what: str) -> list[Route]:
    endpoints = ObjectEndpoints(schema.kind)
    field = handlers.field
    file = f"{what} of {schema.noun}"
    target = f"the {field} of {name_object(schema)}{VERSION}"
    read = partial(Route, access=RouteAccess.TOKEN, permission=f"{permission}Read")
    write = partial(_make_write_route, schema, permission)
    return [
        read(
            endpoints.download(field), summary=f"Download {file}", media_types=(FILE_TYPE,), handler=handlers.download
        ),
        write(
            endpoints.upload(field),
            summary=f"Upload {file}. The body is the file",
            audit=Audit("upload", "uploaded", target),
            handler=handlers.upload,
        ),
        write(
            endpoints.unset(field),
            summary=f"Unset {file}. The file stays",
            audit=Audit("remove", "removed", target),
            handler=handlers.delete,
        ),
        read(endpoints.stat(field), summary=f"Describe {file}", handler=handlers.stat),
    ]


def _routes_of_object(handlers: _MultipartHandlers, schema: RecordSchema, permission: str) -> list[Route]:
    endpoints = ObjectEndpoints(schema.kind)
    what = f"{schema.noun} and upload its files, all or nothing"
    write = partial(_make_write_route, schema, permission, file_parts=handlers.fields)
    return [
        write(
            endpoints.create_with_files,
            summary=f"Create {what}",
            status=201,
            audit=describe_creation(schema),
            handler=handlers.create,
        ),
        write(
            endpoints.patch_with_files, summary=f"Change {what}", audit=describe_change(schema), handler=handlers.change
        ),
    ]


def _make_write_route(schema: RecordSchema, permission: str, endpoint: AnyEndpoint, **options: Any) -> Route:
    by_uid: Any = dict[str, schema.response_type]  # type: ignore[name-defined]  # The schema makes this type.
    described = endpoint.described_as(data=by_uid)
    return Route(described, RouteAccess.TOKEN, f"{permission}Write", has_etag=True, **options)


def routes(
    disks: Disks,
    objects: Mapping[Kind, RecordCollection],
    uploads: UploadService,
    copies: OwnCopies,
    registrations: RegistrationChecker | None,
    dates: ModificationDates,
    files: FileService,
    live: LiveConfig,
    note_download: Callable[[Record], None],
) -> list[Route]:
    """Return the routes of all fields with a file."""
    # A request for one field names no file that could be missing. A multipart request can also register files.
    field_reporter = ChangeReporter(disks, objects, None, live)
    multipart_reporter = ChangeReporter(disks, objects, files, live)
    bound = []
    for schema, permission, fields in _KINDS:
        for field, what in fields.items():
            handlers = _FieldHandlers(
                disks, objects, uploads, copies, dates, field_reporter, live, schema.kind, field, note_download
            )
            bound += _routes_of_field(handlers, schema, permission, what)
        multipart = _MultipartHandlers(objects, uploads, registrations, multipart_reporter, schema.kind, tuple(fields))
        bound += _routes_of_object(multipart, schema, permission)
    return [*bound, find_in_store.bind(disks, uploads, copies, live)]
