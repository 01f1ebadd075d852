"""The values that `show`, `add`, `set` and `rm` return, and that their views render."""

from collections.abc import Mapping, Sequence
from enum import Enum, auto

from msgspec import Struct

from agent.base.text.advice import Message
from agent.boot.wire import SetHeads
from agent.copies.wire import FileHolders
from agent.ctl.commands.objects.records import ReceivedObject, RecordedFile


class ObjectDetails(Struct, frozen=True, kw_only=True):
    """An object, and what `show` has looked up about it."""

    stored: ReceivedObject
    files: Mapping[str, RecordedFile]
    """By field, with the sizes that the record lacks."""
    kernel_release: str | None
    booted_by: list[str] | None
    """None for a boot configuration."""
    boot_set: SetHeads | None
    image_names: Mapping[str, str]
    """By uid."""


class WrittenFile(Struct, frozen=True):
    """A file that an object has received. `path` is its source, and `filename` its name in the store."""

    field: str
    path: str
    filename: str
    size: int
    was_uploaded: bool
    """Otherwise it was in the store already."""


class CopyCount(Struct, frozen=True):
    """The heads that have the files of an object now."""

    holders: Mapping[str, FileHolders] = {}
    """By field."""
    head_count: int = 0
    failure: Message | None = None
    """Why the holders are not known."""


class Rollout(Struct, frozen=True):
    """What --wait has waited for."""

    head_count: int | None
    """The number of heads, all of which have the files, but for the `skipped`. None if there is no file."""
    boot_sets: Sequence[SetHeads] = ()
    lacks_kernel: bool = False
    skipped: Sequence[str] = ()


class ChangeOutcome(Enum):
    """What `add` or `set` has done."""

    ADDED = auto()
    COMPLETED = auto()
    """`add` gave an existing object the files that it lacked."""
    REPAIRED = auto()
    """`add` uploaded a file again, because no running head had an intact copy."""
    EXISTS = auto()
    EXISTS_DAMAGED = auto()
    """`add` found the same record, but this head has no intact copy of a file."""
    CHANGED = auto()
    ALREADY_SET = auto()


class ObjectChange(Struct, frozen=True):
    """The result of `add` or `set`."""

    outcome: ChangeOutcome
    label: str
    """The object in a sentence. After a rename, it has the former name."""
    after: ReceivedObject
    changed: bool = False
    changed_fields: Sequence[str] = ()
    files: Sequence[WrittenFile] = ()
    warnings: Sequence[Message] = ()
    can_roll_back: bool = False
    copies: CopyCount | None = None
    """Set without --wait."""
    rollout: Rollout | None = None
    """Set with --wait."""


class PlannedRemoval(Struct, frozen=True):
    """An object that `rm` would remove, and what that affects."""

    stored: ReceivedObject
    files: Sequence[RecordedFile]
    boot_set: SetHeads | None
    booted_by: Sequence[str]


class RemovedObject(Struct, frozen=True):
    """An object that `rm` has removed, and the agent's warnings."""

    stored: ReceivedObject
    warnings: Sequence[Message]


class Removal(Struct, frozen=True):
    """What `rm` has done."""

    objects: Sequence[RemovedObject]
    image_names: Mapping[str, str]
    """By uid."""
    may_free_space: bool = False
