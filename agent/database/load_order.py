"""The order of the writes of a load, which takes many commits and may end after any of them. Pure."""

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from agent.records.record import Kind, Record
from agent.records.record_store import Put


def order_by_names(puts: Sequence[Put], present: Sequence[Record]) -> tuple[list[Put], list[list[Put]]]:
    """Return the writes in an order in which each name is free when a record takes it, and the rings.

    Records that exchange their names have no such order. Each such ring is one commit, in which one record has no name
    until the others have theirs.
    """
    holders = {(record.kind, record.name): (record.kind, record.uid) for record in present}
    due = {(put.kind, put.uid): put for put in puts}
    line: list[Put] = []
    rings: list[list[Put]] = []
    for first in puts:
        if due.pop((first.kind, first.uid), None) is None:
            continue
        chain = [first]
        while (holder := holders.get((first.kind, chain[-1].name))) in due:
            chain.append(due.pop(holder))
        if len(chain) > 1 and holder == (first.kind, first.uid):
            rings.append([replace(first, name=None), *chain[:0:-1], replace(first, expect=None)])
        else:
            line += reversed(chain)
    return line, rings


def group_boot_sets(line: Sequence[Put], before: Mapping[tuple[Kind, str], Record]) -> list[list[Put]]:
    """Put each changed image together with the boot configurations that boot it, before or afterwards.

    Otherwise nodes could get a new image with the former kernel. A group takes the place of its last write. So a write
    that frees a name for another stays alone, and so does a new image.
    """
    takers = {(put.kind, put.name): put.uid for put in line}

    def may_wait(put: Put) -> bool:
        old = before.get((put.kind, put.uid))
        return takers.get((put.kind, old.name), put.uid) == put.uid if old else put.kind is Kind.BOOTCONFIG

    images = {put.uid: index for index, put in enumerate(line) if put.kind is Kind.IMAGE and may_wait(put)}
    later = list(range(len(line)))  # For each write, a later one of its group, or itself: a disjoint-set forest.

    def find_last(index: int) -> int:
        while later[index] != index:
            later[index] = later[later[index]]
            index = later[index]
        return index

    for index, put in enumerate(line):
        if put.kind is Kind.BOOTCONFIG and may_wait(put):
            old = before.get((put.kind, put.uid), put)
            for image in images.keys() & {str(put.body.get("image")), str(old.body.get("image"))}:
                first, last = sorted((find_last(index), find_last(images[image])))
                later[first] = last
    groups: dict[int, list[Put]] = {}
    for index, put in enumerate(line):
        groups.setdefault(find_last(index), []).append(put)
    return [groups[last] for last in sorted(groups)]
