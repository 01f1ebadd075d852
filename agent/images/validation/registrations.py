"""The rules for a registration: a change that gives an object a file which is already in the store."""

from collections.abc import Callable, Iterator

from agent.base.checksums import DEFAULT_ALGORITHM, Checksum, parse_checksum
from agent.base.errors import Conflict, FieldError, Unavailable
from agent.base.text.advice import Message, ctl, operands
from agent.base.text.formatting import join_some
from agent.copies.local.copy_state import Copy
from agent.copies.local.own_copies import OwnCopies
from agent.files.file_entries import format_timestamp
from agent.files.upload_names import contradicts_name, is_upload_name, is_uploaded
from agent.images.validation.file_fields import FILE_FIELDS, check_filename
from agent.records.record import Record
from agent.records.record_schema import Body, RecordSchema, invalid_body


class RegistrationChecker:
    """Compares the checksum of a registered file with its name, with this head's copy and with other objects.

    The name of an uploaded file has its checksum, so only an object that names the file can give it another.
    """

    def __init__(self, copies: OwnCopies, has_other_heads: Callable[[], bool]) -> None:
        self._copies = copies
        self._has_other_heads = has_other_heads

    async def check(self, schema: RecordSchema, before: Record | None, given: Body) -> list[str]:
        """Return the warnings about the files that a request names, before it is written.

        Raises InvalidValue, and Conflict (`damaged`).
        """
        warnings: list[str] = []
        for field, new in _iter_files(schema, given):
            warnings += await self._check_field(schema, before, field, new)
        return warnings

    async def add_mtimes(self, schema: RecordSchema, before: Record | None, given: Body) -> Body:
        """Return the body of a request with an mtime for each file that lacks one. It identifies a moved file.

        The size is not added: a smaller build under the same name would then count as truncated.
        """
        body = dict(given)
        for field, new in _iter_files(schema, given):
            if new.get("mtime") is not None:
                continue
            old = before.body.get(field) if before else None
            # A repeated request must change nothing, also on a head whose copy has another mtime.
            if old and all(old.get(key) == new.get(key) for key in ("filename", "chksum", "size")):
                body[field] = {**new, "mtime": old.get("mtime")}
            else:
                body[field] = {**new, "mtime": await self._find_mtime(new)}
        return body

    async def _find_mtime(self, file: Body) -> str | None:
        """Return the mtime of this head's copy, unless that has another size than the request says."""
        try:
            check_filename(file["filename"])
            stamp = await self._copies.stat(file["filename"])
        except ValueError, Unavailable:  # The schema refuses the name, or this head has no usable store.
            return None
        if stamp is None or file.get("size") not in (None, stamp.size):
            return None
        return format_timestamp(stamp.mtime)

    async def _check_field(self, schema: RecordSchema, before: Record | None, field: str, new: Body) -> list[str]:
        old = before.body.get(field) if before else None
        filename = new["filename"]
        checksum = parse_checksum(new.get("chksum"))
        if old and old["filename"] == filename and parse_checksum(old.get("chksum")) == checksum:
            return []
        if is_upload_name(filename) and not await self._is_recorded_as_changed(filename, checksum):
            found, is_damaged = await self._examine(filename, checksum)
            if not is_damaged:
                if checksum and (contradicts_name(filename, checksum) or _differ(checksum, found)):
                    problem = f"is not that of {filename}, whose name ends with the beginning of its SHA-256"
                    raise invalid_body(schema.noun, [FieldError(f"{field}.chksum", problem)])
                return []
            # The object had this file already, and now records the checksum of its changed content.
            is_intended = old and old["filename"] == filename and found and checksum == found
            if not is_intended:
                return [self._judge_damage(filename, checksum)]
        try:
            return await self._compare_with_others(filename, checksum, before, field)
        except Unavailable:  # The platform may be unreachable.
            return []

    async def _is_recorded_as_changed(self, filename: str, given: Checksum | None) -> bool:
        """Return whether the records overrule the name of an upload, and agree with `given`."""
        recorded = await self._copies.recorded_checksums(filename)
        if any(is_uploaded(filename, str(checksum)) or _differ(given, checksum) for checksum in recorded):
            return False
        return given in recorded or any(contradicts_name(filename, checksum) for checksum in recorded)

    async def _examine(self, filename: str, given: Checksum | None) -> tuple[Checksum | None, bool]:
        """Return the SHA-256 of this head's copy if it is known, and whether the copy is damaged."""
        try:
            copy = (await self._copies.inspect([filename]))[filename]
        except Unavailable:  # A witness has no store.
            return None, False
        is_confirmed = is_uploaded(filename, str(given))
        # Skip the long read if the request has the checksum in the name, and the copy has been read or can be repaired.
        can_skip_read = is_confirmed and (_known_sha256(copy) or self._has_other_heads())
        if not can_skip_read:
            copy = await self._copies.read(filename)
        if found := _known_sha256(copy):
            return found, contradicts_name(filename, found)
        failure = copy.reading.failure if copy.reading else None
        return None, bool(failure and failure.is_damage)

    def _judge_damage(self, filename: str, given: Checksum | None) -> str:
        """Refuse a damaged copy. With its true checksum it only gets a warning, if another head can repair it."""
        problem = f"{filename} is damaged on this head: it does not have the checksum in its name"
        advice = "If it was changed on purpose, upload a copy of it. Otherwise upload the original file again"
        if not self._has_other_heads():
            raise Conflict(f"{problem}. {advice}", code="damaged")
        if is_uploaded(filename, str(given)):
            return f"{problem}. Repair it from another head."
        sync = ctl("files", "sync", *operands(filename))
        advice += ". Or register it on a head with a good copy, and then run here"
        raise Conflict(Message(t"{problem}. {advice}: {sync}"), code="damaged")

    async def _compare_with_others(
        self, filename: str, given: Checksum | None, before: Record | None, field: str
    ) -> list[str]:
        """Return a warning if the file has, or had, another checksum in the records."""
        if given is None:
            return []
        file = await self._copies.find_with_checksum(filename)
        if file is None:
            former = await self._copies.last_recorded(filename)
            differing = [checksum for checksum in former if _differ(given, checksum)]
            if given in former or not differing:
                return []
            old = max(differing)
            return [f"{filename} has a new checksum. It had {old}, and copies with that one now count as damaged."]
        if not any(_differ(given, checksum) for checksum in file.checksums):
            return []
        own_prefix = f"{before.kind}/{before.uid}/{field}." if before else None
        others = {owner for use, owner in file.fields.items() if not (own_prefix and use.startswith(own_prefix))}
        if not others:
            return []
        return [f"{filename} had another checksum, and is also named by {join_some(sorted(others))}. Set it there too."]


def _iter_files(schema: RecordSchema, given: Body) -> Iterator[tuple[str, Body]]:
    """Yield the fields of a request that name a file. The schema reports a malformed one later."""
    for field in FILE_FIELDS:
        file = given.get(field)
        if field in schema.fields and isinstance(file, dict) and isinstance(file.get("filename"), str):
            yield field, file


def _known_sha256(copy: Copy) -> Checksum | None:
    """Return the SHA-256 from the last read of a copy, unless the file has changed since."""
    if copy.reading is None or copy.reading.stamp != copy.stamp:
        return None
    return copy.reading.checksums.get(DEFAULT_ALGORITHM)


def _differ(first: Checksum | None, second: Checksum | None) -> bool:
    """Return whether two checksums prove that the contents differ. Those of different algorithms prove nothing."""
    if first is None or second is None:
        return False
    return first.algorithm == second.algorithm and first != second
