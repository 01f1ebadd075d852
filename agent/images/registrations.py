"""The rules for a field that names a file which is already in the store."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from agent.base.advice import Message, ctl, operands
from agent.base.checksums import DEFAULT_ALGORITHM, Checksum, parse_checksum
from agent.base.errors import Conflict, FieldError, Unavailable
from agent.base.formatting import join_some
from agent.copies.local.copy_state import Copy
from agent.copies.local.own_copies import OwnCopies
from agent.copies.upload_names import contradicts_name, is_upload_name, is_uploaded
from agent.images.change_warnings import FILE_FIELDS
from agent.records.record import Record
from agent.records.record_schema import Body, RecordSchema, invalid_body


class Registrations:
    """The name of an uploaded file has its checksum, so only an object that names the file can give it another."""

    def __init__(self, copies: OwnCopies, has_other_heads: Callable[[], bool]) -> None:
        self._copies = copies
        self._has_other_heads = has_other_heads

    async def check(self, schema: RecordSchema, before: Record | None, given: Body) -> list[str]:
        """Return the warnings about the files that a request names, before it is written.

        Raises InvalidValue, and Conflict (`damaged`).
        """
        warnings: list[str] = []
        for field in FILE_FIELDS:
            old, new = before.body.get(field) if before else None, given.get(field)
            if field not in schema.fields or not isinstance(new, dict) or not isinstance(new.get("filename"), str):
                continue
            filename, checksum = new["filename"], parse_checksum(new.get("chksum"))
            if old and (old["filename"], parse_checksum(old.get("chksum"))) == (filename, checksum):
                continue
            if is_upload_name(filename) and not await self._is_recorded_as_changed(filename, checksum):
                found, is_damaged = await self._examine(filename, checksum)
                if not is_damaged:
                    if checksum and (contradicts_name(filename, checksum) or _differ(checksum, found)):
                        problem = f"is not that of {filename}, whose name ends with the beginning of its SHA-256"
                        raise invalid_body(schema.noun, [FieldError(f"{field}.chksum", problem)])
                    continue
                is_intended = old and old["filename"] == filename and found and checksum == found
                if not is_intended:
                    warnings.append(self._judge_damage(filename, checksum))
                    continue
            with suppress(Unavailable):  # The platform may be away.
                warnings += await self._compare_with_others(filename, checksum, before, field)
        return warnings

    async def _is_recorded_as_changed(self, filename: str, given: Checksum | None) -> bool:
        """Return whether the records overrule the name of an upload, and agree with `given`."""
        recorded = await self._copies.recorded_checksums(filename)
        if any(is_uploaded(filename, str(one)) or _differ(given, one) for one in recorded):
            return False
        return given in recorded or any(contradicts_name(filename, one) for one in recorded)

    async def _examine(self, filename: str, given: Checksum | None) -> tuple[Checksum | None, bool]:
        """Return the SHA-256 of this head's copy if it is known, and whether the copy is damaged."""
        try:
            copy = (await self._copies.inspect([filename]))[filename]
        except Unavailable:  # A witness has no store.
            return None, False
        is_confirmed = is_uploaded(filename, str(given))
        if not (is_confirmed and (_read_sha256(copy) or self._has_other_heads())):
            copy = await self._copies.read(filename)
        found, failure = _read_sha256(copy), copy.reading and copy.reading.failure
        return found, contradicts_name(filename, found) if found else bool(failure and failure.is_damage)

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
        raise Conflict(Message("{}. {}: {}", problem, advice, sync), code="damaged")

    async def _compare_with_others(
        self, filename: str, given: Checksum | None, before: Record | None, field: str
    ) -> list[str]:
        file = (await self._copies.named_files()).get(filename)
        if file is None or not file.checksums:
            former = await self._copies.last_recorded(filename)
            if given in former or not (old := max((one for one in former if _differ(given, one)), default=None)):
                return []
            return [f"{filename} has a new checksum. It had {old}, and copies with that one now count as damaged."]
        if not any(_differ(given, one) for one in file.checksums):
            return []
        own = f"{before.kind}/{before.uid}/{field}." if before else None
        others = sorted({owner for use, owner in file.fields.items() if not (own and use.startswith(own))})
        text = f"{filename} had another checksum, and is also named by {join_some(others)}. Set it there too."
        return [text] if others else []


def _read_sha256(copy: Copy) -> Checksum | None:
    is_current = copy.reading is not None and copy.reading.stamp == copy.stamp
    return copy.reading.checksums.get(DEFAULT_ALGORITHM) if copy.reading and is_current else None


def _differ(one: Checksum | None, other: Checksum | None) -> bool:
    return one is not None and other is not None and one.algorithm == other.algorithm and one != other
