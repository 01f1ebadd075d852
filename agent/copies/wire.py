"""The requests and answers of the routes about copies. cw-headctl imports this module."""

from collections.abc import Sequence
from typing import Annotated, Literal, NotRequired, TypedDict

from msgspec import UNSET, Meta, Struct, UnsetType
from msgspec.structs import replace

from agent.base.api import basic_endpoints
from agent.base.api.endpoint import Endpoint
from agent.base.api.wire import OpenEnum, steps_of
from agent.base.text.advice import AdviceStep, Message, Text
from agent.files.wire import MissingFile, MissingMeta


class HeadAnswer(Struct, frozen=True):
    """Whether a head has just told what it has, and if not, the `reason`. `as_of` is when it last did, or null."""

    name: str
    answered: bool
    reason: str | None = None
    as_of: str | None = None


class FileHolders(Struct, frozen=True):
    """The uids of the heads by the state of their copy.

    Of the heads in `unknown`, `last_had` had it when last asked, and `unread` have a copy that they have yet to read.
    """

    filename: str
    present: tuple[str, ...] = ()
    fetching: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    damaged: tuple[str, ...] = ()
    unknown: tuple[str, ...] = ()
    last_had: tuple[str, ...] = ()
    unread: tuple[str, ...] = ()

    @property
    def sources(self) -> tuple[str, ...]:
        """The heads from which it can be fetched. A fetch checks the checksum itself."""
        return (*self.present, *self.unread)


class HoldersMeta(TypedDict):
    """The heads that store files, by uid. `self` is the head that answers."""

    self: str
    heads: dict[str, HeadAnswer]


class CopyState(OpenEnum):
    """The state of a copy."""

    INTACT = "intact"
    """This version of it was read, and has the recorded checksum."""
    UNREAD = "unread"
    """It exists, and has a recorded checksum, but this version of it was not read."""
    UNCHECKED = "unchecked"
    """It exists, and no object records a checksum for it. Or, with a `reason`, it is outside the store."""
    MISSING = "missing"
    DAMAGED = "damaged"
    """It differs from the recorded checksum, is empty or too short, or the disk cannot deliver it."""
    UNKNOWN = "unknown"
    """It cannot be checked."""


class FailureCause(OpenEnum):
    """Why a copy cannot be checked, fetched or repaired."""

    NO_SOURCE = "no-source"
    NO_SPACE = "no-space"
    NO_CHECKSUM = "no-checksum"
    AMBIGUOUS = "ambiguous"
    """Objects record different checksums for the file."""
    CHANGED = "changed"
    """The file or its record changed during the work."""
    STORE = "store"
    REBUILT = "rebuilt"
    """A registered file differs and has a new mtime. Only a sync that names it replaces it."""


class CopyAction(OpenEnum):
    """How a copy came into the store."""

    FETCHED = "fetched"
    RESTORED = "restored"
    REPAIRED = "repaired"


class CopyStep(OpenEnum):
    """The kind of work on a file."""

    CHECK = "check"
    FETCH = "fetch"


class Outcome(Struct, frozen=True):
    """A copy after the work on it. `size` and `chksum` are those of the copy. A missing one has the recorded size."""

    filename: str
    state: CopyState
    size: int | None = None
    chksum: str | None = None
    action: CopyAction | None = None
    """What was changed. `restored`: the file came from this head's trash."""
    source: str | None = None
    """The uid of the head that sent the file, or its last part."""
    cause: FailureCause | None = None
    reason: str | None = None
    reason_steps: tuple[AdviceStep, ...] = ()

    @property
    def explanation(self) -> Message:
        """`reason` with its values."""
        return Message.from_steps(self.reason_steps, self.reason or "")

    def blocked_by(self, cause: FailureCause | None, reason: Text) -> Outcome:
        """Return the outcome with what keeps the copy from being checked, fetched or repaired."""
        return replace(self, cause=cause, reason=str(reason), reason_steps=steps_of(reason))


class SpareCopy(Struct, frozen=True):
    """A file that may have the bytes of another. `id` changes with its content."""

    id: str
    size: Annotated[int, Meta(ge=0, le=2**60)]


class FileProgress(Struct):
    """The work on one file: `done` of `total` bytes. `source` is the uid of the head that sends it."""

    filename: str
    step: CopyStep
    done: int = 0
    total: int | None = None
    source: str | None = None


class JobStatus(Struct, frozen=True):
    """A job that has handled `done` of `total` files. `files` is empty until its end. `reason`: why it ended early."""

    id: str
    running: bool
    done: int
    total: int
    progress: FileProgress | None
    files: Sequence[Outcome]
    changed: bool
    reason: str | None
    reason_steps: tuple[AdviceStep, ...] = ()


Filenames = Annotated[tuple[str, ...], Meta(description="Only these files. Empty: all that objects name")]


class VerifyRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """`read`: the files with a `recorded` checksum; those of them that have `changed` since they were read; `all`."""

    filenames: Filenames = ()
    read: Literal["recorded", "changed", "all"] = "recorded"


class SyncRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """`repair` names the damaged files that may be replaced. `rate` replaces `files.fetch_rate`: bytes a second."""

    filenames: Filenames = ()
    repair: tuple[str, ...] = ()
    rate: Annotated[int, Meta(ge=0, le=2**60)] | None = None
    keep_rebuilt: Annotated[bool | UnsetType, Meta(description="The names come from a plan, not from a person")] = UNSET


class SyncMeta(TypedDict):
    """`keep_rebuilt` is what a request needs that sends the files of this job back by name."""

    keep_rebuilt: NotRequired[bool]


LIST_HOLDERS = Endpoint("GET", "/images/holders", list[FileHolders], meta=HoldersMeta)
LIST_MISSING = basic_endpoints.LIST_MISSING.typed(list[MissingFile], meta=MissingMeta)
READ_CONTENT = Endpoint("GET", "/head/files/content", bytes)
LIST_SPARES = Endpoint("GET", "/head/files/spares", list[SpareCopy])
VERIFY = Endpoint("POST", "/head/files/verify", JobStatus, body=VerifyRequest)
SYNC = Endpoint("POST", "/head/files/sync", JobStatus, body=SyncRequest, meta=SyncMeta)
SHOW_JOB = Endpoint("GET", "/head/files/jobs/{job}", JobStatus)
CANCEL_JOB = Endpoint("DELETE", "/head/files/jobs/{job}", JobStatus)
