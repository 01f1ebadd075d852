"""Gives a boot configuration the kernel, the initramfs, the image and the command line of an earlier version."""

import re
from collections.abc import Mapping, Sequence

from agent.base.errors import Conflict, InvalidValue, Unavailable
from agent.base.text.advice import Command, Message, Text, ctl, operands
from agent.files.file_log import FileEventCause
from agent.files.objects.links import label
from agent.files.unused.file_service import FileService
from agent.images.history.stored_form import Version
from agent.images.history.values import list_changed
from agent.images.rollback.former_files import IN_STORE, FormerFileFinder
from agent.images.rollback.points import RollbackPoint, list_former_files
from agent.images.rollback.timeline import Target, Timeline, find_obstacle
from agent.images.rollback.timeline_store import find_image, read_timeline, update_timeline
from agent.images.rollback.version_list import hide_secrets, list_versions
from agent.images.validation.change_reporter import ChangeReporter
from agent.images.wire import BootVersion, FileReference, Rollback
from agent.records.record import Record
from agent.records.record_collection import RecordCollection
from agent.records.record_schema import Body
from agent.records.record_store import RecordStore
from agent.web.request.context import RequestContext, Result

_UNDOES_ROLLBACK = "the last change was a rollback too, and this one undoes it. To go further back, use --to."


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
        number = _read_number(request)
        before = await self._bootconfigs.get_at_revision(request.path_param("uid"), request.if_match)
        request.audit_fields["object"] = before.uid
        target, warnings = await self._choose(before, number)
        changed = list_changed(before.body, target.fields)
        await self._check_image(before, target)
        # Locate all files before any of them leaves the trash.
        slots: dict[str, str | None] = {}
        for field, file in list_former_files(before.body, target.fields, target.content).items():
            slots[file["filename"]] = await self._locate(before, field, file)
        trashed = {filename: slot for filename, slot in slots.items() if slot}
        former_values = {field: target.fields[field] for field in changed}
        kernels = [before.body.get("kernel"), target.fields["kernel"]] if "kernel" in changed else []
        releases = await self._read_releases([kernel["filename"] for kernel in kernels if kernel], slots)
        result = Rollback(before.uid, label(before), former_values, list(trashed), releases)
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
        request.record_outcome(changed=bool(changed))
        meta = await self._reporter.describe(request, before, after, warnings)
        return Result(result, revision=after.revision, meta=meta)

    async def list_versions(self, request: RequestContext) -> list[BootVersion]:
        """Return the history of the boot configuration that the request names, as far as the caller may see it."""
        bootconfig = await self._bootconfigs.get(request.path_param("uid"))
        versions = await list_versions(self._store, bootconfig.uid, self._former)
        claims = request.caller.claims
        return hide_secrets(versions) if claims and "BootConfigsWrite" not in claims.permissions else versions

    async def _read_releases(self, kernels: Sequence[str], slots: Mapping[str, str | None]) -> dict[str, str]:
        if len(set(kernels)) < len(kernels):  # One name, whose file can only be one of the two kernels.
            return {}
        releases = {name: await self._former.read_kernel_release(name, slots.get(name)) for name in kernels}
        return {name: release for name, release in releases.items() if release}

    async def _choose(self, bootconfig: Record, number: int | None) -> tuple[Target, list[str]]:
        """Return the version with this number, or else where a plain rollback goes. Also returns the warnings."""
        if bootconfig.body.get("frozen"):
            unfreeze = ctl("bootconfigs", "set", "--no-frozen", *operands(label(bootconfig)))
            raise _refuse(bootconfig, Message(t"it is frozen. To allow changes: {unfreeze}"), "frozen")
        # A dry run shows what a number means, so that must be stored.
        read = read_timeline if number is None else update_timeline
        timeline = await read(self._store, bootconfig.uid)
        await self._bootconfigs.get_at_revision(bootconfig.uid, bootconfig.revision)
        return _choose_previous(timeline) if number is None else _choose_by_number(timeline, number)

    async def _check_image(self, bootconfig: Record, target: Target) -> None:
        """Raise Conflict unless the former image exists with the content that it had."""
        image = await find_image(self._store, target.fields)
        if find_obstacle(target, image) is None:
            return
        if image is None:
            raise _refuse(bootconfig, f"its former image {target.fields['image']} was deleted", "image-gone")
        former = target.content["filename"] if target.content else "none"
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


def _read_number(request: RequestContext) -> int | None:
    """Return the version that `?to` names. Raises InvalidValue, also if it is empty, as from an unset variable."""
    if "to" not in request.http.query:
        return None
    text = request.query_param("to")
    if not re.fullmatch(r"[0-9]{1,18}", text):
        raise InvalidValue(f"?to={text[:20]} must be the number of a version")
    return int(text)


def _choose_by_number(timeline: Timeline, number: int) -> tuple[Version, list[str]]:
    version = timeline.find(number)
    if version is None:
        reason = Message(t"its history has no version {number}. See: {_history_command(timeline)}")
        raise _refuse(timeline.bootconfig, reason, "no-rollback")
    refusal = timeline.find_refusal(version)
    return version, [f"a head has refused version {number}: {refusal.reason}."] if refusal else []


def _choose_previous(timeline: Timeline) -> tuple[RollbackPoint, list[str]]:
    bootconfig = timeline.bootconfig
    if timeline.point_record is None and not timeline.earlier:
        raise _refuse(bootconfig, "no change of its kernel, initramfs, image or cmdline is recorded", "no-rollback")
    advice = Message(t"Choose a version with --to. To list them: {_history_command(timeline)}")
    point = timeline.find_point()
    if point is None:
        reason = "its last change is not recorded. It came from a backup, or is older than the record of changes"
        raise _refuse(bootconfig, Message(t"{reason}. {advice}"), "no-rollback")
    if not list_changed(bootconfig.body, point.fields):
        reason = "it has had no other values lately, except those that a head has refused"
        raise _refuse(bootconfig, Message(t"{reason}. {advice}"), "no-rollback")
    if passed := timeline.list_passed():
        noun = "version" if len(passed) == 1 else "versions"
        return point, [f"this passes over {noun} {', '.join(map(str, passed))}, which a head has refused."]
    return point, [_UNDOES_ROLLBACK] if point.is_rollback else []


def _history_command(timeline: Timeline) -> Command:
    return ctl("bootconfigs", "history", *operands(label(timeline.bootconfig)))


def _refuse(bootconfig: Record, reason: Text, code: str) -> Conflict:
    return Conflict(Message(t"cannot roll back boot configuration {label(bootconfig)}: {reason}"), code=code)
