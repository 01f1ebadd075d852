"""Reads and writes POSIX ACLs (acl(5)), by path or descriptor. All functions block."""

import os
import stat
import struct
from collections.abc import Mapping
from enum import IntEnum
from pathlib import Path
from typing import NamedTuple

READ = 4
EXECUTE = 1

# The format is that of linux/posix_acl_xattr.h.
_ATTRIBUTE = "system.posix_acl_access"
_DEFAULT_ATTRIBUTE = "system.posix_acl_default"
_HEADER = struct.pack("<I", 2)
_ENTRY = struct.Struct("<HHI")
"""A tag, the permissions, and the number of a user or a group."""
_NO_ID = 2**32 - 1


class Tag(IntEnum):
    """The kind of an entry. The kernel requires this order."""

    USER_OBJ = 0x01
    USER = 0x02
    GROUP_OBJ = 0x04
    GROUP = 0x08
    MASK = 0x10
    OTHER = 0x20


class Subject(NamedTuple):
    """Whom an entry is for. Only `USER` and `GROUP` have a number."""

    tag: Tag
    number: int = _NO_ID


def read_acl(file: Path | int, *, default: bool = False) -> dict[Subject, int]:
    """Return the permissions by subject. Empty if the file or its file system has no ACL."""
    try:
        content = os.getxattr(file, _DEFAULT_ATTRIBUTE if default else _ATTRIBUTE)
    except OSError:
        return {}
    entries = _ENTRY.iter_unpack(content[len(_HEADER) :])
    return {Subject(Tag(tag), number): permissions for tag, permissions, number in entries}


def convert_mode(mode: int) -> dict[Subject, int]:
    """Return the ACL that grants what a mode does."""
    group = (mode & stat.S_IRWXG) >> 3
    return {
        Subject(Tag.USER_OBJ): (mode & stat.S_IRWXU) >> 6,
        Subject(Tag.GROUP_OBJ): group,
        Subject(Tag.MASK): group,
        Subject(Tag.OTHER): mode & stat.S_IRWXO,
    }


def write_acl(file: Path | int, acl: Mapping[Subject, int]) -> None:
    """Replace the access ACL. Raises OSError."""
    entries = (_ENTRY.pack(subject.tag, permissions, subject.number) for subject, permissions in sorted(acl.items()))
    os.setxattr(file, _ATTRIBUTE, _HEADER + b"".join(entries))
