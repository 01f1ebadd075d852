"""Finds files whose content plainly does not fit their field, such as an initramfs that was given as the kernel."""

import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from agent.base.disks.disks import Disks
from agent.base.errors import NotFound, Unavailable
from agent.files.disk.store_root import StoreRoot
from agent.files.disk.stored_file import open_stored_file, read_file_start
from agent.files.file_kinds import COMPRESSED_KINDS, DECLARED_SIZE_BYTES, OTHER_KIND, declared_size, detect_kind
from agent.files.objects.links import NOUNS, label
from agent.images.validation.file_fields import FILE_FIELDS
from agent.images.validation.html_pages import is_html_page
from agent.records.record import Kind, Record

HTML_KIND = "HTML page"
_WEB_PAGE = "web page"
_WEB_PAGE_START = re.compile(
    rb"""(?:\xef\xbb\xbf)?\s*(?:
        <(?:!doctype\s|!--|\?xml\s|(?:meta|script|error)[\s>])
        | \{[^\0]{0,200}?"(?:errors?|message|detail)"\s*:  # the JSON of an API or a registry
        | HTTP/[\d.]+\ \d{3}  # saved with its headers
        | (?:[45]\d\d:?\ )?(?:(?:page\ |file\ )?not\ found|forbidden|unauthorized|bad\ gateway|service\ unavailable)
    )""",
    re.IGNORECASE | re.VERBOSE,
)
"""What else a download without `curl --fail` may save in place of the file. A descriptor can look the same."""
_FITS: dict[str, Callable[[str], bool]] = {
    "kernel": lambda kind: kind == "kernel",
    "initramfs": lambda kind: kind in ("cpio", *COMPRESSED_KINDS),
    "content": lambda kind: kind != "kernel",
    "iso": lambda kind: kind not in ("kernel", "cpio", "squashfs", "qcow2"),
}
"""For each field, whether a known kind of file fits it."""
_NOUNS = {**NOUNS, Kind.BOOTCONFIG: "boot configuration"}
_PAGE_KINDS = (HTML_KIND, _WEB_PAGE)
_DESCRIPTIONS = {
    "kernel": "a kernel",
    **dict.fromkeys(_PAGE_KINDS, "a web page, probably the error page of a failed download"),
}


class FileRole(NamedTuple):
    """A field of an object, and the file that it names."""

    record: Record
    field: str
    filename: str

    def describe_misfit(self, kind: str) -> str | None:
        """Return a sentence if a file of this kind does not fit. An unknown kind may be anything."""
        if kind == OTHER_KIND:
            return None
        if kind not in _PAGE_KINDS and _FITS[self.field](kind):
            return None
        noun = _NOUNS[self.record.kind]
        content = _DESCRIPTIONS.get(kind, f"a file of the kind {kind}")
        return f"the {self.field} of {noun} {label(self.record)} is {content}: {self.filename}"


class FileHeader(NamedTuple):
    """What the beginning of a file says about it. `size` is in bytes, and 0 if the format does not have it."""

    kind: str
    size: int

    @classmethod
    def parse(cls, start: bytes) -> FileHeader:
        """Return the header of a file that begins with these bytes."""
        return cls(detect_kind_of(start), declared_size(lambda offset, length: start[offset : offset + length]) or 0)

    @property
    def min_size(self) -> int:
        """The bytes of a whole file. A kernel's size is rounded up to 16, which memtest86+ and iPXE do not fill."""
        return self.size - 15 if self.kind == "kernel" else self.size

    def describe_truncation(self, filename: str, size: int) -> str | None:
        """Return a sentence if a file with this header and so many bytes is truncated."""
        if size >= self.min_size:
            return None
        return f"{filename} is truncated: it has {size} bytes, and its header says {self.size}"


def iter_roles(records: Iterable[Record]) -> Iterator[FileRole]:
    """Yield the fields that have a file."""
    for record in records:
        for field in FILE_FIELDS:
            file = record.body.get(field)
            if isinstance(file, dict) and file.get("filename"):
                yield FileRole(record, field, file["filename"])


async def read_start(disks: Disks, root: Path, filename: str) -> tuple[bytes, int]:
    """Return enough of a file to know its kind, and its size. Raises NotFound and Unavailable."""
    async with open_stored_file(disks, root, filename) as file:
        length = min(file.size, DECLARED_SIZE_BYTES)
        blocks = [block async for block in file.blocks(0, length)]
        return b"".join(blocks), file.size


def read_headers(root: Path, filenames: Iterable[str]) -> dict[str, FileHeader]:
    """Return the header of each file that can be read. Blocks. Raises OSError if the store cannot be opened."""
    headers = {}
    with StoreRoot(root) as store:
        for filename in filenames:
            with suppress(NotFound, Unavailable):
                headers[filename] = FileHeader.parse(read_file_start(store, filename, DECLARED_SIZE_BYTES))
    return headers


def detect_kind_of(start: bytes) -> str:
    """Return the kind of a file from its first bytes."""
    kind = detect_kind(lambda offset, length: start[offset : offset + length])
    if kind != OTHER_KIND:
        return kind
    if is_html_page(start):
        return HTML_KIND
    return _WEB_PAGE if _WEB_PAGE_START.match(start) else OTHER_KIND
