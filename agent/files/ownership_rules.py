"""Decides whose file it is. A cleanup takes only the agent's files, and the site's go only if a person names them.

No search can prove that a file of the site is unused: DHCP, firmware or any script may name it. So a head notes what
happens to its files. `advance` makes every change of such a note, and `may_cleanup_take` reads the notes.

A cleanup never takes a file whose object went with the records. Otherwise one of these must hold.
docs/reference/files.md lists them in the same order.

1. It has the name of an upload, and this head has a note of it. Or it is an agent's unfinished transfer.
2. A field `filename` had it, and its inode, size and mtime are still the same. A `file:` URL registers nothing.
3. The store is the agent's, and the file is no upload.
"""

import re
from collections.abc import Collection, Sequence
from typing import Literal, NamedTuple, assert_never

from msgspec import Struct
from msgspec.structs import replace

from agent.base.checksums import Checksum
from agent.files.upload_names import is_upload_name

UNFINISHED_TRANSFER = re.compile(r"\.(?:upload|fetch)(?:-[0-9a-f]{16,32})+\.part")
"""The names of `upload_traces.py` and `partial_files.py`, also those of other heads."""

Loss = Literal["change", "records"]
"""A file loses its object by a `change` of that object, or with the `records`: by a restore, or by a forced join."""
Version = tuple[int, int, int]
"""The inode, the size and the mtime of a file."""


class Ownership(Struct, frozen=True):
    """This head's note about one file. It is stored, so its fields keep their names."""

    # These belong to the file's name.
    recorded: frozenset[Checksum] = frozenset()
    """The last checksums that objects had for it. They outlast the objects."""
    lost_by: Loss | None = None
    """How it has lost its last object."""

    # These belong to its content, and `Replaced` ends them.
    named_in: str | None = None
    """The id of the cluster in whose records this head has last seen it."""
    is_only_in_urls: bool = False
    """Objects have named it only by `file:` URLs."""
    is_written: bool = False
    """This head has written it, as an upload or a copy."""

    def was_named(self, checksums: Collection[Checksum]) -> bool:
        """Return whether an object had the content. `checksums` are those that this head has read from it."""
        return not self.recorded.isdisjoint(checksums) if self.recorded else self.named_in is not None

    def was_registered(self, checksums: Collection[Checksum]) -> bool:
        """Return whether that was in a field `filename`."""
        return self.was_named(checksums) and not self.is_only_in_urls


class Written(Struct, frozen=True):
    """This head has written the file. In each event, `recorded` are the checksums that objects have for it now."""

    recorded: frozenset[Checksum]


class Read(Struct, frozen=True):
    """This head has read the file, or tried to."""

    recorded: frozenset[Checksum]


class StrayUploadRead(Struct, frozen=True):
    """This head has read an upload that no object names, and of which it had no note."""

    recorded: frozenset[Checksum]


class Replaced(Struct, frozen=True):
    """The file has other content than at the last event."""


class NamedByObject(Struct, frozen=True):
    """A field `filename` has the file, in the records of this cluster."""

    cluster: str
    recorded: frozenset[Checksum]


class NamedByUrl(Struct, frozen=True):
    """Only `file:` URLs have the file. `checksums` are those that this head has read from it."""

    cluster: str
    recorded: frozenset[Checksum]
    checksums: Collection[Checksum]


class Lost(Struct, frozen=True):
    """No object names the file. `by` is None if it may have had none yet."""

    by: Loss | None


class Merged(Struct, frozen=True):
    """While this note could not be read from the disk, the head has begun a `later` one."""

    later: Ownership


Event = Written | Read | StrayUploadRead | Replaced | NamedByObject | NamedByUrl | Lost | Merged


def advance(note: Ownership, event: Event) -> Ownership:
    """Return the note after an event. A field that a case does not mention stays as it is."""
    match event:
        case NamedByObject():
            return _name(note, event, is_only_in_urls=False)
        case NamedByUrl():
            note = _record(note, event.recorded)
            # Without a checksum, the note may itself come from a URL: older releases noted that like a registration.
            is_registered = bool(note.recorded) and note.was_registered(event.checksums)
            return _name(note, event, is_only_in_urls=not is_registered)
        case Lost():  # The records forget how it happened, so the first answer stays.
            return replace(note, lost_by=note.lost_by or event.by)
        case Read():
            return _record(note, event.recorded)
        case Written():
            return replace(_record(note, event.recorded), is_written=True)
        case StrayUploadRead():  # A look at a file must not hand it to the next cleanup.
            return replace(_record(note, event.recorded), lost_by="records")
        case Replaced():
            return replace(note, named_in=None, is_only_in_urls=False, is_written=False)
        case Merged(later):
            note = replace(_record(note, later.recorded), is_written=note.is_written or later.is_written)
            if not later.named_in:  # Unless an object has had the file meanwhile, the later loss is a guess.
                return note
            return replace(note, named_in=later.named_in, is_only_in_urls=later.is_only_in_urls, lost_by=later.lost_by)
        case _:
            assert_never(event)


def _record(note: Ownership, recorded: frozenset[Checksum]) -> Ownership:
    return replace(note, recorded=recorded) if recorded and recorded != note.recorded else note


def _name(note: Ownership, event: NamedByObject | NamedByUrl, *, is_only_in_urls: bool) -> Ownership:
    return replace(_record(note, event.recorded), named_in=event.cluster, is_only_in_urls=is_only_in_urls, lost_by=None)


class KnownFile(NamedTuple):
    """The note about a file that no object names, and the content that it is about."""

    note: Ownership
    version: Version
    checksums: Collection[Checksum] = ()


def may_cleanup_take(
    filename: str, version: Version | None, known: Sequence[KnownFile], *, is_agents_store: bool
) -> bool:
    """Return whether an unused file is the agent's. Without its present `version`, condition 2 does not hold.

    `known` has an entry for each name by which objects had it, such as that of a link.
    """
    if known and any(one.note.lost_by == "records" for one in known):  # Nobody has let it go.
        return False
    if is_upload_name(filename):  # Only an agent makes such a name, so the content may have changed.
        return bool(known)
    if is_agents_store or UNFINISHED_TRANSFER.fullmatch(filename):
        return True
    return bool(known) and any(one.version == version and one.note.was_registered(one.checksums) for one in known)
