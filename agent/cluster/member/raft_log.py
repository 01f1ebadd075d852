"""Reads the snapshots and the log of an etcd member, for what etcd's API does not offer.

They are protocol buffers (etcd's wal/walpb/record.proto, snap/snappb/snap.proto, and raft's raftpb/raft.proto).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import cache
from pathlib import Path
from typing import Any

_ENTRY_RECORD, _CRC_RECORD = 2, 4
_REQUEST_HEADER, _REQUEST_TXN = 100, 6
"""Fields of etcd's InternalRaftRequest."""
_CONF_CHANGE_ENTRY = 1
_ADD_VOTER, _ADD_LEARNER = 0, 3
"""Types of a change of the configuration. A promotion is `_ADD_VOTER`."""
_MAX_RECORD_BYTES = 16 * 2**20
"""A longer record is damaged: etcd accepts no request of this size."""


def is_raft_learner(data_directory: Path, member: int, index: int) -> bool | None:
    """Return whether the member is a learner, by a log that has at least the entry `index`. Blocks.

    None if the files cannot be read, or end before that entry. The member may be running.

    Before 3.5.31 and 3.6.12, an update of a learner's peer URL makes etcd list it as a voter, although raft never
    counts its vote. Raft's own configuration is only in the newest snapshot and in the log after it.
    """
    try:
        last_index, is_learner = _read_snapshot(data_directory / "member" / "snap", member)
        snapshot_index, changes = last_index, dict[int, bool]()
        for entry in _read_entries(data_directory / "member" / "wal", snapshot_index):
            kind, at = entry[1][0], entry[3][0]
            if at <= last_index:  # A new leader has replaced the entries from here on.
                changes = {old: change for old, change in changes.items() if old < at}
            last_index = max(at, snapshot_index)
            if kind == _CONF_CHANGE_ENTRY and at > snapshot_index:
                change = _decode(entry[4][0])
                if change[3] == [member] and change[2][0] in (_ADD_VOTER, _ADD_LEARNER):
                    changes[at] = change[2][0] == _ADD_LEARNER
    except (OSError, ValueError, IndexError, TypeError):
        return None
    return [is_learner, *changes.values()][-1] if last_index >= index else None


def files_since_snapshot(data_directory: Path) -> list[Path]:
    """Return the files of the log whose entries etcd reads into its memory when it starts. Raises ValueError."""
    newest = max(map(_first_index, (data_directory / "member" / "snap").glob("*.snap")), default=0)
    return _files_from(data_directory / "member" / "wal", newest)


def copy_without_applied(paths: Sequence[Path], target: Path, applied: int) -> None:
    """Copy files of a log into a directory, but empty the transactions up to the index `applied`.

    etcd skips these entries if its database has them. Blocks. Raises OSError, or ValueError if the log is damaged.
    """
    original_crc = crc = 0  # Each record has the checksum of the data of all records so far.
    for path in paths:
        with (target / path.name).open("wb") as file:
            try:
                for record in _read_records(path):
                    kind, data = record[1][0], b"".join(record[3])
                    if kind == _ENTRY_RECORD and (empty := _empty_if_applied(data, applied)):
                        data = empty
                    elif kind != _CRC_RECORD and record[2] != [_crc32c(data, original_crc)]:
                        raise ValueError("a record of the log has a wrong checksum")
                    original_crc, crc = record[2][0], _crc32c(data, crc)
                    frame = _encode(kind, crc) + (b"\x1a" + _encode_varint(len(data)) + data if data else b"")
                    padding = -len(frame) % 8
                    length = len(frame) | ((0x80 | padding) << 56 if padding else 0)
                    file.write(length.to_bytes(8, "little") + frame + bytes(padding))
            except (ValueError, IndexError, TypeError) as err:
                if path != paths[-1]:  # A power failure can tear the end of the last file.
                    raise ValueError(f"{path} is damaged") from err


def _empty_if_applied(data: bytes, applied: int) -> bytes | None:
    entry = _decode(data)
    kind, term, index = entry[1][0], entry[2][0], entry[3][0]
    if kind == _CONF_CHANGE_ENTRY or index > applied or not entry[4]:
        return None
    request = _decode(entry[4][0])
    return _encode(kind, term, index) if request[_REQUEST_HEADER] and request[_REQUEST_TXN] else None


def _read_snapshot(directory: Path, member: int) -> tuple[int, bool]:
    """Return the index of the newest snapshot, or 0, and whether the member is a learner in it."""
    newest = max(directory.glob("*.snap"), key=_first_index, default=None)
    if newest is None:
        return 0, False
    snapshot = _decode(_decode(newest.read_bytes())[2][0])
    metadata = _decode(snapshot[2][0])
    return metadata[2][0], member in _decode(metadata[1][0])[2]


def _first_index(path: Path) -> int:
    """Return the index in the name of a snapshot or of a file of the log."""
    return int(path.stem.partition("-")[2], 16)


def _read_entries(directory: Path, after: int) -> Iterator[dict[int, list[Any]]]:
    """Yield the entries of the log, from the file that has the index `after`."""
    for path in _files_from(directory, after):
        for record in _read_records(path):
            if record[1] == [_ENTRY_RECORD]:
                yield _decode(record[3][0])


def _files_from(directory: Path, index: int) -> list[Path]:
    paths = sorted(directory.glob("*.wal"))
    first = max((number for number, path in enumerate(paths) if _first_index(path) <= index), default=len(paths))
    return paths[first:]


def _read_records(path: Path) -> Iterator[dict[int, list[Any]]]:
    with path.open("rb") as file:
        while frame := int.from_bytes(file.read(8), "little"):  # The unused part of a file has zeros.
            size, padding = frame & (2**56 - 1), frame >> 56 & 7
            if size > _MAX_RECORD_BYTES:
                raise ValueError("a record of the log is damaged")
            yield _decode(file.read(size + padding)[:size])


def _decode(message: bytes) -> dict[int, list[Any]]:
    """Return the values of a protocol buffer by the number of their field. Raft has only integers and bytes."""
    fields: dict[int, list[Any]] = defaultdict(list)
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
            raise ValueError("a protocol buffer is damaged")
    return fields


def _decode_varint(message: bytes, position: int) -> tuple[int, int]:
    """Return an integer and the position after it."""
    value = 0
    for length, byte in enumerate(message[position : position + 10]):
        value |= (byte & 127) << 7 * length
        if byte < 128:
            return value, position + length + 1
    raise ValueError("an integer is damaged")


def _encode(*integers: int) -> bytes:
    """Return a protocol buffer with these values in its first fields."""
    return b"".join(bytes([number << 3]) + _encode_varint(value) for number, value in enumerate(integers, 1))


def _encode_varint(value: int) -> bytes:
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + _encode_varint(value >> 7)


def _crc32c(data: bytes, crc: int) -> int:
    """Continue a checksum with Castagnoli's polynomial, which the standard library lacks."""
    table, crc = _crc32c_table(), crc ^ 0xFFFFFFFF
    for byte in data:
        crc = table[(crc ^ byte) & 255] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


@cache
def _crc32c_table() -> list[int]:
    table = list(range(256))
    for _ in range(8):
        table = [value >> 1 ^ (0x82F63B78 if value & 1 else 0) for value in table]
    return table
