"""Whether the web server may enter a directory and read a file, by their POSIX ACLs (acl(5)). All functions block."""

import os
import stat
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from itertools import chain
from pathlib import Path

from agent.base.disks.acls import EXECUTE, READ, Subject, Tag, convert_mode, read_acl, write_acl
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


class AdmittedWebUsers:
    """The web server's users whom the ACL of the store admits by name. A site may shut the others out on purpose."""

    def __init__(self, store: Path) -> None:
        self._store = store
        acl = read_acl(store)
        users = _find_web_users() if acl else {}
        self._users = {name: uid for name, uid in users.items() if acl.get(Subject(Tag.USER, uid), 0) & EXECUTE}

    def list_shut_out(self, path: str, status: os.stat_result) -> list[str]:
        """Return those whose own entry keeps them from a file, whatever other users may do."""
        mask = (status.st_mode & stat.S_IRWXG) >> 3
        acl = read_acl(Path(path)) if self._users and mask else {}  # Linux ignores an ACL whose mask is empty.
        entries = {name: acl.get(Subject(Tag.USER, uid)) for name, uid in self._users.items() if uid != status.st_uid}
        return [name for name, entry in entries.items() if entry is not None and not entry & mask & READ]

    def reopen_command(self, paths: Collection[str]) -> Command | None:
        """Return the command that takes such entries from these files, and from the default ACL of the store."""
        shut_out = {}
        for path in sorted(paths):
            with suppress(OSError):
                if names := self.list_shut_out(path, os.lstat(path)):
                    shut_out[Path(path)] = names
        if not shut_out:
            return None
        fix = command("setfacl", "-n", "-x", _format_users(chain(*shut_out.values())), *shut_out, root=True)
        default = read_acl(self._store, default=True)
        names = [name for name, uid in self._users.items() if not default.get(Subject(Tag.USER, uid), READ) & READ]
        return fix.then(command("setfacl", "-n", "-d", "-x", _format_users(names), self._store)) if names else fix


def _format_users(names: Iterable[str]) -> str:
    return ",".join(f"u:{name}" for name in sorted(set(names)))


def _find_web_users() -> dict[str, int]:
    users = read_local_users()
    return {name: users[name] for name in _WEB_USERS if name in users}
