"""Whether the web server may enter a directory, and the POSIX ACL (acl(5)) that admits it. All functions block."""

from __future__ import annotations

import os
import stat
import struct
from collections.abc import Sequence
from enum import IntEnum
from pathlib import Path

from agent.base.text.advice import Command, command
from agent.config.lookups import read_local_users

_WEB_USERS = ("www-data", "nginx", "apache")
"""The packages of nginx and Apache create these as local users."""

# The format is that of linux/posix_acl_xattr.h.
_ACL = "system.posix_acl_access"
_HEADER = struct.pack("<I", 2)
_ENTRY = struct.Struct("<HHI")
"""A tag, the permissions, and the number of a user or a group."""
_NO_ID = 2**32 - 1
_EXECUTE = 1


class _Tag(IntEnum):
    USER_OBJ = 0x01
    USER = 0x02
    GROUP_OBJ = 0x04
    MASK = 0x10
    OTHER = 0x20


def may_web_server_enter(directory: Path) -> bool:
    """Return whether all users may enter, or an ACL admits each user that the web server may have. Raises OSError."""
    mode = directory.stat().st_mode
    if mode & stat.S_IXOTH:
        return True
    if not mode & stat.S_IXGRP:  # With an ACL, the group's bits are its mask.
        return False
    admitted = {uid for tag, permissions, uid in _read_acl(directory) if tag == _Tag.USER and permissions & _EXECUTE}
    users = _find_web_users()
    return bool(users) and admitted.issuperset(users.values())


def admit_web_server(directory: Path) -> list[str]:
    """Let the web server's users enter a closed directory, and return their names. Raises OSError.

    Nothing changes without such a user, or if the directory has an ACL: then the site has chosen who may enter.
    """
    mode = directory.stat().st_mode
    users = _find_web_users()
    if mode & stat.S_IXOTH or not users or _read_acl(directory):
        return []
    group = (mode & stat.S_IRWXG) >> 3
    entries = [
        (_Tag.USER_OBJ, (mode & stat.S_IRWXU) >> 6, _NO_ID),
        *((_Tag.USER, _EXECUTE, uid) for uid in sorted(set(users.values()))),
        (_Tag.GROUP_OBJ, group, _NO_ID),
        (_Tag.MASK, group | _EXECUTE, _NO_ID),
        (_Tag.OTHER, mode & stat.S_IRWXO, _NO_ID),
    ]
    os.setxattr(directory, _ACL, _HEADER + b"".join(_ENTRY.pack(*entry) for entry in entries))
    return list(users)


def admit_command(directories: Sequence[Path]) -> Command:
    """Return the command that admits the web server's users, or else the placeholder USER. Raises OSError."""
    entries = ",".join(f"u:{name}:x" for name in _find_web_users() or ["USER"])
    # Without -n, setfacl widens the mask, and so gives a masked user or group its access back.
    mask_suffices = all(directory.stat().st_mode & stat.S_IXGRP for directory in directories)
    options = ["-n", "-m"] if mask_suffices else ["-m"]
    return command("setfacl", *options, entries, *directories, root=True)


def _find_web_users() -> dict[str, int]:
    users = read_local_users()
    return {name: users[name] for name in _WEB_USERS if name in users}


def _read_acl(directory: Path) -> list[tuple[int, int, int]]:
    try:
        return list(_ENTRY.iter_unpack(os.getxattr(directory, _ACL)[len(_HEADER) :]))
    except OSError:  # It has no ACL, or its file system has none at all.
        return []
