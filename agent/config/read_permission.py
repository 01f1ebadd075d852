"""Checks that the user of the agent can reach its files. Root can read any file, so it would not notice."""

from __future__ import annotations

import os
import pwd
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from agent.base.text.advice import Message, command
from agent.config.auto_file import AUTO_PATH
from agent.config.parser import CONFIG_PATH, ConfigError

_SANDBOXED_PATHS = tuple(map(Path, ("/boot", "/home", "/root", "/run/user", "/tmp", "/var/tmp")))
"""The sandbox of the agent's unit hides these."""


def sandbox_problem(path: Path) -> str | None:
    """Return why the agent cannot see a path, or the target of a link. None if it can."""
    for place in (path, Path(os.path.realpath(path))):
        if hidden := next((above for above in _SANDBOXED_PATHS if place.is_relative_to(above)), None):
            return f"{place} is below {hidden}, which the agent's sandbox hides"
    return None


def closed_parent(path: Path, account: pwd.struct_passwd, *more_groups: int) -> Path | None:
    """Return the first directory above `path` that a user may not enter. Only root can call this."""
    parents = path.resolve().parents
    with _acting_as(account, *more_groups):
        return next((above for above in reversed(parents) if not _has_access(above, os.X_OK)), None)


def check_readable(path: Path, user: str) -> None:
    """Check that `user` can read the service's configuration files. Raises ConfigError with the command to run.

    Does nothing if the caller is not root, if the user does not exist, and for any other file.
    """
    try:
        account = pwd.getpwnam(user)
    except KeyError:
        return
    if os.geteuid() != 0 or path != CONFIG_PATH:
        return
    for file in filter(Path.exists, (CONFIG_PATH, AUTO_PATH)):
        _check_file(file, account)


def _check_file(path: Path, account: pwd.struct_passwd) -> None:
    user = account.pw_name
    if problem := sandbox_problem(path):
        raise ConfigError(f"{path}: {problem}. Replace the link by a copy")
    path, closed = path.resolve(), closed_parent(path, account)
    with _acting_as(account):
        if closed is None and _has_access(path, os.R_OK):
            return
    place, mode = (path, "g+r") if closed is None else (closed, "g+x")
    run = command("chgrp", user, place, root=True).then(command("chmod", mode, place))
    raise ConfigError(Message("{} Run: {}", f"{path}: cannot be read by the user {user}.", run))


def _has_access(path: Path, mode: int) -> bool:
    return os.access(path, mode, effective_ids=True)


@contextmanager
def _acting_as(account: pwd.struct_passwd, *more_groups: int) -> Iterator[None]:
    """Use the permissions of another user."""
    group, groups = os.getegid(), os.getgroups()
    os.setgroups([*os.getgrouplist(account.pw_name, account.pw_gid), *more_groups])
    os.setegid(account.pw_gid)
    os.seteuid(account.pw_uid)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(group)
        os.setgroups(groups)
