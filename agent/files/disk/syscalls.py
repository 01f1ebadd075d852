"""System calls that Python does not have: renameat2, fallocate, statfs, statx, inode attributes and extents."""

import ctypes
import errno
import fcntl
import os
import struct
from typing import NamedTuple

_LIBC = ctypes.CDLL(None, use_errno=True)
_LIBC.renameat2.argtypes = (ctypes.c_int, ctypes.c_char_p, ctypes.c_int, ctypes.c_char_p, ctypes.c_uint)
_LIBC.fstatfs.argtypes = (ctypes.c_int, ctypes.c_char_p)
_LIBC.fallocate64.argtypes = (ctypes.c_int, ctypes.c_int, ctypes.c_int64, ctypes.c_int64)
_LIBC.statx.argtypes = (ctypes.c_int, ctypes.c_char_p, ctypes.c_int, ctypes.c_uint, ctypes.c_char_p)
_RENAME_NOREPLACE = 1
_FALLOC_FL_KEEP_SIZE = 1

EXT4, TMPFS, XFS, BTRFS = 0xEF53, 0x01021994, 0x58465342, 0x9123683E
ZFS = 0x2FC12FC1
NFS, CIFS, SMB2 = 0x6969, 0xFF534D42, 0xFE534D42
"""Values of f_type (statfs(2))."""

_AT_EMPTY_PATH = 0x1000
_STATX_BTIME = 0x800
_STATX = struct.Struct("=I76xqI164x")  # the fields that are known, and the birth in seconds and nanoseconds

_FS_IOC_FSGETXATTR = 0x801C581F
_FSXATTR = struct.Struct("=IIIII8x")  # flags, extent size, extents, project, copy-on-write extent size
_IMMUTABLE, _APPEND_ONLY, _INHERITS_PROJECT = 0x8, 0x10, 0x200

_FS_IOC_FIEMAP = 0xC020660B
_FIEMAP = struct.Struct("=QQIIII")  # start, length, flags, extents found, extents wanted, reserved
_EXTENT = struct.Struct("=QQQ16xI12x")  # start in the file, start on the disk, length, flags
_EXTENT_SHARED = 0x2000
_MAX_EXTENTS = 1000
_MAX_EXTENT_CALLS = 100


def rename_noreplace(source: str, source_dir: int, target: str, target_dir: int) -> None:
    """Rename a file. Raises FileExistsError if `target` exists, or another OSError."""
    result = _LIBC.renameat2(source_dir, os.fsencode(source), target_dir, os.fsencode(target), _RENAME_NOREPLACE)
    _raise_on_error(result)


def allocate(fd: int, offset: int, length: int) -> bool:
    """Take space for a part of an open file, but keep its size. Returns False if its file system cannot do that."""
    result: int = _LIBC.fallocate64(fd, _FALLOC_FL_KEEP_SIZE, offset, length)
    if ctypes.get_errno() not in (errno.EOPNOTSUPP, errno.ENOSYS, errno.EINTR):
        _raise_on_error(result)
    return result == 0


def try_lock(fd: int, kind: int) -> bool:
    """Call flock(2). Returns False if somebody else has the lock. On a mount without locks, nobody has."""
    try:
        fcntl.flock(fd, kind | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    except OSError as err:
        if err.errno not in (errno.ENOLCK, errno.ENOSYS, errno.EOPNOTSUPP):
            raise
    return True


def filesystem_type(fd: int) -> int:
    """Return the f_type of the file system of an open file. Raises OSError."""
    # struct statfs is 120 bytes on 64-bit Linux and begins with f_type, a long.
    buffer = ctypes.create_string_buffer(256)
    _raise_on_error(_LIBC.fstatfs(fd, buffer))
    return int.from_bytes(buffer.raw[: ctypes.sizeof(ctypes.c_long)], "little") & 0xFFFFFFFF


def birth_time(fd: int) -> int | None:
    """Return when an open file was created, in nanoseconds, or None if its file system does not report that."""
    buffer = ctypes.create_string_buffer(_STATX.size)
    if _LIBC.statx(fd, b"", _AT_EMPTY_PATH, _STATX_BTIME, buffer) != 0:
        return None
    known, seconds, nanoseconds = _STATX.unpack(buffer.raw)
    return seconds * 10**9 + nanoseconds if known & _STATX_BTIME else None


def sync_filesystem(fd: int) -> None:
    """Write the file system of an open file to the disk (syncfs(2))."""
    _LIBC.syncfs(fd)


def _raise_on_error(result: int) -> None:
    if result != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))


class InodeAttributes(NamedTuple):
    """The attributes of a file or directory that can forbid a rename."""

    immutable: bool = False
    append_only: bool = False
    project: int = 0
    """The quota project."""
    inherits_project: bool = False
    """True if a directory accepts only files of its own project."""


def read_attributes(fd: int) -> InodeAttributes:
    """Return the attributes of an open file. On a file system without attributes these are the defaults."""
    buffer = bytearray(_FSXATTR.size)
    try:
        fcntl.ioctl(fd, _FS_IOC_FSGETXATTR, buffer)
    except OSError:
        return InodeAttributes()
    flags, _, _, project, _ = _FSXATTR.unpack(buffer)
    return InodeAttributes(
        bool(flags & _IMMUTABLE), bool(flags & _APPEND_ONLY), project, bool(flags & _INHERITS_PROJECT)
    )


def shared_bytes(fd: int, allocated: int) -> int:
    """Return how many of the `allocated` bytes of an open file are in extents that other files share.

    For a file with more than 1000 extents, this is an estimate from the first 1000.
    """
    extents = _read_extents(fd, 0)
    shared = sum(length for _, _, length, flags in extents if flags & _EXTENT_SHARED)
    return allocated * shared // sum(length for _, _, length, _ in extents) if shared else 0


def shared_extents(fd: int) -> tuple[tuple[int, int], ...]:
    """Return the start on the disk and the length of each shared extent among the first 100,000 of an open file."""
    shared, offset = list[tuple[int, int]](), 0
    for _ in range(_MAX_EXTENT_CALLS):
        extents = _read_extents(fd, offset)
        shared += [(start, length) for _, start, length, flags in extents if flags & _EXTENT_SHARED]
        if len(extents) < _MAX_EXTENTS:
            break
        offset = extents[-1][0] + extents[-1][2]
    return tuple(shared)


def _read_extents(fd: int, offset: int) -> list[tuple[int, ...]]:
    """Return the next extents from an offset in the file, or none if the file system does not report them."""
    buffer = bytearray(_FIEMAP.size + _MAX_EXTENTS * _EXTENT.size)
    _FIEMAP.pack_into(buffer, 0, offset, 2**64 - 1 - offset, 0, 0, _MAX_EXTENTS, 0)
    try:
        fcntl.ioctl(fd, _FS_IOC_FIEMAP, buffer)
    except OSError:
        return []
    count = _FIEMAP.unpack_from(buffer)[3]
    return [_EXTENT.unpack_from(buffer, _FIEMAP.size + number * _EXTENT.size) for number in range(count)]
