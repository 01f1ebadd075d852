"""The files that objects name, with the sizes and checksums that the objects record. Pure."""

import hashlib
from collections.abc import Collection, Iterable, Mapping, Sequence, Set
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

import msgspec
from msgspec import Struct

from agent.base.checksums import Checksum, parse_checksum
from agent.base.text.advice import Command, ctl
from agent.base.text.formatting import rfc3339
from agent.files.objects.filename_fields import iter_filename_fields, parse_mtime
from agent.files.objects.links import StoredObject, Target, iter_links, label, targets_of
from agent.files.upload_names import is_uploaded
from agent.records.file_references import iter_texts
from agent.records.record import Kind, Record

# The lowest number is fetched and verified first.
_PRIORITY_BOOTCONFIG = 0  # A boot configuration names the file.
_PRIORITY_BOOTED = 1  # A boot configuration links to the image or repository that names it.
DEFAULT_PRIORITY = 2


class NamedFile(Struct, frozen=True, kw_only=True):
    """A file, and what the objects that name it record."""

    filename: str
    sizes: frozenset[int] = frozenset()
    checksums: frozenset[Checksum] = frozenset()
    checksum: Checksum | None = None
    """The checksum that a fetch must match. None if there is none, or if the objects contradict each other."""
    is_uploaded: bool = False
    """Its name confirms `checksum`. Then `checksum` holds even if another object records a different one."""
    fields: Mapping[str, str] = {}
    """The fields that name it, as `kind/uid/field`, each with the label of its object."""
    is_only_in_urls: bool = False
    """All of them are `file:` URLs, and none is a field `filename`."""
    priority: int = DEFAULT_PRIORITY
    mtimes: frozenset[str] = frozenset()
    """The recorded times, in the form of `rfc3339`."""

    @property
    def size(self) -> int | None:
        """The size, if the records have exactly one."""
        return min(self.sizes) if len(self.sizes) == 1 else None

    @property
    def algorithms(self) -> set[str]:
        """The algorithms of the recorded checksums."""
        return {checksum.algorithm for checksum in self.checksums}

    @property
    def is_disputed(self) -> bool:
        """Whether no content can agree with all records."""
        return len(self.sizes) > 1 or len(self.checksums) > len(self.algorithms)

    @property
    def expected(self) -> frozenset[Checksum]:
        """The checksums that an intact copy has."""
        if self.is_uploaded and self.checksum:
            return frozenset([self.checksum])
        return self.checksums

    def build_set_command(self, source: str | None = None) -> Command | None:
        """Return the command that gives an object the file `source` instead, or else registers this one again."""
        if source is None:  # With an absolute path, the whole advice would be hidden from other heads.
            source = f"./{self.filename}" if self.filename.startswith("-") else self.filename
        for path in sorted(self.fields):
            _kind, uid, name = path.split("/", 2)
            match name.removesuffix(".filename"):
                case "content":
                    return ctl("images", "set", uid, "--content", source)
                case "kernel":
                    return ctl("bootconfigs", "set", uid, "--kernel", source)
                case "initramfs":
                    return ctl("bootconfigs", "set", uid, "--initramfs", source)
                case "iso":
                    return ctl("repos", "set", uid, "--iso", source)
                case _:
                    continue
        return None


class _NamingField(NamedTuple):
    """A field of one object that names a file, and what the object records beside it."""

    filename: str
    path: str
    owner: str
    size: int | None
    checksum: Checksum | None
    mtime: datetime | None
    is_url: bool


class _ParsedObject(NamedTuple):
    """What a listing needs of one object."""

    kind: str
    fields: tuple[_NamingField, ...]
    links: tuple[Target, ...]
    """The objects that it boots."""
    targets: tuple[Target, ...]
    """What a link to it can have as its target."""


_Uses = list[tuple[_NamingField, int]]
"""The fields that name one file, each with the priority of its object."""


class Listing(NamedTuple):
    """The files that objects name, and the intermediate results that the next listing can reuse."""

    files: Mapping[str, NamedFile] = {}
    uses: Mapping[str, _Uses] = {}
    """By filename."""
    parsed: Mapping[bytes, _ParsedObject] = {}
    """By the digest of the record. A revision would not do: a restore can bring another body with the same one."""


