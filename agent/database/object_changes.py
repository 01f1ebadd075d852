"""Compares two sets of objects: what a restore or a load would add, change and remove."""

from collections.abc import Iterable

from msgspec import Struct

from agent.database.wire import ObjectChange
from agent.records.record import OBJECT_KINDS, Record
from agent.records.record_store import RecordStore


class Comparison(Struct, frozen=True):
    """`steps` add and change objects, `removals` are the objects that are not wanted, and `same` counts the others."""

    steps: list[ObjectChange]
    removals: list[ObjectChange]
    same: int


async def read_objects(store: RecordStore) -> list[Record]:
    """Return all images, boot configurations and repositories. Raises Unavailable."""
    return [record for kind in OBJECT_KINDS for record in await store.list_records(kind)]


def compare_objects(present: Iterable[Record], wanted: Iterable[Record]) -> Comparison:
    """Return the changes from `present` to `wanted`, images first. Records that are not objects do not count."""
    before = {(record.kind, record.uid): record for record in _sort_objects(present)}
    steps, same = [], 0
    for record in _sort_objects(wanted):
        old = before.pop((record.kind, record.uid), None)
        if old is None:
            steps.append(ObjectChange("add", record.kind, record.uid, record.name))
        elif fields := sorted(name for name in old.body | record.body if old.body.get(name) != record.body.get(name)):
            steps.append(ObjectChange("change", record.kind, record.uid, record.name, fields))
        else:
            same += 1
    return Comparison(steps, [ObjectChange("remove", old.kind, old.uid, old.name) for old in before.values()], same)


def _sort_objects(records: Iterable[Record]) -> list[Record]:
    objects = (record for record in records if record.kind in OBJECT_KINDS)
    return sorted(objects, key=lambda record: (OBJECT_KINDS.index(record.kind), record.name or "", record.uid))
