"""Gives a boot configuration the kernel, the initramfs, the image and the command line from before its last change."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from agent.base.advice import Message, Text, ctl, operands
from agent.base.checksums import parse_checksum
from agent.base.disks import Disks
from agent.base.errors import Conflict, InvalidValue, Unavailable
from agent.config import LiveConfig
from agent.files.file_log import FileEventCause
from agent.files.objects.links import label
from agent.files.unused.file_service import FileService
from agent.images.objects.routes import describe_change
from agent.images.objects.schemas import check_filename
from agent.images.rollback.former_files import FormerFiles
from agent.images.rollback.points import FILE_FIELDS, RollbackPoint, compute_digest, list_changed, read_point
from agent.images.wire import FIND_FILE, ROLL_BACK, FileReference, Rollback
from agent.records.record import Kind, Record
from agent.records.record_collection import RecordCollection, find_record
from agent.records.record_schema import Body
from agent.records.record_store import RecordStore
from agent.web.request_context import RequestContext, Result
from agent.web.router import Route, RouteAccess


class Rollbacks:
    """A rollback is an ordinary change, so a second one undoes it."""

    def __init__(
        self,
        disks: Disks,
        store: RecordStore,
        objects: Mapping[Kind, RecordCollection],
        files: FileService,
        former: FormerFiles,
        live: LiveConfig,
    ) -> None:
        self._disks = disks
        self._store = store
        self._objects = objects
        self._files = files
        self._former = former
        self._live = live

    async def roll_back(self, request: RequestContext) -> Result:
        """Raises Conflict, and changes nothing, unless nodes can boot exactly what they booted before."""
        bootconfigs = self._objects[Kind.BOOTCONFIG]
        before = await bootconfigs.get_at_revision(request.path_param("uid"), request.if_match)
        request.audit_fields["object"] = before.uid
        point = await self._read_point(before)
        changed = list_changed(before.body, point.fields)
        files = {field: point.fields[field] for field in FILE_FIELDS if field in changed and point.fields[field]}
        await self._check_image(before, point)
        if "image" in changed and point.content:
            files["image"] = point.content
        slots = {file["filename"]: await self._locate(before, part, file) for part, file in files.items()}
        trashed = {filename: slot for filename, slot in slots.items() if slot}
        result = Rollback(before.uid, label(before), {field: point.fields[field] for field in changed}, list(trashed))
        if request.flag("dry_run"):
            return Result(result, revision=before.revision)

        if problem := self._store.problem:
            raise Unavailable(problem, code=None if self._store.has_quorum else "no-quorum")
        for filename, slot in trashed.items():
            _, kept = await self._files.trash.restore([filename], slot, FileEventCause.ROLLBACK)
            if kept:
                raise _refuse(before, f"{filename} cannot leave the trash: {kept[0].reason}", "file-gone")
        after = await bootconfigs.patch(before.uid, result.fields, before.revision)
        meta = await describe_change(self._disks, self._objects, self._files, self._live, request, before, after)
        return Result(result, revision=after.revision, meta=meta)

    async def _read_point(self, bootconfig: Record) -> RollbackPoint:
        if bootconfig.body.get("frozen"):
            unfreeze = ctl("bootconfigs", "set", "--no-frozen", *operands(label(bootconfig)))
            raise _refuse(bootconfig, Message("it is frozen. To allow changes: {}", unfreeze), "frozen")
        point = await read_point(self._store, bootconfig.uid)
        if point is None:
            raise _refuse(bootconfig, "no change of its kernel, initramfs, image or cmdline is recorded", "no-rollback")
        if point.successor != compute_digest(bootconfig.body):
            reason = "its last change is not recorded. It came from a head with an earlier release, or from a backup"
            raise _refuse(bootconfig, reason, "no-rollback")
        return point

    async def _check_image(self, bootconfig: Record, point: RollbackPoint) -> None:
        if not (key := point.fields["image"]):
            return
        image = await find_record(self._store, Kind.IMAGE, key)
        if image is None:
            raise _refuse(bootconfig, f"its former image {key} was deleted", "image-gone")
        if not _is_same_content(point.content or {}, image.body.get("content") or {}):
            former = point.content["filename"] if point.content else "none"
            reason = f"image {label(image)} has other content by now. Its file was {former}"
            raise _refuse(bootconfig, reason, "image-changed")

    async def _locate(self, bootconfig: Record, part: str, reference: Body) -> str | None:
        """Return the slot of this head's trash from which a former file must come. None if it need not."""
        # An image is too large to read now. Its record names the file, so each head verifies its copy.
        checksum = None if part == "image" else reference.get("chksum")
        file = FileReference(reference["filename"], checksum, reference.get("size"))
        if (place := await self._former.find_here(file)) is not None:
            return place or None
        if await self._former.is_name_taken(file):
            raise _refuse(bootconfig, f"its former {part} {file.filename} has other content by now", "file-gone")
        if not await self._former.is_elsewhere(file):
            reason = f"its former {part} {file.filename} is in neither the store nor the trash of a head that answers"
            raise _refuse(bootconfig, reason, "file-gone")
        return None


def _is_same_content(former: dict[str, Any], present: dict[str, Any]) -> bool:
    old, new = parse_checksum(former.get("chksum")), parse_checksum(present.get("chksum"))
    if old and new and old.algorithm == new.algorithm:
        return old == new
    sizes = {former.get("size"), present.get("size")} - {None}
    return former.get("filename") == present.get("filename") and len(sizes) < 2


def _refuse(bootconfig: Record, reason: Text, code: str) -> Conflict:
    return Conflict(Message("cannot roll back boot configuration {}: {}", label(bootconfig), reason), code=code)


@Route(ROLL_BACK, RouteAccess.TOKEN, "BootConfigsWrite", flags=("dry_run",), has_etag=True)
async def roll_back(request: RequestContext, rollbacks: Rollbacks) -> Result[Rollback]:
    """Roll back the last change of a boot configuration's kernel, initramfs, image and cmdline."""
    return await rollbacks.roll_back(request)


@Route(FIND_FILE, RouteAccess.OTHER_HEAD, read_only=True)
async def find_file(request: RequestContext, former: FormerFiles) -> Result[bool]:
    """Tell another head whether this head has a file with this content, in its store or its trash."""
    file = await request.body_as(FIND_FILE.body)
    try:
        check_filename(file.filename)
    except ValueError as err:
        raise InvalidValue(str(err)) from err
    return Result(await former.find_here(file) is not None)


def routes(rollbacks: Rollbacks, former: FormerFiles) -> list[Route]:
    """Return the routes of the rollback."""
    return [roll_back.bind(rollbacks), find_file.bind(former)]
