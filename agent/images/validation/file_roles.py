"""Finds files whose content plainly does not fit their field, such as an initramfs that was given as the kernel."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from agent.base.advice import Message, ctl
from agent.base.disks import Disks
from agent.base.errors import NotFound, Unavailable
from agent.base.formatting import join_some
from agent.doctor.doctor import DoctorCheckResult
from agent.doctor.finding import warning
from agent.files.disk.stored_file import open_stored_file
from agent.files.file_kinds import COMPRESSED_KINDS, DECLARED_SIZE_BYTES, OTHER_KIND, detect_kind
from agent.files.objects.links import NOUNS, label
from agent.files.references.roots import select_booted
from agent.files.references.service import References
from agent.images.validation.change_warnings import FILE_FIELDS
from agent.records.record import OBJECT_KINDS, Kind, Record
from agent.records.record_store import RecordStore

CHECK = "boot configurations"
_WEB_PAGE = "web page"
_WEB_PAGE_START = re.compile(
    rb"""(?:\xef\xbb\xbf)?\s*(?:
        <(?:!doctype\s|!--|\?xml\s|(?:html|head|body|title|meta|script|h1|error)[\s>])
        | \{[^\0]{0,200}?"(?:errors?|message|detail)"\s*:  # the JSON of an API or a registry
        | HTTP/[\d.]+\ \d{3}  # saved with its headers
        | (?:[45]\d\d:?\ )?(?:(?:page\ |file\ )?not\ found|forbidden|unauthorized|bad\ gateway|service\ unavailable)
    )""",
    re.IGNORECASE | re.VERBOSE,
)
"""What a download without `curl --fail` saves in place of the file."""
_FITS: dict[str, Callable[[str], bool]] = {
    "kernel": lambda kind: kind == "kernel",
    "initramfs": lambda kind: kind in ("cpio", *COMPRESSED_KINDS),
    "content": lambda kind: kind != "kernel",
    "iso": lambda kind: kind not in ("kernel", "cpio", "squashfs", "qcow2"),
}
"""For each field, whether a known kind of file fits it."""
_DESCRIPTIONS = {"kernel": "a kernel", _WEB_PAGE: "a web page, probably the error page of a failed download"}


class Role(NamedTuple):
    """A field of an object, and the file that it names."""

    record: Record
    field: str
    filename: str

    def describe_misfit(self, kind: str) -> str | None:
        """Return a sentence if a file of this kind does not fit. An unknown kind may be anything."""
        if kind == OTHER_KIND or (kind != _WEB_PAGE and _FITS[self.field](kind)):
            return None
        noun = "boot configuration" if self.record.kind is Kind.BOOTCONFIG else NOUNS[self.record.kind]
        content = _DESCRIPTIONS.get(kind, f"a file of the kind {kind}")
        return f"the {self.field} of {noun} {label(self.record)} is {content}: {self.filename}"


def iter_roles(records: Iterable[Record]) -> Iterator[Role]:
    """Yield the fields that have a file."""
    for record in records:
        for field in FILE_FIELDS:
            if isinstance(file := record.body.get(field), dict) and file.get("filename"):
                yield Role(record, field, file["filename"])


async def read_start(disks: Disks, root: Path, filename: str) -> tuple[bytes, int]:
    """Return enough of a file to know its kind, and its size. Raises NotFound and Unavailable."""
    async with open_stored_file(disks, root, filename) as file:
        return b"".join([block async for block in file.blocks(0, min(file.size, DECLARED_SIZE_BYTES))]), file.size


def detect_kind_of(start: bytes) -> str:
    """Return the kind of the file that begins so."""
    kind = detect_kind(lambda offset, length: start[offset : offset + length])
    if kind == OTHER_KIND and _WEB_PAGE_START.match(start):
        return _WEB_PAGE
    return kind


class RoleCheck:
    """The check of the boot configurations, and of the objects that they name."""

    def __init__(self, disks: Disks, store: RecordStore, references: References, root: Path) -> None:
        self._disks = disks
        self._store = store
        self._references = references
        self._root = root
        self._kinds: dict[tuple[int, int, int], str] = {}
        """By the inode, the size and the ctime of a file."""

    async def examine(self) -> DoctorCheckResult:
        """Return the finding. A file that is missing or cannot be read has its own."""
        try:
            objects = [record for kind in OBJECT_KINDS for record in await self._store.list_records(kind)]
            booted = await asyncio.to_thread(select_booted, objects)
            roles = list(iter_roles(one for one in booted if isinstance(one, Record)))
            files = await self._references.stat_targets({role.filename for role in roles}) if roles else {}
        except Unavailable:
            return DoctorCheckResult([], is_complete=False)
        stamps = {name: (file.inode, file.size, file.ctime) for name, file in files.items()}
        self._kinds = {stamp: self._kinds[stamp] for stamp in stamps.values() if stamp in self._kinds}
        for filename, stamp in stamps.items():
            if stamp not in self._kinds:
                await self._detect(filename, stamp)
        kinds = {name: self._kinds[stamp] for name, stamp in stamps.items() if stamp in self._kinds}
        misfits = {
            f"{role.record.uid}/{role.field}/{role.filename}": text
            for role in roles
            if (text := role.describe_misfit(kinds.get(role.filename, OTHER_KIND)))
        }
        is_complete = all(role.filename in kinds for role in roles)
        if not misfits:
            return DoctorCheckResult([], is_complete=is_complete)
        todo = Message(
            "set the right files, or undo the last change. See: {}", ctl("bootconfigs", "rollback", "--help")
        )
        detail = f"nodes may not boot: {join_some(sorted(misfits.values()))}"
        finding = warning(CHECK, "files", detail, todo, cause="file-of-wrong-kind", items=misfits)
        return DoctorCheckResult([finding], is_complete=is_complete)

    async def _detect(self, filename: str, stamp: tuple[int, int, int]) -> None:
        try:
            start, _ = await read_start(self._disks, self._root, filename)
        except (NotFound, Unavailable):
            return
        self._kinds[stamp] = detect_kind_of(start)
