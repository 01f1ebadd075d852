"""Moves files without replacing others, also where RENAME_NOREPLACE does not exist, as on NFS. All block."""

import errno
import os
from collections.abc import Callable

from agent.files.disk.syscalls import rename_noreplace

_NO_LINK_ERRORS = (errno.EPERM, errno.EOPNOTSUPP, errno.ENOSYS, errno.EMLINK)
"""The file system has no hard links, or fs.protected_hardlinks forbids one to the file of another user."""


def move_in_one_step(source: str, source_dir: int, target: str, target_dir: int) -> None:
    """Move a file to a name that nobody else creates meanwhile. Raises FileExistsError, or another OSError.

    A link and an unlink would not do: they could delete a new file that has just taken the place of `source`.
    """
    if not _try_rename(source, source_dir, target, target_dir):
        _check_and_rename(source, source_dir, target, target_dir)


def move_own_file(
    source: str, source_dir: int, target: str, target_dir: int, before_unlink: Callable[[], None] = lambda: None
) -> None:
    """Move a file that nobody else replaces meanwhile. Raises FileExistsError, or another OSError.

    For a moment the file may have both names. Then `before_unlink` can close it: NFS keeps the name of an open file.
    """
    if _try_rename(source, source_dir, target, target_dir):
        return
    try:
        os.link(source, target, src_dir_fd=source_dir, dst_dir_fd=target_dir, follow_symlinks=False)
    except OSError as err:
        if err.errno not in _NO_LINK_ERRORS:
            raise
        _check_and_rename(source, source_dir, target, target_dir)
    else:
        before_unlink()
        os.unlink(source, dir_fd=source_dir)


def _try_rename(source: str, source_dir: int, target: str, target_dir: int) -> bool:
    """Return False if the file system or the kernel does not know RENAME_NOREPLACE."""
    try:
        rename_noreplace(source, source_dir, target, target_dir)
    except OSError as err:
        if err.errno in (errno.EINVAL, errno.ENOSYS, errno.EOPNOTSUPP):
            return False
        raise
    return True


def _check_and_rename(source: str, source_dir: int, target: str, target_dir: int) -> None:
    try:
        os.stat(target, dir_fd=target_dir, follow_symlinks=False)
    except FileNotFoundError:
        os.rename(source, target, src_dir_fd=source_dir, dst_dir_fd=target_dir)
    else:
        raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST))
