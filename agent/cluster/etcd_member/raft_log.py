"""Reads from the snapshot and the log of an etcd member whether it has a vote. No call of etcd's API shows that.

They are protocol buffers (etcd's wal/walpb/record.proto, snap/snappb/snap.proto, and raft's raftpb/raft.proto).
"""

from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from agent.base.disks.listing import list_entries

_ENTRY_RECORD = 2
_CONF_CHANGE_ENTRY = 1
_ADD_VOTER, _ADD_LEARNER = 0, 3
"""Types of a change of the configuration. A promotion is `_ADD_VOTER`."""
_MAX_RECORD_BYTES = 16 * 2**20
"""etcd accepts no request of this size."""

_Fields = dict[int, list[Any]]


def is_raft_learner(data_directory: Path, member: int, index: int) -> bool | None:
    """Return whether the member is a learner, by a log that has at least the entry `index`. Blocks.

    None if the files cannot be read, have an unknown format, or end before that entry. The member may be running.
    Raft's own configuration is only in the newest snapshot and in the log after it.
    """
    try:
        last_index, is_learner = _read_snapshot(data_directory / "member" / "snap", member)
        snapshot_index, changes = last_index, dict[int, bool]()
        for entry in _read_entries(data_directory / "member" / "wal", snapshot_index):
            at = _get_integer(entry, 3)
            if at <= last_index:  # A new leader has replaced the entries from here on.
                changes = {old: change for old, change in changes.items() if old < at}
            last_index = max(at, snapshot_index)
            if _get_integer(entry, 1) == _CONF_CHANGE_ENTRY and at > snapshot_index:
                change = _decode(entry[4][0])
                kind = _get_integer(change, 2)
                if change[3] == [member] and kind in (_ADD_VOTER, _ADD_LEARNER):
                    changes[at] = kind == _ADD_LEARNER
    except OSError, ValueError, IndexError, TypeError:
        return None
    return [is_learner, *changes.values()][-1] if last_index >= index else None


def _get_integer(fields: _Fields, number: int) -> int:
    """A writer may omit a field that is 0."""
    return int(fields[number][0]) if fields[number] else 0


def _read_snapshot(directory: Path, member: int) -> tuple[int, bool]:
    """Return the index of the newest snapshot, or 0, and whether the member is a learner in it."""
    newest = max(list_entries(directory, "*.snap"), key=_first_index, default=None)
    if newest is None:
        return 0, False
    snapshot = _decode(_decode(newest.read_bytes())[2][0])
    metadata = _decode(snapshot[2][0])
    return metadata[2][0], member in _decode(metadata[1][0])[2]


def _first_index(path: Path) -> int:
    """Return the index in the name of a snapshot or of a file of the log."""
    return int(path.stem.partition("-")[2], 16)


def _read_entries(directory: Path, after: int) -> Iterator[_Fields]:
    """Yield the entries of the log, from the file that has the index `after`."""
    paths = list_entries(directory, "*.wal")
    first = max((number for number, path in enumerate(paths) if _first_index(path) <= after), default=len(paths))
    for path in paths[first:]:
        for record in _read_records(path):
            if record[1] == [_ENTRY_RECORD]:
                yield _decode(record[3][0])


def _read_records(path: Path) -> Iterator[_Fields]:
    with path.open("rb") as file:
        while frame := int.from_bytes(file.read(8), "little"):  # The unused part of a file has zeros.
            size, padding = frame & (2**56 - 1), frame >> 56 & 7
            if size > _MAX_RECORD_BYTES:
                raise ValueError("unknown format of a record")
            yield _decode(file.read(size + padding)[:size])


def _decode(message: bytes) -> _Fields:
    """Return the values of a protocol buffer by the number of their field. Raft has only integers and bytes."""
    fields: _Fields = defaultdict(list)
    position = 0
    while position < len(message):
        key, position = _decode_varint(message, position)
        value, position = _decode_varint(message, position)
        if key & 7 == 0:
            fields[key >> 3].append(value)
        elif key & 7 == 2 and position + value <= len(message):
            fields[key >> 3].append(message[position : position + value])
            position += value
        else:
            raise ValueError("unknown format of a field")
    return fields


def _decode_varint(message: bytes, position: int) -> tuple[int, int]:
    """Return an integer and the position after it."""
    value = 0
    for length, byte in enumerate(message[position : position + 10]):
        value |= (byte & 127) << 7 * length
        if byte < 128:
            return value, position + length + 1
    raise ValueError("unknown format of an integer")
