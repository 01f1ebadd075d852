"""Resolves the symbolic links of the file store."""

import errno
import os
import posixpath
import stat
from collections.abc import Callable, Sequence
from functools import cache, partial

from agent.files.disk.store_root import StoreRoot, is_io_error, path_in_store, real_path
from agent.files.file_store import OnIOError, ignore_io_error


def resolve_symlinks(store: StoreRoot, links: Sequence[str], on_error: OnIOError = ignore_io_error) -> dict[str, str]:
    """Return the path in the store to which each link leads, also through other links. Leaves out links that lead out.

    A link to the root has the path "".
    """
    status = os.fstat(store.fd)
    real_directory = cache(partial(os.path.realpath, strict=True))
    targets = {}
    for link in links:
        try:
            path = _follow_link(store.full_path(link), real_directory)
        except (OSError, RecursionError) as err:
            if isinstance(err, OSError) and _is_error_of_store(store, err):
                on_error(link, err)
            path = real_path(store.full_path(link))  # A missing target may be in the trash, or on another head.
        target = path_in_store(path, store.path, status)
        if target is not None and target != link:  # The target of an endless link is itself.
            targets[link] = target
    return targets


def _follow_link(link: str, real_directory: Callable[[str], str]) -> str:
    """As a strict `realpath`, which would examine each directory above each of the thousands of links of a system."""
    directory, _, name = posixpath.join(link.rpartition("/")[0], os.readlink(link)).rpartition("/")
    target = posixpath.join(real_directory(directory or "/"), name)
    if name not in ("", ".", "..") and not stat.S_ISLNK(os.lstat(target).st_mode):
        return target
    return os.path.realpath(link, strict=True)


def _is_error_of_store(store: StoreRoot, err: OSError) -> bool:
    """An error of another file system, such as a stale NFS mount, hides no file that the agent could remove."""
    if err.errno == errno.EINVAL or not is_io_error(err):  # EINVAL: it is no link.
        return False
    path = f"{err.filename}/"
    is_mounted = any(path.startswith(f"{store.full_path(mount)}/") for mount in store.mounts)
    return path.startswith(f"{store.path}/") and not is_mounted
