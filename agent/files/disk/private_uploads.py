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

from agent.base.disks.acls import EXECUTE, READ, Subject, Tag, convert_mode, read_acl, write_acl
from agent.files.disk.store_root import StoreRoot
from agent.files.upload_names import is_upload_name

PRIVATE_MODE = 0o640

_PATH_FLAGS = os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC
"""A real open would break the lease of a running cleanup."""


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


def grant_all_uploads(store: StoreRoot, admitted: Set[Subject]) -> list[tuple[os.stat_result, os.stat_result]]:
    """Call `grant_reading` for each upload, and return the changed ones' status before and after. Raises OSError."""
    changes = []
    with os.scandir(store.path) as entries:
        names = [entry.name for entry in entries if is_upload_name(entry.name)]
    for name in names:
        with suppress(OSError):  # The file is gone, or cannot have an ACL.
            fd = os.open(name, _PATH_FLAGS, dir_fd=store.fd)
            try:
                before = os.fstat(fd)
                grant_reading(fd, admitted, is_new=False)
                if (after := os.fstat(fd)).st_ctime_ns != before.st_ctime_ns:
                    changes.append((before, after))
            finally:
                os.close(fd)
    return changes
