"""Lets those whom a closed store admits read its private uploads. All functions block.

An upload gets an ACL instead of the mode 0644, so it stays private when it is copied, or when the store is opened.
The copy of a registered file gets none: the site has chosen who may read that file. Nor does an upload get one later:
one that came into an open store, or from which the site has taken its ACL, stays closed.
"""

import os
import stat
from collections.abc import Set
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from agent.base.disks.acls import EXECUTE, READ, Subject, Tag, convert_mode, read_acl, write_acl
from agent.base.disks.listing import list_directories, list_entries
from agent.files.disk.store_root import StoreRoot
from agent.files.disk.trash_directory import TRASH_NAME
from agent.files.upload_names import is_upload_name

PRIVATE_MODE = 0o640

_PATH_FLAGS = os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC
"""A real open would break the lease of a running cleanup."""


class ReaderChanges(NamedTuple):
    """The result of `change_readers`."""

    files: list[tuple[os.stat_result, os.stat_result]]
    """The status of each changed file, before and after."""
    is_complete: bool


def is_selective(store: StoreRoot) -> bool:
    """Return False while the store is open to all, or its mask shuts out all its entries. Raises OSError."""
    return os.fstat(store.fd).st_mode & (stat.S_IXGRP | stat.S_IXOTH) == stat.S_IXGRP


def list_admitted(store: StoreRoot) -> frozenset[Subject]:
    """Return the users and groups that may enter a closed store. Empty if all users may. Raises OSError."""
    status = os.fstat(store.fd)
    if status.st_mode & stat.S_IXOTH:
        return frozenset()
    admitted = {Subject(Tag.USER, status.st_uid)} if status.st_uid else set()
    if status.st_mode & stat.S_IXGRP:  # With an ACL, the group's bits are its mask.
        for subject, permissions in (read_acl(store.fd) or convert_mode(status.st_mode)).items():
            if permissions & EXECUTE and subject.tag in (Tag.USER, Tag.GROUP):
                admitted.add(subject)
            elif permissions & EXECUTE and subject.tag is Tag.GROUP_OBJ:
                admitted.add(Subject(Tag.GROUP, status.st_gid))
    return frozenset(admitted)


def grant_reading(fd: int, admitted: Set[Subject], *, is_new: bool) -> None:
    """Add ACL entries to a private file of the agent. Another mode, or an existing entry, is the site's choice.

    In a closed store, a file that `is_new` always gets an ACL, so that those who are admitted later can be added.
    Raises OSError, also if the file system has no ACLs.
    """
    status = os.fstat(fd)
    if status.st_mode != stat.S_IFREG | PRIVATE_MODE or status.st_uid != os.geteuid():
        return
    path = Path(f"/proc/self/fd/{fd}")  # The calls for attributes refuse a descriptor with O_PATH.
    acl = read_acl(path)
    owners = {Subject(Tag.USER, status.st_uid), Subject(Tag.GROUP, status.st_gid)}
    missing = admitted - owners - acl.keys()
    if (is_new and admitted) or (acl and missing):
        write_acl(path, (acl or convert_mode(status.st_mode)) | dict.fromkeys(missing, READ))


def _revoke_reading(fd: int, removed: Set[Subject]) -> None:
    """Remove the entries that `grant_reading` has made. One with other rights is the site's. Raises OSError."""
    status = os.fstat(fd)
    if not stat.S_ISREG(status.st_mode) or status.st_mode & stat.S_IROTH or status.st_uid != os.geteuid():
        return
    path = Path(f"/proc/self/fd/{fd}")
    acl = read_acl(path)
    kept = {subject: rights for subject, rights in acl.items() if subject not in removed or rights != READ}
    if kept != acl:
        write_acl(path, kept)


def change_readers(store: StoreRoot, *, added: Set[Subject], removed: Set[Subject]) -> ReaderChanges:
    """Change the ACL of each private upload that has one. Raises OSError."""
    changed = []
    is_complete = True
    for path in _list_uploads(store):
        try:
            directory, name = store.open_parent(path)
            fd = os.open(name, _PATH_FLAGS, dir_fd=directory)
            try:
                before = os.fstat(fd)
                _revoke_reading(fd, removed)
                grant_reading(fd, added, is_new=False)
                if (after := os.fstat(fd)).st_ctime_ns != before.st_ctime_ns:
                    changed.append((before, after))
            finally:
                os.close(fd)
        except PermissionError:
            pass  # The site has made the file immutable.
        except OSError:  # A file that is gone may have moved into the trash, or out of it.
            is_complete = False
    return ReaderChanges(changed, is_complete)


def _list_uploads(store: StoreRoot) -> list[str]:
    """Return their paths. Those in the trash may return."""
    with os.scandir(store.path) as entries:
        paths = [entry.name for entry in entries]
    with suppress(PermissionError):  # The agent restores nothing from a trash or a slot that it may not read.
        for slot in list_directories(Path(store.path, TRASH_NAME)):
            with suppress(PermissionError):
                paths += (f"{TRASH_NAME}/{slot.name}/{file.name}" for file in list_entries(slot))
    return [path for path in paths if is_upload_name(os.path.basename(path))]
