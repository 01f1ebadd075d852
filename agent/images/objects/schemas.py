"""The fields of the objects that refer to files: images, boot configurations and repositories."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from functools import partial
from typing import Annotated, Literal

from msgspec import Meta, Struct

from agent.base.errors import Conflict, FieldError
from agent.base.forms import normalize_uid
from agent.files.objects.links import LINK_FIELDS, pin_links
from agent.files.references.released_names import build_change_releases
from agent.images import compat
from agent.images.references.use_marks import build_change_traces
from agent.images.rollback.points import build_point
from agent.images.wire import FileReference
from agent.records.record import Kind, Record
from agent.records.record_collection import RecordCollection, build_put, find_record
from agent.records.record_schema import Body, RecordSchema, invalid_body, is_uid
from agent.records.record_store import Put, RecordStore

MAX_NAME_LENGTH = 255
MAX_TEXT_LENGTH = 65536
MAX_FILENAME_BYTES = 4095
MAX_FILE_DETAIL_LENGTH = 1024
"""Characters of a file's `chksum` or `mtime`. A SHA-512 with its prefix has 135."""
MAX_LIST_LENGTH = 50_000
"""Entries in each list of a repository."""

Name = Annotated[str, Meta(min_length=1, max_length=MAX_NAME_LENGTH, description="Unique among its kind")]
Text = Annotated[str, Meta(max_length=MAX_TEXT_LENGTH)]
Frozen = Annotated[bool, Meta(description="Guards against change and deletion; only unfreezing is allowed then")]


File = FileReference | None


class ImageFields(Struct):
    """An image: a root filesystem that nodes boot."""

    name: Name
    content: Annotated[File, Meta(description="The packed image")] = None
    description: Text = ""
    frozen: Frozen = False
    parent: Annotated[Text, Meta(description="What it was made from. An image that it names counts as used")] = ""
    distro: Annotated[str | None, Meta(description="The uid of its distribution")] = None


class BootConfigFields(Struct):
    """A boot configuration: a kernel, an initramfs and the image that they boot into."""

    name: Name
    kernel: File = None
    initramfs: File = None
    description: Text = ""
    frozen: Frozen = False
    cmdline: Annotated[Text, Meta(description="The kernel's command line")] = ""
    image: Annotated[str | None, Meta(description="The uid or the name of an image; kept as its uid")] = None
    boot_style: Literal["rwram", "roram", "iscsi", "next", "disked", "sanboot", "live"] = "rwram"


class RepoFields(Struct):
    """A repository of software packages. It can be an uploaded ISO."""

    name: Name
    iso: File = None
    description: Text = ""
    full_name: Text = ""
    urls: tuple[Text, ...] = ()
    mirrors: tuple[Text, ...] = ()
    keys: tuple[Text, ...] = ()
    disable: Annotated[bool | tuple[bool, ...], Meta(description="One flag, or one for each URL")] = False
    check: bool = False
    rhel_entitlement: Annotated[bool | Text, Meta(description="The key, which is secret, or whether it needs one")] = (
        False
    )


def check_filename(filename: str) -> None:
    """Raise ValueError unless the name is a normalized path below the store's root."""
    if "\0" in filename or len(filename.encode()) > MAX_FILENAME_BYTES:
        raise ValueError(f"filename must be a path of at most {MAX_FILENAME_BYTES} bytes without NUL")
    for part in filename.split("/"):
        if not part:
            raise ValueError("filename must be relative to the store, without empty parts: a name, or folder/name")
        if part.startswith("."):
            raise ValueError("filename must have no part that begins with a dot: such names are reserved")
        if len(part.encode()) > 255:
            raise ValueError("filename must have no part longer than 255 bytes")


def _check_file(reference: FileReference) -> FileReference:
    check_filename(reference.filename)
    if reference.size is not None and not 0 <= reference.size < 2**63:
        raise ValueError("size must be a number of bytes, 0 or more")
    return reference


def _limit_file(reference: FileReference) -> None:
    for name, text in (("chksum", reference.chksum), ("mtime", reference.mtime)):
        if len(text or "") > MAX_FILE_DETAIL_LENGTH:
            raise ValueError(f"{name} must have at most {MAX_FILE_DETAIL_LENGTH} characters")