def list_named_files(objects: Sequence[StoredObject], root: Path) -> dict[str, NamedFile]:
    """Return the files that the objects name, by filename."""
    uses = _group_by_filename([_parse(record, root) for record in objects])
    return {filename: _combine(filename, found) for filename, found in uses.items()}


def update_listing(last: Listing, records: Sequence[Record], root: Path) -> Listing:
    """Return what `list_named_files` does, but parse only the records that have changed since the last listing.

    `files` stays the same object if no file has changed.
    """
    parsed = {}
    for record in records:
        digest = hashlib.sha256(msgspec.json.encode(record)).digest()
        parsed[digest] = last.parsed.get(digest) or _parse(record, root)
    uses = _group_by_filename(parsed.values())
    if uses == last.uses:
        return Listing(last.files, uses, parsed)
    files = {
        filename: last.files[filename] if found == last.uses.get(filename) else _combine(filename, found)
        for filename, found in uses.items()
    }
    return Listing(files, uses, parsed)


def filenames_by_priority(files: Iterable[NamedFile]) -> list[str]:
    """Return the filenames: first those that nodes boot, and among equals the smallest file."""
    ordered = sorted(files, key=lambda file: (file.priority, file.size is None, file.size or 0, file.filename))
    return [file.filename for file in ordered]


def _parse(record: StoredObject, root: Path) -> _ParsedObject:
    fields = []
    filename_fields = {name for name, _, is_file in iter_texts(record.body) if is_file}
    for use in iter_filename_fields([record], root):
        reference = record.body.get(use.field.removesuffix(".filename"))
        checksum = None
        mtime = None
        if isinstance(reference, dict):
            checksum = parse_checksum(reference.get("chksum"))
            mtime = parse_mtime(reference.get("mtime"))
        field = _NamingField(
            filename=use.filename,
            path=f"{use.kind}/{use.uid}/{use.field}",
            owner=f"{use.kind} {label(record)}",
            size=use.size,
            checksum=checksum,
            mtime=mtime,
            is_url=use.field not in filename_fields,
        )
        fields.append(field)
    links = tuple(link.target for link in iter_links([record]))
    return _ParsedObject(record.kind, tuple(fields), links, tuple(targets_of(record)))


def _group_by_filename(objects: Collection[_ParsedObject]) -> dict[str, _Uses]:
    booted = {target for parsed in objects for target in parsed.links}
    uses: dict[str, _Uses] = {}
    for parsed in objects:
        priority = _priority_of(parsed, booted)
        for field in parsed.fields:
            uses.setdefault(field.filename, []).append((field, priority))
    return uses


def _priority_of(parsed: _ParsedObject, booted: Set[Target]) -> int:
    if parsed.kind == Kind.BOOTCONFIG:
        return _PRIORITY_BOOTCONFIG
    if booted.isdisjoint(parsed.targets):
        return DEFAULT_PRIORITY
    return _PRIORITY_BOOTED


def _combine(filename: str, uses: _Uses) -> NamedFile:
    """Merge what several objects record about one file."""
    fields = [field for field, _ in uses]
    checksums = frozenset(field.checksum for field in fields if field.checksum)
    # The name of an upload contains the start of its checksum, which settles a disagreement between objects.
    confirmed = {checksum for checksum in checksums if is_uploaded(filename, str(checksum))}
    candidates = confirmed or checksums
    algorithms = {checksum.algorithm for checksum in candidates}
    strongest = None
    if len(candidates) == len(algorithms):  # No two candidates contradict each other.
        strongest = max(candidates, default=None)  # sha256 sorts after sha1.
    return NamedFile(
        filename=filename,
        sizes=frozenset(field.size for field in fields if field.size is not None),
        checksums=checksums,
        checksum=strongest,
        is_uploaded=len(confirmed) == 1,
        fields={field.path: field.owner for field in fields},
        is_only_in_urls=all(field.is_url for field in fields),
        priority=min(priority for _, priority in uses),
        mtimes=frozenset(rfc3339(field.mtime) for field in fields if field.mtime),
    )
