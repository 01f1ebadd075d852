"""What is known about one file of the store. Some of these types are also types of the API."""

from __future__ import annotations

from msgspec import UNSET, Struct, UnsetType


class Obstacle(Struct, frozen=True):
    """Why the agent cannot read or move a file. `reason` continues a sentence that begins with the filename."""

    reason: str
    command: str | None = None
    """The shell command that removes the obstacle, or shows its cause."""

    @classmethod
    def with_command(cls, problem: str, command: str) -> Obstacle:
        """Return an obstacle whose reason ends with its command."""
        return cls(f"{problem}. Run: {command}", command)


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
    obstacle: Obstacle | None = None
    """Why the agent cannot move the file out of its directory."""


class FileInspection(Struct, frozen=True):
    """The result of opening a file. `obstacle` is why it counts as in use, or None."""

    obstacle: Obstacle | None
    kind: str
    shared_bytes: int = 0
    """Bytes of the file that other files share (reflinks). They stay on the disk when the file is removed."""


Extent = tuple[int, int]
"""A part of the disk: its start and its length in bytes."""


class FileContent(Struct, frozen=True):
    """The kind of a file, and its extents that other files share (reflinks)."""

    kind: str
    shared_extents: tuple[Extent, ...] = ()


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
    command: str | None = None
    """The shell command that the reason names, or null if it names none."""
    kind: str | UnsetType = UNSET
    """Only if free text keeps the file: with `uid`, `name` and `field`, the object and its field that has the text."""
    uid: str | UnsetType = UNSET
    name: str | UnsetType | None = UNSET
    field: str | UnsetType = UNSET
