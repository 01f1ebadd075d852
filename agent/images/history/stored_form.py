"""The record with the last versions of a boot configuration. Pure.

It is a record of `Kind.RELEASE` in the form of a mark without a name, so it does not expire, and keeps no file. A head
of 0.17.0 ignores it. It cannot be a part of the rollback point, which such a head overwrites. Nor can it have the
`kind` of a point: that head would put two deletions of the point into one commit.
"""

import base64
import hashlib
import zlib
from collections.abc import Sequence
from datetime import datetime

import msgspec
from msgspec import Struct

from agent.files.references.roots.released_names import USE, ReleasedNames
from agent.images.history.values import BOOT_FILE_FIELDS, compute_set_digest, list_changed
from agent.records.record import Kind, Record
from agent.records.record_schema import Body
from agent.records.record_store import Put

HISTORY = "history"
"""`kind` in the record."""
MAX_VERSIONS = 10
MAX_OLDER_BYTES = 2**15
"""Of the versions before the last two, as JSON. One cmdline can have 384 KiB, and no other limit covers a history."""
_MAX_UNPACKED_BYTES = 2**21
"""More than any history has. The record may come from an uploaded backup."""


class Version(Struct, frozen=True, omit_defaults=True):
    """What a boot configuration asked for. `at` and `by` are unknown unless the change itself has recorded it."""

    number: int
    fields: Body
    """The value of each of the `BOOT_FIELDS`."""
    content: Body | None = None
    """The last file that its image had while it was the current version."""
    image_name: str | None = None
    at: str | None = None
    by: str | None = None
    first_filename: str | None = None
    """The file that its image had at first, if that was replaced while it was the current version."""

    @property
    def set_digest(self) -> str:
        """What a refusal of it names."""
        return compute_set_digest(self.fields, self.content)


class Refusal(Struct, frozen=True):
    """A head has refused a boot set. That holds for each version with this `set_digest`, and for no other content."""

    set_digest: str
    head: str
    reason: str


class History(Struct, frozen=True, omit_defaults=True):
    """The versions of a boot configuration, the oldest first. Their numbers may have gaps."""

    versions: Sequence[Version] = ()
    refusals: Sequence[Refusal] = ()
    point_time: str | None = None
    """`at` of the rollback point that the versions account for. A point with another time is from a head of 0.17.0."""


def history_uid(bootconfig: str) -> str:
    """Return the uid of the history of a boot configuration."""
    return hashlib.sha256(f"history/{bootconfig}".encode()).hexdigest()[:32]


def list_ways_back(present: Body, versions: Sequence[Version], refusals: Sequence[Refusal]) -> list[Version]:
    """Return the newest unrefused version with another kernel than `present`, and likewise initramfs and image."""
    refused = {refusal.set_digest for refusal in refusals}
    wanted = {*BOOT_FILE_FIELDS, "image"}
    found = []
    for version in reversed(versions):
        others = {field for field in list_changed(present, version.fields) if field in wanted and version.fields[field]}
        if others and not (refused and version.set_digest in refused):
            wanted -= others
            found.append(version)
    return found


def build_history(versions: Sequence[Version], refusals: Sequence[Refusal], point_time: str | None) -> History:
    """Return a history with the versions that fit its limits, and with their refusals."""
    kept = [*_select_older(versions, refusals), *versions[-2:]]
    digests = {version.set_digest for version in kept} if refusals else set()
    return History(kept, [refusal for refusal in refusals if refusal.set_digest in digests], point_time)


def _select_older(versions: Sequence[Version], refusals: Sequence[Refusal]) -> Sequence[Version]:
    """Return those before the last two that stay: the ways back, and then the newest of the others."""

    def fits(older: Sequence[Version]) -> bool:
        return len(older) <= MAX_VERSIONS - 2 and len(msgspec.json.encode(older)) <= MAX_OLDER_BYTES

    older = versions[:-2]
    if fits(older):
        return older
    ways_back = list_ways_back(versions[-1].fields, versions, refusals)
    kept: list[Version] = []
    for version in sorted(older, key=lambda version: (version not in ways_back, -version.number)):
        if fits([*kept, version]):
            kept.append(version)
        elif version not in ways_back:
            break
    return [version for version in older if version in kept]


def build_history_put(bootconfig: str, history: History, now: datetime, expect: int | None = None) -> Put:
    """Return the write of a history. It is packed into one string, because each search for unused files reads it."""
    body = msgspec.to_builtins(ReleasedNames(now, USE, HISTORY, bootconfig))
    body["packed"] = base64.b64encode(zlib.compress(msgspec.json.encode(history))).decode()
    if history.refusals:
        body["refused_by"] = sorted({refusal.head for refusal in history.refusals})
    return Put(Kind.RELEASE, history_uid(bootconfig), body, expect=expect)


def parse_history(record: Record | None) -> History:
    """Unpack a history. One that is missing or cannot be read is empty, so that it stops no change."""
    if record is None:
        return History()
    try:
        unpacked = zlib.decompressobj().decompress(base64.b64decode(record.body["packed"]), _MAX_UNPACKED_BYTES)
        return msgspec.json.decode(unpacked, type=History)
    except KeyError, TypeError, ValueError, zlib.error, msgspec.DecodeError:
        return History()


def list_refused_by(head: str, releases: Sequence[Record]) -> dict[str, set[str]]:
    """Return the digests of the sets that a head has refused, by the uid of the boot configuration."""
    histories = {one.body["uid"]: parse_history(one) for one in releases if head in one.body.get("refused_by", ())}
    return {uid: select_refused_by(head, history) for uid, history in histories.items()}


def select_refused_by(head: str, history: History) -> set[str]:
    """Return the digests of the sets in one history that a head has refused."""
    return {refusal.set_digest for refusal in history.refusals if refusal.head == head}
