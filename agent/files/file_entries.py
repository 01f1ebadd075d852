"""What is known about one file of the store.

The structs that exist for each of very many files have `gc=False`, because a garbage collection stalls all threads.
"""

from datetime import UTC, datetime
from enum import Enum, auto

from msgspec import Struct

from agent.base.text.advice import Command, Message, Text
from agent.base.text.formatting import rfc3339

_MIN_TIMESTAMP = datetime(1, 1, 1, tzinfo=UTC).timestamp()
_MAX_TIMESTAMP = datetime(9999, 12, 31, tzinfo=UTC).timestamp()


class DenialKind(Enum):
    """What the site has closed to the agent."""

    DIRECTORY = auto()
    """The mode of the file's directory forbids the move."""
    ATTRIBUTE = auto()
    """Its directory is immutable or append-only."""
    FILE = auto()
    """The agent may not read the file, so it cannot tell whether a process uses it."""


class Denial(Struct, frozen=True):
    """A permission that protects a file below the top of the store. `text` opens no directory."""

    kind: DenialKind
    text: Text
    undo: Command | None = None
    """Closes the directory again, if the obstacle has a command that opens it."""


PRIVATE_FILE = Denial(DenialKind.FILE, "is not readable for the agent, so only root can remove it")
"""Of a file that may have a secret, and so gets no `chmod`."""


class Obstacle(Struct, frozen=True):
    """Why the agent cannot read or move a file. `text` continues a sentence that begins with the filename."""

    text: Text
    is_error: bool = False
    """An error or a missing right is in the way. False if the file is needed, protected, changed or gone."""
    denial: Denial | None = None
    """If set, this is an error only for a removal that names the file, or a directory above it."""
    is_io_error: bool = False

    @classmethod
    def error(cls, text: Text) -> Obstacle:
        """Return an obstacle that makes an operation fail."""
        return cls(text, is_error=True)

    @classmethod
    def with_command(cls, problem: Text, remedy: Command, *, is_error: bool = True) -> Obstacle:
        """Return an obstacle that ends with the command which removes it, or shows its cause."""
        return cls(Message(t"{problem}. Run: {remedy}"), is_error)

    @property
    def message(self) -> Message:
        """The text with its values."""
        return Message.of(self.text)

    @property
    def reason(self) -> str:
        """The plain text."""
        return str(self.text)


class FileStat(Struct, frozen=True, gc=False):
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
    is_directory: bool = False


class FileInspection(Struct, frozen=True, gc=False):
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


class SlotAccess(Enum):
    """Whether the agent may take files out of a directory of the trash."""

    WRITABLE = auto()
    READ_ONLY = auto()
    FOREIGN = auto()
    """It may not, and another user owns the directory."""


class RemovalSlot(Struct):
    """The slot of the trash that one removal fills. The store sets `name` when it moves the first file."""

    name: str | None = None
    is_time_doubtful: bool = False
    """See `TrashedFile`."""


class TrashedFile(Struct, frozen=True, gc=False):
    """A file in the trash. `deleted_at` is nanoseconds by the file system's clock."""

    filename: str
    slot: str
    size: int
    """Bytes that the disk gets back when the file is deleted. 0 for further names of the same file."""
    deleted_at: int
    inode: int
    access: SlotAccess = SlotAccess.WRITABLE
    is_time_doubtful: bool = False
    """`deleted_at` may be far too early: the clock was not synchronized then, or has jumped ahead since."""


def format_timestamp(nanoseconds: int) -> str:
    """Return a file's time in RFC 3339. A time outside the years 1 to 9999 becomes the nearest one inside."""
    seconds = min(max(nanoseconds / 10**9, _MIN_TIMESTAMP), _MAX_TIMESTAMP)
    return rfc3339(datetime.fromtimestamp(seconds, UTC))
