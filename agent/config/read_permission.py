"""Checks that the user of the agent can reach its files. Root can read any file, so it would not notice."""

import ctypes
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from agent.base.text.advice import Message, command
from agent.config.auto_file import AUTO_PATH
from agent.config.lookups import Account, find_user, list_groups
from agent.config.parser import CONFIG_PATH, ConfigError

_SANDBOXED_PATHS = tuple(map(Path, ("/boot", "/home", "/root", "/run/user", "/tmp", "/var/tmp")))
"""The sandbox of the agent's unit hides these."""


def sandbox_problem(path: Path) -> str | None:
    """Return why the agent cannot see a path, or the target of a link. None if it can."""
    for place in (path, Path(os.path.realpath(path))):
        if hidden := next((above for above in _SANDBOXED_PATHS if place.is_relative_to(above)), None):
            return f"{place} is below {hidden}, which the agent's sandbox hides"
    return None


def closed_parent(path: Path, account: Account, *more_groups: int) -> Path | None:
    """Return the first directory above `path` that a user may not enter. Only root can call this."""
    return _find_denied(dict.fromkeys(reversed(path.resolve().parents), os.X_OK), account, more_groups)


def check_readable(path: Path, user: str) -> None:
    """Check that `user` can read the service's configuration files. Raises ConfigError with the command to run.

    Does nothing if the caller is not root, if the user does not exist, and for any other file.
    """
    if os.geteuid() != 0 or path != CONFIG_PATH or (account := find_user(user)) is None:
        return
    for file in filter(Path.exists, (CONFIG_PATH, AUTO_PATH)):
        _check_file(file, account)


def _check_file(path: Path, account: Account) -> None:
    user = account.name
    if problem := sandbox_problem(path):
        raise ConfigError(f"{path}: {problem}. Replace the link by a copy")
    path = path.resolve()
    place = closed_parent(path, account) or _find_denied({path: os.R_OK}, account)
    if place is None:
        return
    run = command("chgrp", user, place, root=True).then(command("chmod", "g+r" if place == path else "g+x", place))
    denial = f"{path}: cannot be read by the user {user}."
    raise ConfigError(Message(t"{denial} Run: {run}"))


def _find_denied(modes: Mapping[Path, int], account: Account, groups: Sequence[int] = ()) -> Path | None:
    """Return the first path to which a user lacks the access. Raises LookupTimeout."""

    def find(*more_groups: int) -> Path | None:
        with _acting_as(account, [*groups, *more_groups]):
            return next((path for path, mode in modes.items() if not os.access(path, mode, effective_ids=True)), None)

    # The user's other groups seldom matter, and their look-up waits for a directory service.
    return find() and find(*list_groups(account.name))


@contextmanager
def _acting_as(account: Account, more_groups: Sequence[int]) -> Iterator[None]:
    """Use the file permissions of another user in this thread. The other threads stay root, unlike with seteuid(2)."""
    libc = ctypes.CDLL(None)
    group, groups = os.getegid(), os.getgroups()
    os.setgroups([account.gid, *more_groups])
    os.setegid(account.gid)
    libc.setfsuid(account.uid)
    try:
        yield
    finally:
        libc.setfsuid(0)
        os.setegid(group)
        os.setgroups(groups)
