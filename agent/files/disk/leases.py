"""Leases show whether a process uses a file. See fcntl(2), F_SETLEASE.

The kernel grants a write lease only if no process has the file open, mapped, loop-mounted or as swap space.
"""

import errno
import fcntl
import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path
from types import TracebackType

from msgspec.structs import replace

from agent.base.text.advice import command
from agent.files.disk.permission_problems import attribute_problem, read_problem
from agent.files.disk.store_root import FILE_FLAGS, REMOVED_ERRORS, StoreRoot, is_io_error
from agent.files.disk.syscalls import BTRFS, CIFS, EXT4, NFS, SMB2, TMPFS, XFS, read_attributes
from agent.files.file_entries import PRIVATE_FILE, Denial, DenialKind, FileStat, Obstacle

_TRUSTED_FILESYSTEMS = frozenset((EXT4, XFS, BTRFS, TMPFS))
"""The file systems on which a lease shows every user of a file (tests/files/disk/test_files_in_use.py)."""
_DELEGATING_FILESYSTEMS = frozenset((NFS, CIFS, SMB2))
"""These refuse a lease like that of an open file, unless the server has delegated the file to this client."""

IN_USE = Obstacle("is in use")
VANISHED = Obstacle("is not there any more")
CHANGED = Obstacle("has changed meanwhile")


class FileNotMovable(Exception):
    """A file cannot be moved."""

    def __init__(self, obstacle: Obstacle) -> None:
        super().__init__(obstacle.reason)
        self.obstacle = obstacle


def ignore_lease_breaks() -> None:
    """Ignore SIGIO, which the kernel sends when a process opens a leased file. Call this from the main thread."""
    signal.signal(signal.SIGIO, signal.SIG_IGN)


def has_reliable_leases(store: StoreRoot) -> bool:
    """Return whether a lease shows every user of a file in this store."""
    with suppress(OSError):
        if Path("/proc/sys/fs/leases-enable").read_text().strip() == "0":
            return False
    return store.filesystem_type in _TRUSTED_FILESYSTEMS


class Lease:
    """Takes a write lease on an open file, until the context ends. Raises FileNotMovable if the kernel refuses it.

    A process that opens the file meanwhile waits until the lease ends, for 45 seconds at most (fs.lease-break-time).
    A lease needs CAP_LEASE, or an own file.
    """

    def __init__(self, fd: int) -> None:
        self._fd = fd
        try:
            fcntl.fcntl(self._fd, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        except OSError as err:
            if err.errno == errno.EAGAIN:
                raise FileNotMovable(IN_USE) from err
            reason = f"counts as in use, since the kernel refuses a lease: {os.strerror(err.errno or 0)}"
            raise FileNotMovable(Obstacle.error(reason)) from err

    def __enter__(self) -> Lease:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, err: BaseException | None, trace: TracebackType | None
    ) -> None:
        with suppress(OSError):  # The kernel may have ended the lease.
            fcntl.fcntl(self._fd, fcntl.F_SETLEASE, fcntl.F_UNLCK)

    @property
    def is_broken(self) -> bool:
        """Return whether a process has tried to open or change the file since the lease was granted."""
        return fcntl.fcntl(self._fd, fcntl.F_GETLEASE) != fcntl.F_WRLCK


@contextmanager
def open_with_lease(store: StoreRoot, file: FileStat) -> Iterator[tuple[int, Lease | None]]:
    """Open a file and take a lease on it. The lease is None in a store that cannot tell whether the file is in use.

    Raises FileNotMovable if the file has changed, if a process uses it, or if an attribute forbids to move it.
    """
    try:
        directory, name = store.open_parent(file.filename)
        fd = os.open(name, FILE_FLAGS, dir_fd=directory)
    except OSError as err:
        raise FileNotMovable(_open_problem(store, file.filename, err)) from err
    try:
        if not is_unchanged(os.fstat(fd), file):
            raise FileNotMovable(CHANGED)
        attributes = read_attributes(fd)
        path = store.full_path(file.filename)
        if problem := attribute_problem(attributes, path):
            raise FileNotMovable(problem)
        if store.quota_project not in (None, attributes.project):
            reason = f"belongs to quota project {attributes.project}, and the trash to {store.quota_project}"
            chattr = command("chattr", "-p", str(store.quota_project), path, root=True)
            raise FileNotMovable(Obstacle.with_command(reason, chattr))
        lease = _take_lease(store, fd)
        with lease or nullcontext():
            yield fd, lease
    finally:
        os.close(fd)


def _take_lease(store: StoreRoot, fd: int) -> Lease | None:
    """Where leases are not reliable, the age of a file decides. Then only a sure sign of a user keeps it."""
    if store.filesystem_type in _DELEGATING_FILESYSTEMS:
        return None
    try:
        return Lease(fd)
    except FileNotMovable as err:
        if err.obstacle is IN_USE or has_reliable_leases(store):
            raise
        return None


def _open_problem(store: StoreRoot, filename: str, err: OSError) -> Obstacle:
    """Return why a file cannot be opened."""
    if err.errno in REMOVED_ERRORS:
        return VANISHED
    if err.errno == errno.EWOULDBLOCK:
        return IN_USE
    if err.errno == errno.EACCES:
        if _is_in_root_file_system(store, filename):
            return Obstacle(PRIVATE_FILE.text, is_error=True, denial=PRIVATE_FILE)
        with suppress(OSError):
            directory, name = store.open_parent(filename)
            status = os.stat(name, dir_fd=directory, follow_symlinks=False)
            problem = read_problem(store.full_path(filename), status, store.group)
            return replace(problem, denial=Denial(DenialKind.FILE, problem.text)) if "/" in filename else problem
    return Obstacle(f"cannot be opened: {err.strerror}", is_error=True, is_io_error=is_io_error(err))


def _is_in_root_file_system(store: StoreRoot, filename: str) -> bool:
    """Judge by directories. After a removal, the files by which a search recognizes a root are gone."""
    tops = (Path(store.path, parent) for parent in Path(filename).parents[:-1])
    return any(os.path.isdir(top / "etc") and os.path.isdir(top / "usr") for top in tops)


def is_unchanged(status: os.stat_result, file: FileStat) -> bool:
    """Return whether the file is still the same, with the same content."""
    now = (status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns, status.st_nlink)
    return now == (file.device, file.inode, file.size, file.mtime, file.ctime, file.link_count)
