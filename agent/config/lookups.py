"""Looks up users and groups for a command, with a timeout: they may come from a directory service that hangs.

The C library has no timeout, and `os.getgrouplist` even blocks all threads. So getent(1) makes the calls,
unless /etc/passwd or /etc/group has the answer.
A directory that is down finds nothing, so None does not prove that an entry is gone.
"""

import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import NamedTuple

from agent.config.parser import ConfigError

_TIMEOUT = 15.0
"""Seconds. nslcd waits 10 for a server before it tries the next one."""


class LookupTimeout(ConfigError):
    """A look-up got no answer, so nothing is known."""


class Account(NamedTuple):
    """A user, and its primary group."""

    name: str
    uid: int
    gid: int


def find_user(user: str | int) -> Account | None:
    """Return the user with a name or a number. Raises LookupTimeout."""
    local = [account for account in _parse_users(_read("/etc/passwd")) if user in (account.name, account.uid)]
    return next(iter(local or _parse_users(_getent(f"the user {user}", "passwd", str(user)))), None)


def list_groups(user: str) -> list[int]:
    """Return the supplementary groups of a user. This asks the directory also for a local one. Raises LookupTimeout."""
    return [int(word) for word in _getent(f"the groups of {user}", "initgroups", user).split()[1:]]


def find_group_name(gid: int) -> str | None:
    """Return the name of a group. Raises LookupTimeout."""
    local = next((name for name, number in read_local_groups().items() if number == gid), None)
    return local or _getent(f"the group {gid}", "group", str(gid)).partition(":")[0] or None


def find_group_id(name: str) -> int | None:
    """Return the number of a group. Raises LookupTimeout."""
    local = read_local_groups()
    return local[name] if name in local else _parse_groups(_getent(f"the group {name}", "group", name)).get(name)


def find_directory_group_id(name: str) -> int | None:
    """Return the number of a group in the directory, even if a local group hides it. Raises LookupTimeout."""
    others = " ".join(list_directory_sources(name, _read("/etc/nsswitch.conf"), _read("/etc/group")))
    if not others:
        return None
    entry = _getent(f"the group {name}", f"--service=group:{others}", "group", name)
    return next(iter(_parse_groups(entry).values()), None)  # Active Directory may spell the name differently.


def list_directory_sources(name: str, nsswitch: str, group_file: str) -> list[str]:
    """Return the sources other than /etc/group that may have a group. The texts are those of the two files.

    `compat` asks the source of `group_compat`, if a line `+` or `+NAME` comes before any `-NAME` (nsswitch.conf(5)).
    """
    rule = re.search(rf"(?m)^(\+|[+-]{re.escape(name)})(:|$)", group_file)
    sources = []
    for source in _parse_sources(nsswitch, "group"):
        if source not in ("files", "compat"):
            sources.append(source)
        elif source == "compat" and rule and rule[1].startswith("+"):
            sources += _parse_sources(nsswitch, "group_compat") or ["nis"]
    return sources


def read_local_users() -> dict[str, int]:
    """Return the numbers of the users in /etc/passwd, by name."""
    return {account.name: account.uid for account in _parse_users(_read("/etc/passwd"))}


def read_local_groups() -> dict[str, int]:
    """Return the numbers of the groups in /etc/group, by name."""
    return _parse_groups(_read("/etc/group"))


def _parse_sources(nsswitch: str, database: str) -> list[str]:
    found = re.search(rf"(?m)^[ \t]*{database}[ \t]*:([^#\n]*)", nsswitch)
    return re.sub(r"\[.*?\]", " ", found[1]).split() if found else []


def _parse_users(text: str) -> list[Account]:
    entries = re.findall(r"(?m)^([^:\n]+):[^:\n]*:([0-9]+):([0-9]+):", text)
    return [Account(name, int(uid), int(gid)) for name, uid, gid in entries]


def _parse_groups(text: str) -> dict[str, int]:
    groups: dict[str, int] = {}
    for name, gid in re.findall(r"(?m)^([^:\n]+):[^:\n]*:([0-9]+)", text):
        groups.setdefault(name, int(gid))  # The first entry of a name counts.
    return groups


def _read(path: str) -> str:
    try:
        return Path(path).read_text(errors="replace")
    except FileNotFoundError:
        return ""


def _getent(what: str, *words: str) -> str:
    program = shutil.which("getent", path=os.defpath) or "getent"
    try:
        return subprocess.run(
            [program, *words], capture_output=True, text=True, errors="replace", timeout=_TIMEOUT, check=False
        ).stdout
    except subprocess.TimeoutExpired:
        raise LookupTimeout(f"the directory service did not answer the look-up of {what} in {_TIMEOUT:g} s") from None
