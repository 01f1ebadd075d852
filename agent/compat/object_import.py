"""Adds the objects of another database to the one in use. Nothing is replaced, and a repetition adds nothing."""

import asyncio
import hashlib
from collections.abc import Iterator, Sequence
from pathlib import Path

import structlog

from agent.base.disks.disks import Disks
from agent.records.file_references import find_record_references
from agent.records.record import OBJECT_KINDS, Record
from agent.records.record_store import ABSENT, Put, RecordStore, split_into_commits
from agent.records.sqlite import archive

log = structlog.get_logger()

_MAX_NAME = 255


async def read_objects(disks: Disks, path: Path) -> list[Record]:
    """Return the objects in a database file. Raises InvalidValue or Unavailable."""
    rows = (await disks.state.run(archive.read, path)).rows
    return [row.record for row in rows if row.record.kind in OBJECT_KINDS]


async def list_objects(store: RecordStore) -> list[Record]:
    """Return the objects in use. Raises Unavailable."""
    return [record for kind in OBJECT_KINDS for record in await store.list_records(kind)]


async def add_objects(store: RecordStore, objects: Sequence[Record], source: Path, head_uid: str) -> None:
    """Add the objects that the database lacks. Raises Unavailable, or Conflict if another head is faster."""
    present = await list_objects(store)
    puts = await asyncio.to_thread(lambda: list(plan_additions(objects, present, head_uid)))
    for batch in split_into_commits(puts):
        await store.commit(*batch)
    if puts:
        names = {record.name for record in objects}
        renamed = [put.name for put in puts if put.name not in names]
        log.warning("Objects of an earlier database added", file=str(source), objects=len(puts), renamed=renamed[:100])


def plan_additions(objects: Sequence[Record], present: Sequence[Record], head_uid: str) -> Iterator[Put]:
    """Yield the writes that add the objects of this head.

    If another object has the name, the head's uid is appended to it. If an object with other content has the uid, the
    added one gets a new uid. So the files of both stay referenced.
    """
    contents = {(record.kind, record.uid): {**record.body, "name": None} for record in present}
    names = {(record.kind, record.name) for record in present}
    for record in objects:
        content, uid = {**record.body, "name": None}, record.uid
        if contents.get((record.kind, uid), content) != content:
            uid = hashlib.sha256(f"{uid} {head_uid}".encode()).hexdigest()[:32]
        if (record.kind, uid) in contents:
            continue
        name = next(name for name in _names_for(record, uid, head_uid) if (record.kind, name) not in names)
        names.add((record.kind, name))
        body = {**record.body, "name": name}
        yield Put(record.kind, uid, body, name, ABSENT, find_record_references(record.kind, body))


def _names_for(record: Record, uid: str, head_uid: str) -> Iterator[str]:
    for suffix in ("", f"-{head_uid[:8]}", f"-{uid}"):
        yield (record.name or "")[: _MAX_NAME - len(suffix)] + suffix
