"""Names of files that an object had until a short time ago. They count as references for some time.

Nodes may still boot from a file after its image has changed to a new file. Therefore the commit that removes names from
an object also writes a record of `Kind.RELEASE` with these names. The record does not expire while a boot configuration
names that object, and the object is deleted or has no file.
"""

import asyncio
import dataclasses
import hashlib
import re
from collections.abc import Container, Iterable, Iterator, Sequence, Set
from contextlib import suppress
from datetime import datetime, timedelta
from math import inf
from typing import Annotated, Any
from uuid import uuid4

import msgspec
from msgspec import Meta, Struct
from msgspec.structs import replace

from agent.base.errors import AgentError
from agent.base.text.advice import Text
from agent.config import FilesConfig
from agent.files.objects.links import NOUNS, Link, find_links_without_file
from agent.files.retention import Retention
from agent.files.unused_rules import MIN_AGE_WITHOUT_LEASES
from agent.records.file_references import DIRECTORY_SUFFIX, extract_names, find_references, iter_texts
from agent.records.record import OBJECT_KINDS, Kind, Record
from agent.records.record_store import Change, Delete, Put, RecordStore, split_into_commits

Body = dict[str, Any]

USE = "use"
"""`why` in a mark (`agent.images.references.use_marks`). Its `name` is the uid or the name of the used image."""
ALL_IMAGES = "/"
"""`name` in the mark of a restored backup, or of a URL with a variable. No image can have this name."""
_MAX_RECORD_BYTES = 2**18
"""The most bytes of names in one record."""
_MIN_RENEWAL_INTERVAL = 60.0
"""Seconds."""
_USUAL_PERIODS = (MIN_AGE_WITHOUT_LEASES, FilesConfig().trash_ttl)
"""The `min_age` and `trash_ttl` that each head of a cluster may have without a claim."""
_CLAIM_LIFETIME = timedelta(days=90)
"""The time for which a head can be off, beyond its own periods, and still find the releases that it needs."""
_UID = re.compile(r"[A-Za-z0-9]{32}")
_DESCRIPTIVE_FIELDS = ("name", "full_name", "description")


class ReleasedNames(Struct, frozen=True, omit_defaults=True):
    """The body of a record of `Kind.RELEASE`.

    `kind`, `uid` and `name` identify the object that had the names, or the backup whose restore removed them.
    """

    at: Annotated[datetime, Meta(tz=True)]
    why: str
    """`change` of an object, `restore` of a backup, or the end of the `use` of an image."""
    kind: str
    uid: str | None = None
    name: str | None = None
    names: tuple[str, ...] = ()
    everything: bool = False
    """The names could not be read. Every file counts as referenced."""
    periods: tuple[float, float] | None = None
    """Only in a claim (`agree_on_periods`): `min_age` and `trash_ttl` of a head."""


def is_like_filename(name: str) -> bool:
    """Return whether a word looks like a filename, not like a word of a description."""
    if name.endswith(DIRECTORY_SUFFIX):  # The name without this ending is there, too.
        return False
    return "/" in name or "." in name.strip(".") or _UID.fullmatch(name) is not None


def build_change_releases(before: Record, after: Body | None, now: datetime) -> list[Put]:
    """Return the releases to write when an object changes to `after`, or is deleted (None)."""
    if before.kind not in OBJECT_KINDS:
        return []
    removed = set(find_references(before.body)).difference(find_references(after or {}))
    if not any(map(is_like_filename, removed)) and removed.isdisjoint(find_certain_names(before.body)):
        return []
    return list(_split_into_puts(removed, ReleasedNames(now, "change", before.kind, before.uid, before.name)))


def build_restore_releases(before: Set[str] | None, after: Set[str], backup: str, now: datetime) -> list[Put]:
    """Return the records to write when the objects of a backup replace the present objects.

    `before` are the names in the present objects, `after` those in the backup's objects. If `before` is None, the
    names could not be read, and every file counts as referenced.
    """
    release = ReleasedNames(now, "restore", "backup", name=backup)
    if before is None:
        return [build_release_put(replace(release, everything=True), uuid4().hex)]
    return list(_split_into_puts((name for name in before if name not in after), release))


