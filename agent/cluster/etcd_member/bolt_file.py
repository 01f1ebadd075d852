"""Reads from the database file of an etcd member which entries of the log it has.

The file is a B+ tree of bbolt (page.go and bucket.go there). No call of etcd's API works without the whole log.
"""

import mmap
import os
import struct
from collections.abc import Callable
from functools import partial
from pathlib import Path

_MAGIC = 0xED0CDAED
_PAGE = struct.Struct("=8xHH4x")
"""The flags of a page, and the number of its elements."""
_META = struct.Struct("=I4xI4xQ24xQ")
"""The magic number, the size of a page, the root page and the transaction. A checksum of them follows."""
_BRANCH, _LEAF = struct.Struct("=IIQ"), struct.Struct("=4xIII")
"""The offset and the size of a key, and then the page of the child or the size of the value."""
_BUCKET = struct.Struct("=Q8x")
"""The root page of a bucket. With 0, its only page follows."""
_BRANCH_FLAG = 1
_MAX_DEPTH, _MAX_KEY_BYTES = 16, 64

_Read = Callable[[int, int], bytes]
"""Returns so many bytes from an offset."""


def read_applied_index(path: Path) -> int:
    """Return the index of the last entry whose changes are in the file. Blocks. Raises OSError or ValueError."""
    with path.open("rb") as file:
        read = partial(os.pread, file.fileno())  # With mmap, a disk that hangs or fails would take the whole agent.
        try:
            page_size, root = _read_meta(read)
            bucket = _find_value(read, page_size, root * page_size, b"meta")
            (root,) = _BUCKET.unpack(read(_BUCKET.size, bucket))
            value = _find_value(read, page_size, root * page_size or bucket + _BUCKET.size, b"consistent_index")
        except (struct.error, LookupError, ValueError, OverflowError) as err:
            raise ValueError("the database file of etcd has an unknown format") from err
        return int.from_bytes(read(8, value), "big")


def _read_meta(read: _Read) -> tuple[int, int]:
    """Return the size of a page and the root page, by the newer valid one of the first two pages."""
    found: list[tuple[int, int, int]] = []
    for at in (_PAGE.size, mmap.PAGESIZE + _PAGE.size):
        data = read(_META.size + 8, at)
        magic, page_size, root, transaction = _META.unpack_from(data)
        checksum = 0xCBF29CE484222325  # FNV-1a
        for byte in data[: _META.size]:
            checksum = (checksum ^ byte) * 0x100000001B3 % 2**64
        if magic == _MAGIC and (checksum,) == struct.unpack_from("=Q", data, _META.size):
            found.append((transaction, page_size, root))
    return max(found)[1:]


def _find_value(read: _Read, page_size: int, page: int, key: bytes) -> int:
    """Return the offset of a key's value, in the tree whose root is at the offset `page`."""
    for _ in range(_MAX_DEPTH):
        flags, count = _PAGE.unpack(read(_PAGE.size, page))
        element = _BRANCH if flags & _BRANCH_FLAG else _LEAF
        keys: dict[bytes, tuple[int, int]] = {}
        for at in range(page + _PAGE.size, page + _PAGE.size + count * element.size, element.size):
            offset, size, child = element.unpack(read(element.size, at))
            keys[read(min(size, _MAX_KEY_BYTES), at + offset)] = child * page_size, at + offset + size
        if element is _LEAF:
            return keys[key][1]
        page = keys[max(one for one in keys if one <= key)][0]
    raise LookupError(key)