def _limit_list(entries: object) -> None:
    if isinstance(entries, tuple) and len(entries) > MAX_LIST_LENGTH:
        raise ValueError(f"must have at most {MAX_LIST_LENGTH} entries")


def _check_name(name: str) -> str:
    if not name.isprintable() or name != name.strip() or "/" in name:
        raise ValueError("must be printable, without / and without spaces at its ends")
    if is_uid(name) or name in (".", ".."):
        raise ValueError("must not look like a uid, and must not be . or ..")
    return name


def _check_repo_name(name: str) -> str:
    if name[0].isdigit():
        raise ValueError("must not begin with a number")
    return _check_name(name)


def _check_uid(value: str) -> str:
    if not is_uid(value := normalize_uid(value)):
        raise ValueError("must be a uid: 32 lower-case letters and digits")
    return value


def _check_not_frozen(before: Body, after: Body | None) -> None:
    """Raise Conflict if the object is frozen and the change does more than unfreeze it."""
    if before.get("frozen") and after != {**before, "frozen": False} and after != _without_frozen(before):
        raise Conflict('this object is frozen: set "frozen" to false first, in a separate request', code="frozen")


def _without_frozen(body: Body) -> Body:
    return {name: value for name, value in body.items() if name != "frozen"}


async def _resolve_image(store: RecordStore, before: Body, after: Body) -> Body:
    """Replace the name of an image by its uid. An unchanged uid may be that of a deleted image."""
    image = after.get("image")
    if image is None or image == before.get("image"):
        return after
    record = await find_record(store, Kind.IMAGE, image)
    if record is None:
        raise invalid_body("a boot configuration", [FieldError("image", "there is no image with that uid or name")])
    return {**after, "image": record.uid}


IMAGES = RecordSchema(
    Kind.IMAGE,
    "an image",
    ImageFields,
    name="name",
    checks={"name": _check_name, "content": _check_file, "distro": _check_uid},
    limits={"content": _limit_file},
    guard=_check_not_frozen,
)
BOOTCONFIGS = RecordSchema(
    Kind.BOOTCONFIG,
    "a boot configuration",
    BootConfigFields,
    name="name",
    checks={"name": _check_name, "kernel": _check_file, "initramfs": _check_file},
    limits={"kernel": _limit_file, "initramfs": _limit_file},
    normalize=_resolve_image,
    guard=_check_not_frozen,
)
REPOS = RecordSchema(
    Kind.REPO,
    "a repository",
    RepoFields,
    name="name",
    checks={"name": _check_repo_name, "iso": _check_file},
    limits={"iso": _limit_file, **dict.fromkeys(("urls", "mirrors", "keys", "disable"), _limit_list)},
    normalize=compat.check_change,
)
_SCHEMAS = (IMAGES, BOOTCONFIGS, REPOS)
# To add a kind of object, define its fields above, its RecordSchema here, and its routes in `routes.py`.


async def _pin_links_to(store: RecordStore, renamed: Record) -> list[Put]:
    """Return the writes that replace the object's name by its uid in all links, also in those of frozen objects."""
    uids = {(str(renamed.kind), renamed.name or ""): renamed.uid}
    records = [(schema, await store.list_records(schema.kind)) for schema in _SCHEMAS if schema.kind in LINK_FIELDS]

    def iter_writes() -> Iterator[Put]:
        for schema, of_kind in records:
            for record in of_kind:
                body = pin_links(record.kind, record.body, uids)
                if body != record.body and (record.kind, record.uid) != (renamed.kind, renamed.uid):
                    yield from build_change_releases(record, body, datetime.now(UTC))
                    yield build_put(schema, record.uid, body, record.revision)

    return await asyncio.to_thread(lambda: list(iter_writes())) if renamed.name else []


async def _list_related_writes(store: RecordStore, before: Record, after: Body) -> list[Put]:
    links = await _pin_links_to(store, before) if after.get("name") != before.name else []
    key = before.body.get("image")
    image = await find_record(store, Kind.IMAGE, key) if isinstance(key, str) else None
    return [*links, *build_point(before, after, image, datetime.now(UTC))]


def object_records(store: RecordStore) -> Mapping[Kind, RecordCollection]:
    """Return the record collection of each kind of object."""
    related_writes = partial(_list_related_writes, store)
    return {
        spec.kind: RecordCollection(store, spec, implied=build_change_traces, related_writes=related_writes)
        for spec in _SCHEMAS
    }