async def list_releases(store: RecordStore, *, with_marks: bool = False) -> list[ReleasedNames]:
    """Return all releases, and `with_marks` also the marks of ended uses of images. Raises Unavailable."""
    return read_releases(await (store.list_records(Kind.RELEASE) if with_marks else list_release_records(store)))


async def list_release_records(store: RecordStore) -> list[Record]:
    """Return the records of the releases, without the marks. Raises Unavailable."""
    return [record for record in await store.list_records(Kind.RELEASE) if record.body.get("why") != USE]


def read_releases(records: Iterable[Record]) -> list[ReleasedNames]:
    """Return the bodies of these records."""
    return list(map(_read, records))


def find_deleted(
    before: Iterable[ReleasedNames], present: Iterable[ReleasedNames], now: datetime
) -> list[ReleasedNames]:
    """Return the releases that have left the database. Another head may have deleted them early."""
    same = {replace(one, at=now) for one in present}
    gone = (one for one in before if not one.everything and replace(one, at=now) not in same)
    return [replace(one, at=min(one.at, now)) for one in gone]


async def find_held(store: RecordStore, releases: Sequence[ReleasedNames]) -> dict[ReleasedNames, Link]:
    """Return the releases of objects that boot configurations still need, each with a link. Raises Unavailable."""
    if not any(release.kind in NOUNS for release in releases):
        return {}
    objects = [record for kind in OBJECT_KINDS for record in await store.list_records(kind)]
    links = {link.target: link for link in await asyncio.to_thread(find_links_without_file, objects)}
    return {
        release: links[release.kind, key]
        for release in releases
        for key in (release.uid, release.name)
        if key and (release.kind, key) in links
    }


def find_formerly_held(
    releases: Sequence[ReleasedNames], unexpired: Sequence[ReleasedNames]
) -> dict[ReleasedNames, ReleasedNames]:
    """Return the releases of objects that a boot configuration named a short time ago, each with the last of those.

    Nodes may still boot them.
    """
    of_bootconfigs = sorted((one for one in unexpired if one.kind == Kind.BOOTCONFIG), key=lambda one: one.at)
    named = {name: release for release in of_bootconfigs for name in release.names}
    return {release: named[release.uid] for release in releases if release.kind in NOUNS and release.uid in named}


def expiry_time(release: ReleasedNames, now: datetime, files: FilesConfig) -> datetime:
    """Return when the names stop to count as references.

    If a release is dated after `now`, a clock was ahead. It counts as written now.
    """
    return min(release.at, now) + timedelta(seconds=_period(release, files))


def is_expired(release: ReleasedNames, now: datetime, files: FilesConfig, steady_for: float = inf) -> bool:
    """Return whether the names do not count as references any more.

    If the clock may be wrong, `steady_for` is the seconds that it has run without a jump. No more time is certain.
    """
    return expiry_time(release, now, files) <= now and steady_for >= _period(release, files)


def _period(release: ReleasedNames, files: FilesConfig) -> float:
    return files.min_age if release.why == "change" else files.trash_ttl


def retention_reason(release: ReleasedNames, now: datetime, files: FilesConfig, cause: str = "") -> Text:
    """Return why a file with one of the names is still needed. With `cause`, it only stays as long as those."""
    if release.why == "change":
        cause = cause or f"{release.kind} {release.name or release.uid} referred to it"
        key = "files.min_age"
    else:
        cause = f"an object referred to it before backup {release.name} was restored"
        key = "files.trash_ttl"
    if is_expired(release, now, files):
        return f"{cause}. It is kept until the clock is known to be right ({key})"
    return Retention(cause, expiry_time(release, now, files), key)


