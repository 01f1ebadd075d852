"""Gives a boot configuration the kernel, the initramfs, the image and the command line from before its last change."""

from collections.abc import Mapping, Sequence
from typing import Any

from agent.base.checksums import parse_checksum
from agent.base.errors import Conflict, Unavailable
from agent.base.text.advice import Message, Text, ctl, operands
from agent.files.file_log import FileEventCause
from agent.files.objects.links import label
from agent.files.unused.file_service import FileService
from agent.images.rollback.former_files import IN_STORE, FormerFileFinder
from agent.images.rollback.points import RollbackPoint, compute_digest, list_changed, list_former_files, read_point
from agent.images.validation.change_reporter import ChangeReporter
from agent.images.wire import FileReference, Rollback
from agent.records.record import Kind, Record
from agent.records.record_collection import RecordCollection, find_record
from agent.records.record_schema import Body
from agent.records.record_store import RecordStore
from agent.web.request.context import RequestContext, Result

_UNDOES_ROLLBACK = "the last change was a rollback too, and this one undoes it. Rollbacks go back only one step."


class RollbackService:
    """Rolls back boot configurations. A rollback is an ordinary change, so a second one undoes it.

    `bootconfigs` marks each of its changes as a rollback.
    """

    def __init__(
        self,
        store: RecordStore,
        bootconfigs: RecordCollection,
        files: FileService,
        former: FormerFileFinder,
        reporter: ChangeReporter,
    ) -> None:
        self._store = store
        self._bootconfigs = bootconfigs
        self._files = files
        self._former = former
        self._reporter = reporter

    async def roll_back(self, request: RequestContext) -> Result:
        """Roll back the boot configuration that the request names.

        Raises Conflict, and changes nothing, unless nodes can boot exactly what they booted before.
        """
        before = await self._bootconfigs.get_at_revision(request.path_param("uid"), request.if_match)
        request.audit_fields["object"] = before.uid
        point = await self._read_point(before)
        changed = list_changed(before.body, point.fields)
        await self._check_image(before, point)
        # Locate all files before any of them leaves the trash.
        slots: dict[str, str | None] = {}
        for field, file in list_former_files(before.body, point).items():
            slots[file["filename"]] = await self._locate(before, field, file)
        trashed = {filename: slot for filename, slot in slots.items() if slot}
        former_values = {field: point.fields[field] for field in changed}
        kernels = [before.body.get("kernel"), point.fields["kernel"]] if "kernel" in changed else []
        releases = await self._read_releases([kernel["filename"] for kernel in kernels if kernel], slots)
        result = Rollback(before.uid, label(before), former_values, list(trashed), releases)
        warnings = [_UNDOES_ROLLBACK] if point.is_rollback else []
        if request.flag("dry_run"):
            return Result(result, revision=before.revision, meta={"warnings": warnings} if warnings else None)

        # Leave the trash alone if the record cannot be written.
        if problem := self._store.problem:
            code = None if self._store.has_quorum else "no-quorum"
            raise Unavailable(problem, code=code)
        for filename, slot in trashed.items():
            _, kept = await self._files.trash.restore([filename], slot, FileEventCause.ROLLBACK)
            if kept:
                raise _refuse(before, f"{filename} cannot leave the trash: {kept[0].reason}", "file-gone")
        after = await self._bootconfigs.patch(before.uid, result.fields, before.revision)
        meta = await self._reporter.describe(request, before, after, warnings)
        return Result(result, revision=after.revision, meta=meta)

    async def _read_releases(self, kernels: Sequence[str], slots: Mapping[str, str | None]) -> dict[str, str]:
        if len(set(kernels)) < len(kernels):  # One name, whose file can only be one of the two kernels.
            return {}
        releases = {name: await self._former.read_kernel_release(name, slots.get(name)) for name in kernels}
        return {name: release for name, release in releases.items() if release}

    async def _read_point(self, bootconfig: Record) -> RollbackPoint:
        if bootconfig.body.get("frozen"):
            unfreeze = ctl("bootconfigs", "set", "--no-frozen", *operands(label(bootconfig)))
            raise _refuse(bootconfig, Message(t"it is frozen. To allow changes: {unfreeze}"), "frozen")
        point = await read_point(self._store, bootconfig.uid)
        if point is None:
            raise _refuse(bootconfig, "no change of its kernel, initramfs, image or cmdline is recorded", "no-rollback")
        if point.successor != compute_digest(bootconfig.body):
            reason = "its last change is not recorded. It came from a backup, or is older than the record of changes"
            raise _refuse(bootconfig, reason, "no-rollback")
        return point

    async def _check_image(self, bootconfig: Record, point: RollbackPoint) -> None:
        """Raise Conflict unless the former image exists with the content that it had."""
        key = point.fields["image"]
        if not key:
            return
        image = await find_record(self._store, Kind.IMAGE, key)
        if image is None:
            raise _refuse(bootconfig, f"its former image {key} was deleted", "image-gone")
        if not _is_same_content(point.content or {}, image.body.get("content") or {}):
            former = point.content["filename"] if point.content else "none"
            reason = f"image {label(image)} has other content by now. Its file was {former}"
            raise _refuse(bootconfig, reason, "image-changed")

    async def _locate(self, bootconfig: Record, field: str, reference: Body) -> str | None:
        """Return the slot of this head's trash from which a former file must come. None if it need not."""
        # An image is too large to read now. Its record names the file, so each head verifies its copy.
        checksum = None if field == "image" else reference.get("chksum")
        file = FileReference(reference["filename"], checksum, reference.get("size"))
        location = await self._former.find_here(file)
        if location == IN_STORE:
            return None
        if location is not None:
            return location
        if await self._former.is_name_taken(file):
            raise _refuse(bootconfig, f"its former {field} {file.filename} has other content by now", "file-gone")
        if not await self._former.is_elsewhere(file):
            reason = f"its former {field} {file.filename} is in neither the store nor the trash of a head that answers"
            raise _refuse(bootconfig, reason, "file-gone")
        return None


def _is_same_content(former: dict[str, Any], present: dict[str, Any]) -> bool:
    """Compare two file references by checksum if possible, and otherwise by name and size."""
    old = parse_checksum(former.get("chksum"))
    new = parse_checksum(present.get("chksum"))
    if old and new and old.algorithm == new.algorithm:
        return old == new
    known_sizes = {former.get("size"), present.get("size")} - {None}
    return former.get("filename") == present.get("filename") and len(known_sizes) <= 1


def _refuse(bootconfig: Record, reason: Text, code: str) -> Conflict:
    return Conflict(Message(t"cannot roll back boot configuration {label(bootconfig)}: {reason}"), code=code)
