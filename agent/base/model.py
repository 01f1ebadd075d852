"""Types that several packages use. Most of them are also types of the API."""

from __future__ import annotations

from datetime import UTC, datetime
from enum import StrEnum
from typing import Any

from msgspec import Struct

UID_PATTERN = "^[a-z0-9]{32}$"
"""A uid has 32 lower-case letters and digits (the platform's API reference)."""


class Kind(StrEnum):
    """The kinds of records in the database."""

    HEAD = "head"
    IMAGE = "image"
    BOOTCONFIG = "bootconfig"
    REPO = "repo"
    CLUSTER = "cluster"
    VERDICT = "verdict"
    LOCK = "lock"
    TOKEN = "token"
    RELEASE = "release"
    """Names of files that an object had until a short time ago (`agent.records.released_names`)."""


OBJECT_KINDS = (Kind.IMAGE, Kind.BOOTCONFIG, Kind.REPO)
"""The kinds whose records can refer to files."""


class Record(Struct, frozen=True):
    """One record of the database. `body` is a JSON object. Each commit gives its records a higher `revision`.

    `name` is unique within the kind. It is None if the kind has no names.
    """

    kind: Kind
    uid: str
    revision: int
    body: dict[str, Any]
    name: str | None = None


class FileReference(Struct, frozen=True, forbid_unknown_fields=True):
    """An object's reference to a file. `filename` is relative to the store's root, `size` is in bytes."""

    filename: str
    chksum: str | None = None
    size: int | None = None
    mtime: str | None = None


class Head(Struct, frozen=True, omit_defaults=True):
    """The body of a head's record."""

    ssh_public: str
    description: str = ""
    ca_pem: str | None = None
    addresses: tuple[str, ...] = ()
    """Its IP addresses. Other heads use the first one."""
    key_sha256: str | None = None
    """SHA-256 (hex) of the public key that the head's certificate must have, as DER SubjectPublicKeyInfo."""
    url: str | None = None
    peer_url: str | None = None
    """The URL of its etcd member for other members. None if the head cannot run a member."""
    joined: str | None = None
    version: str | None = None
    evicted: bool = False
    """Every head refuses it. Its record is deleted as soon as its etcd member is removed."""
    witness: bool = False
    """It only adds a vote: it runs no services, stores no files, and is not in the lists of heads."""
    maintenance: str | None = None
    """The end of its maintenance, RFC 3339 UTC."""


def wanted_voters(heads: int) -> int:
    """Return how many of this number of heads vote in etcd.

    Two heads have two votes, so that after a cut at most one side can write. Otherwise the number is odd: one vote more
    tolerates no more failures. More than five votes would slow down every write.
    """
    return 3 if heads == 4 else min(heads, 5)


class Service(Struct, frozen=True):
    """One row of GET /head/services. `since` is RFC 3339 UTC, `pid` is null if no process runs."""

    name: str
    status: str
    unit: str
    description: str
    load_state: str
    active_state: str
    sub_state: str
    enabled: str
    since: str | None
    pid: int | None
    restarts: int
    result: str
    type: str = ""
    """The unit's Type= (simple, notify, oneshot, ...), empty if the unit is not loaded."""
    starting: bool = False
    """systemd has a queued start job."""
    should_run: bool = False
    """It is a fault if the service does not run: it is enabled, and is neither a finished one-shot nor waiting."""


class FileStat(Struct, frozen=True):
    """The status of one file of the store. Times are nanoseconds by the file system's clock."""

    filename: str
    device: int
    inode: int
    size: int
    mtime: int
    ctime: int
    link_count: int
    is_regular: bool
    on_other_filesystem: bool = False
    """True if something is mounted over the file, or it is on another device than the store's directory."""
    allocated: int = 0
    """Bytes that the file occupies on the disk. For a sparse file these are fewer than `size`."""
    blocked_reason: str | None = None
    """Why the agent cannot move the file out of its directory, and the command that changes this."""


class FileInspection(Struct, frozen=True):
    """The result of opening a file. `busy_reason` is why it counts as in use, or None."""

    busy_reason: str | None
    kind: str
    shared_bytes: int = 0
    """Bytes of the file that other files share (reflinks). They stay on the disk when the file is removed."""


class TrashedFile(Struct, frozen=True):
    """A file in the trash. `deleted_at` is nanoseconds by the file system's clock."""

    filename: str
    slot: str
    size: int
    """Bytes that the disk gets back when the file is deleted. 0 for further names of the same file."""
    deleted_at: int
    inode: int


class StoredFile(Struct, frozen=True):
    """An unused file. `size` is the bytes that the disk gets back, `modified` is RFC 3339 UTC."""

    filename: str
    kind: str
    size: int
    modified: str
    reason: str


class KeptFile(Struct, frozen=True):
    """A file or directory that was kept, and the reason."""

    filename: str
    reason: str
    size: int | None = None
    """Bytes that it occupies on the disk, or null if unknown."""


class Progress(Struct, frozen=True):
    """The progress of long work: `done` of `total` items in this `step`. `total` is 0 if unknown."""

    done: int
    total: int
    step: str = ""


class CleanAction(Struct, frozen=True):
    """One action of a database clean. `bytes` is the space that it probably frees, None if unknown."""

    action: str
    kind: str
    target: str
    reason: str
    bytes: int | None = None


class RecordFinding(Struct, frozen=True):
    """A fault in a record that a clean reports and does not change, such as a reference to a missing file."""

    kind: str
    uid: str
    field: str
    target: str
    reason: str


def rfc3339(moment: datetime) -> str:
    """Return a timezone-aware time as the API shows it: RFC 3339, UTC, milliseconds."""
    return moment.astimezone(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def format_bytes(size: float) -> str:
    """Return a number of bytes for people, such as `1.5 MiB`."""
    for unit in ("B", "KiB", "MiB", "GiB"):
        if size < 1024:
            return f"{size:.0f} {unit}" if unit == "B" else f"{size:.1f} {unit}"
        size /= 1024
    return f"{size:.1f} TiB"