async def agree_on_periods(store: RecordStore, now: datetime, files: FilesConfig) -> FilesConfig:
    """Return the longest `min_age` and `trash_ttl` in the cluster. No head may delete a release before those end.

    A head that needs more than `_USUAL_PERIODS` renews a claim daily. A claim has the form of a mark without a name,
    so `delete_expired` leaves it alone. Raises Unavailable if the database cannot be read.
    """
    own = (files.min_age, files.trash_ttl)
    records = [(record, _read(record)) for record in await store.list_records(Kind.RELEASE)]
    claims = [(record, claim.at, claim.periods) for record, claim in records if claim.periods]
    changes: list[Change] = [
        Delete(Kind.RELEASE, record.uid, record.revision)
        for record, at, periods in claims
        if periods != own and (now - at - _CLAIM_LIFETIME).total_seconds() > max(periods)
    ]
    is_usual = all(period <= usual for period, usual in zip(own, _USUAL_PERIODS, strict=True))
    if not is_usual and not any(periods == own and abs(now - at) < timedelta(days=1) for _, at, periods in claims):
        uid = hashlib.sha256(f"periods/{own[0]:f}/{own[1]:f}".encode()).hexdigest()[:32]
        changes.append(build_release_put(ReleasedNames(now, USE, Kind.HEAD, periods=own), uid))
    if changes and store.has_quorum:
        with suppress(AgentError):  # The next call tries again.
            await store.commit(*changes)
    min_ages, trash_ttls = zip(own, _USUAL_PERIODS, *(periods for _, _, periods in claims), strict=True)
    return dataclasses.replace(files, min_age=max(min_ages), trash_ttl=max(trash_ttls))


async def delete_expired(
    store: RecordStore,
    records: Iterable[Record],
    now: datetime,
    files: FilesConfig,
    steady_for: float = inf,
    held: Container[ReleasedNames] = (),
    kept: Container[ReleasedNames] = (),
) -> None:
    """Delete the expired ones of `list_release_records`, unless `held` or `kept`. `steady_for` as for `is_expired`.

    A time after `now` is corrected. Otherwise a clock that was ahead would keep the names for too long. A release that
    is `held` gets a new time halfway to its expiry, so that its age alone never makes it expire.
    Without a quorum nothing changes.
    """
    if not store.has_quorum:
        return
    changes: list[Change] = []
    for record in records:
        release = _read(record)
        if release in held:
            if abs(now - release.at).total_seconds() > max(_period(release, files) / 2, _MIN_RENEWAL_INTERVAL):
                changes.append(build_release_put(replace(release, at=now), record.uid, record.revision))
        elif release not in kept and is_expired(release, now, files, steady_for):
            changes.append(Delete(Kind.RELEASE, record.uid, record.revision))
        elif release.at > now and steady_for >= _period(release, files):
            corrected = replace(release, at=now)
            changes.append(build_release_put(corrected, record.uid, record.revision))
    for batch in split_into_commits(changes):
        try:
            await store.commit(*batch)
        except AgentError:
            return  # Another head has done it, or the database cannot be written. The next call tries again.


def _read(record: Record) -> ReleasedNames:
    return msgspec.convert(record.body, ReleasedNames)


def build_release_put(release: ReleasedNames, uid: str, expect: int | None = None) -> Put:
    """Return the change that writes a release."""
    body = msgspec.to_builtins(release)
    return Put(Kind.RELEASE, uid, body, expect=expect)


def _split_into_puts(names: Iterable[str], release: ReleasedNames) -> Iterator[Put]:
    """Yield the release with these names, in as many records as necessary."""
    part: list[str] = []
    size = 0
    for name in names:
        size += len(name.encode()) + 3  # quotation marks and a comma
        if part and size > _MAX_RECORD_BYTES:
            yield build_release_put(replace(release, names=tuple(sorted(part))), uuid4().hex)
            part, size = [], len(name.encode()) + 3
        part.append(name)
    if part:
        yield build_release_put(replace(release, names=tuple(sorted(part))), uuid4().hex)


def find_certain_names(body: Body) -> set[str]:
    """Return the names outside of descriptions, where a word is hardly ever a file."""
    names: set[str] = set()
    for field, text, is_file in iter_texts(body):
        if field not in _DESCRIPTIVE_FIELDS:
            names |= extract_names(text, is_file=is_file)
    return names
