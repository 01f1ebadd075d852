"""Whether the web server may enter a directory, and the POSIX ACL (acl(5)) that admits it. All functions block."""

import stat
from collections.abc import Sequence
from pathlib import Path

from agent.base.disks.acls import EXECUTE, Subject, Tag, convert_mode, read_acl, write_acl
from agent.base.text.advice import Command, command
from agent.config.lookups import read_local_users

_WEB_USERS = ("www-data", "nginx", "apache")
"""The packages of nginx and Apache create these as local users."""


def may_web_server_enter(directory: Path) -> bool:
    """Return whether all users may enter, or an ACL admits each user that the web server may have. Raises OSError."""
    mode = directory.stat().st_mode
    if mode & stat.S_IXOTH:
        return True
    if not mode & stat.S_IXGRP:  # With an ACL, the group's bits are its mask.
        return False
    acl = read_acl(directory)
    users = _find_web_users()
    return bool(users) and all(acl.get(Subject(Tag.USER, uid), 0) & EXECUTE for uid in users.values())


def admit_web_server(directory: Path) -> list[str]:
    """Let the web server's users enter a closed directory, and return their names. Raises OSError.

    Nothing changes without such a user, or if the directory has an ACL: then the site has chosen who may enter.
    """
    mode = directory.stat().st_mode
    users = _find_web_users()
    if mode & stat.S_IXOTH or not users or read_acl(directory):
        return []
    acl = convert_mode(mode) | {Subject(Tag.USER, uid): EXECUTE for uid in users.values()}
    acl[Subject(Tag.MASK)] |= EXECUTE
    write_acl(directory, acl)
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
