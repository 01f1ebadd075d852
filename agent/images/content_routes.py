"""The files of images, boot configurations and repositories: upload, download, and finding a file in the store."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from msgspec import Struct

from agent.base.errors import InvalidValue, NotFound, PreconditionFailed
from agent.config import LiveConfig
from agent.files.disk.stored_file import open_stored_file
from agent.files.finder import format_timestamp
from agent.files.typed_names import names_in_store
from agent.images.object_types import BOOTCONFIGS, IMAGES, REPOS, check_filename
from agent.images.uploads import Uploads, UploadTarget
from agent.records.record import Kind, Record
from agent.records.record_collection import RecordCollection
from agent.records.record_schema import Body, RecordSchema, allow_change
from agent.web.file_request import announced_size, receive_body
from agent.web.file_response import FILE_TYPE, names_etag, send_file
from agent.web.request_context import RequestContext, Result
from agent.web.router import Route, RouteAccess

_FILE_FIELDS = (
    (IMAGES, "Images", "content", "the content"),
    (BOOTCONFIGS, "BootConfigs", "kernel", "the kernel"),
    (BOOTCONFIGS, "BootConfigs", "initramfs", "the initramfs"),
    (REPOS, "Repos", "iso", "the ISO"),
)
"""Each with the beginning of the names of its permissions, and its name in a sentence."""


class FileInStore(Struct, frozen=True):
    """A regular file of this head's store. `path` is absolute."""

    filename: str
    path: str
    inode: int
    size: int
    mtime: str


async def download(
    request: RequestContext,
    objects: Mapping[Kind, RecordCollection],
    uploads: Uploads,
    live: LiveConfig,
    kind: Kind,
    field: str,
) -> Result:
    """Send the file of a field."""
    uploads.check_holds_files()
    filename = _filename(await objects[kind].get(request.path_param("uid")), field)
    with request.transfers.admit(local=request.caller.local):
        async with open_stored_file(live.config.files.root, filename) as file:
            return await send_file(request, file)


async def upload(
    request: RequestContext,
    objects: Mapping[Kind, RecordCollection],
    uploads: Uploads,
    live: LiveConfig,
    kind: Kind,
    field: str,
) -> Result:
    """Replace the file of a field by the body."""
    uploads.check_accepts(kind)
    records, size = objects[kind], announced_size(request)
    before = await records.get(request.path_param("uid"))
    request.audit_fields["object"] = before.uid
    with request.transfers.admit(local=request.caller.local):
        target = await _read_conditions(request, records, before, field, live.config.files.root)
        record = await uploads.upload(target, size, partial(receive_body, request))
    request.audit_fields["filename"] = record.body[field]["filename"]
    return Result({record.uid: records.schema.view(record)}, revision=record.revision)


async def _read_conditions(
    request: RequestContext, records: RecordCollection, record: Record, field: str, root: Path
) -> UploadTarget:
    """If-Match can have the ETag of the record or of the file. `If-None-Match: *` requires a field without a file."""
    if_match, if_none_match = (request.http.headers.get(name, "").strip() for name in ("If-Match", "If-None-Match"))
    if if_none_match not in ("", "*"):
        raise InvalidValue("If-None-Match of an upload can only be *")
    if if_none_match and record.body.get(field):
        raise PreconditionFailed(f"the {record.kind} has a file as its {field} already")
    is_about_file = "-" in if_match  # A revision is a number.
    if is_about_file and not await _has_etag(root, record, field, if_match):
        raise PreconditionFailed("the file has changed: If-Match is not its ETag")

    def require_same_file(before: Body, _: Body | None) -> None:
        if before.get(field) != record.body.get(field):
            raise PreconditionFailed(f"the {field} of the {record.kind} has changed during the upload")

    guard = require_same_file if is_about_file or if_none_match else allow_change
    return UploadTarget(records, record.uid, field, None if is_about_file else request.if_match, guard)


async def _has_etag(root: Path, record: Record, field: str, if_match: str) -> bool:
    try:
        async with open_stored_file(root, _filename(record, field)) as file:
            return names_etag(if_match, file.etag)
    except NotFound:
        return False


def _filename(record: Record, field: str) -> str:
    if not (reference := record.body.get(field)):
        raise NotFound(f"the {record.kind} {record.name} has no {field}", code="no-file")
    return str(reference["filename"])


@Route("GET", "/head/files/stat", RouteAccess.LOCAL, parameters=("filename",), data=FileInStore | None)
async def find_in_store(request: RequestContext, uploads: Uploads, live: LiveConfig) -> Result:
    """Describe a file that an object can name, by its name in the store or its absolute path.

    The answer for any other path is null, and no error: `cw-headctl` asks before each upload.
    """
    uploads.check_holds_files()
    root = live.config.files.root
    (filename,) = await asyncio.to_thread(names_in_store, [request.query_param("filename")], root)
    try:
        check_filename(filename)
    except ValueError:
        return Result(None)
    with request.transfers.admit(local=True), suppress(NotFound):
        async with open_stored_file(root, filename) as file:
            path, mtime = os.path.join(root, filename), format_timestamp(file.status.st_mtime_ns)
            return Result(FileInStore(filename, path, file.status.st_ino, file.size, mtime))
    return Result(None)


def _describe(schema: RecordSchema, permission: str, field: str, what: str) -> tuple[Route, Route]:
    path, access = f"/{schema.kind}/{{uid}}/{field}", RouteAccess.TOKEN
    by_uid: Any = dict[str, schema.response_type]  # type: ignore[name-defined]  # The schema makes this type.
    get, put = f"Download {what} of {schema.noun}", f"Upload {what} of {schema.noun}. The body is the file"
    return (
        Route("GET", path, access, f"{permission}Read", summary=get, data=bytes, media_types=(FILE_TYPE,)),
        Route("PUT", path, access, f"{permission}Write", summary=put, body=bytes, data=by_uid, has_etag=True),
    )


def routes(objects: Mapping[Kind, RecordCollection], uploads: Uploads, live: LiveConfig) -> list[Route]:
    """Return the routes of all fields with a file."""
    return [
        *(
            route(handler).bind(objects, uploads, live, schema.kind, field)
            for schema, permission, field, what in _FILE_FIELDS
            for route, handler in zip(_describe(schema, permission, field, what), (download, upload), strict=True)
        ),
        find_in_store.bind(uploads, live),
    ]
