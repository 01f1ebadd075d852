"""fuse_server.py SOURCE POINT HABITS: mounts a directory with the habits of another file system.

It runs in the distribution's Python. `network_disk.py` describes the habits, which it passes as JSON.
"""

import errno
import json
import os
import sys
import time
from itertools import accumulate

import fusepy

_CLOCK_REALTIME_COARSE = 5
_COPIED_FIELDS = ("st_ino", "st_mode", "st_nlink", "st_uid", "st_gid", "st_size", "st_blocks")
_COUNTS = {"f_blocks": 10**6, "f_bfree": 9 * 10**5, "f_bavail": 9 * 10**5, "f_files": 1000, "f_ffree": 950}


class Past:
    """Lets time pass without a change of the clock: all that has happened so far moves into the past."""

    def __init__(self) -> None:
        self._steps: list[tuple[int, int]] = []

    def extend(self, nanoseconds: int) -> None:
        now = time.time_ns()
        self._steps.append((now, nanoseconds))
        while time.clock_gettime_ns(_CLOCK_REALTIME_COARSE) <= now:  # Files get their times from this clock.
            os.sched_yield()

    def to_shown(self, real: int) -> int:
        return real - sum(length for start, length in self._steps if real <= start)

    def to_real(self, shown: int) -> int:
        offsets = accumulate((length for _, length in reversed(self._steps)), initial=0)
        return next(shown + offset for offset in offsets if self.to_shown(shown + offset) == shown)


class Server(fusepy.Operations):
    use_ns = True
    getxattr = None
    chmod = staticmethod(os.chmod)
    mkdir = staticmethod(os.mkdir)
    rmdir = staticmethod(os.rmdir)
    unlink = staticmethod(os.unlink)

    def __init__(self, source: str, habits: dict) -> None:
        self._source = source
        self._habits = habits
        self._past = Past()
        self._open_inodes: dict[int, int] = {}
        self._ctimes_before_rename: dict[tuple[int, int], int] = {}

    def __call__(self, operation, path, *arguments):
        return super().__call__(operation, self._source + (path or ""), *arguments)

    def init(self, _path):
        os.write(1, b"mounted\n")

    def setxattr(self, _path, _name, seconds, *_options):
        """Any attribute lets time pass."""
        self._past.extend(int(seconds) * 10**9)

    def statfs(self, _path):
        return {"f_bsize": 4096, "f_frsize": 4096, "f_namemax": 255, **_COUNTS, **self._habits["counts"]}

    def getattr(self, path, _handle=None):
        status = os.lstat(path)
        times = {
            "st_mtime": self._past.to_shown(status.st_mtime_ns),
            "st_ctime": self._past.to_shown(self._ctime(status)),
        }
        return {name: getattr(status, name) for name in _COPIED_FIELDS} | times

    def utimens(self, path, times):
        os.utime(path, ns=(0, self._past.to_real(times[1])))

    def readdir(self, path, _handle):
        return [".", "..", *os.listdir(path)]

    def rename(self, path, new):
        target = self._source + new
        before = os.lstat(path)
        if self._is_pinned(path, target) and before.st_ino in self._open_inodes.values():
            raise fusepy.FuseOSError(errno.EBUSY)
        os.rename(path, target)
        if self._habits["rename_keeps_ctime"]:
            self._ctimes_before_rename[before.st_ino, os.lstat(target).st_ctime_ns] = self._ctime(before)

    def link(self, path, existing):
        if self._is_pinned(self._source + existing, path):
            raise fusepy.FuseOSError(errno.EPERM)
        os.link(self._source + existing, path)

    def open(self, path, flags, mode=0):
        handle = os.open(path, flags, mode)
        if flags:  # Without any, the kernel opens the file for an ioctl of its own, and sends no flush.
            self._open_inodes[handle] = os.fstat(handle).st_ino
        return handle

    def create(self, path, mode):
        return self.open(path, os.O_RDWR | os.O_CREAT, mode)

    def flush(self, _path, handle):
        """Unlike `release`, this arrives before close(2) returns."""
        self._open_inodes.pop(handle, None)

    def release(self, _path, handle):
        self._open_inodes.pop(handle, None)
        os.close(handle)

    def read(self, _path, size, offset, handle):
        return os.pread(handle, size, offset)

    def write(self, _path, data, offset, handle):
        return os.pwrite(handle, data, offset)

    def truncate(self, path, length, _handle=None):
        os.truncate(path, length)

    def _ctime(self, status: os.stat_result) -> int:
        if self._habits["ctime_is_mtime"]:
            return status.st_mtime_ns
        return self._ctimes_before_rename.get((status.st_ino, status.st_ctime_ns), status.st_ctime_ns)

    def _is_pinned(self, source: str, target: str) -> bool:
        return self._habits["pins_to_directory"] and os.path.dirname(source) != os.path.dirname(target)


if __name__ == "__main__":
    server = Server(sys.argv[1], json.loads(sys.argv[3]))
    uncached = {"attr_timeout": 0, "entry_timeout": 0}
    fusepy.FUSE(server, sys.argv[2], foreground=True, nothreads=True, use_ino=True, hard_remove=True, **uncached)
