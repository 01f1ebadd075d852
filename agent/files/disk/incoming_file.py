"""A file that arrives in the store, by an upload or from another head. It gets its name only when it is whole."""

import asyncio
import errno
import fcntl
import os
import stat
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from pathlib import Path

from agent.base.checksums import BLOCK_BYTES, DEFAULT_ALGORITHM, Checksum, Hasher
from agent.base.disks.disks import Disks
from agent.base.disks.mounts import NotMountedError, require_mounted
from agent.base.disks.usage import read_disk_usage
from agent.base.errors import Conflict, NoSpace, Unavailable
from agent.base.text.advice import Message, ctl
from agent.base.text.formatting import format_bytes
from agent.config.values import DiskShare
from agent.files.disk.file_thread import FileThread
from agent.files.disk.private_uploads import PRIVATE_MODE, grant_reading, list_admitted
from agent.files.disk.renames import move_own_file
from agent.files.disk.store_root import StoreRoot, check_path
from agent.files.disk.syscalls import allocate, try_lock
from agent.files.upload_names import is_upload_name

_MODE = 0o644
"""The site's web server reads the file as another user. The unit's umask would forbid that."""
_FLAGS = os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
_WRITEBACK_BYTES = 16 * BLOCK_BYTES
"""So much is written to the disk at once. One fsync of gigabytes would stall a database on the same disk."""
_FULL_ERRORS = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)
_MAKE_ROOM = Message(t"To see what takes the space: {ctl('files', 'usage')}")
_ALLOCATION = threading.Lock()
"""Two files that arrive at once must not count on the same free space."""
_PROMISED: dict[int, int] = {}
"""The size to which each open file will grow, by its descriptor, if its file system could not set the space aside."""


class IncomingFile:
    """Made by `receive_file`. Call `write` for all data, then `finish`, then `rename`.

    All methods raise NoSpace and Unavailable.
    """

    def __init__(
        self, disks: Disks, root: Path, temporary: str, reserve: DiskShare, algorithm: str, *, resumable: bool
    ) -> None:
        self.size = 0
        """The bytes so far, with those of an earlier attempt."""
        self.is_private = False
        """Whether other users may not read the file once it has its name. Until then, only the agent may."""
        self._root = root
        self._temporary = temporary
        self._reserve = reserve
        self._keeps_part = resumable
        self._hasher = Hasher(algorithm)
        self._thread = FileThread(disks)
        self._pieces: list[bytes] = []
        self._submitted = 0
        self._writing: asyncio.Future[None] | None = None
        # Only the thread uses the following.
        self._opened = ExitStack()
        self._store: StoreRoot
        self._fd = -1
        self._written = self._allocated = self._flushed = 0
        self._is_temporary = False

    async def write(self, data: bytes) -> None:
        """Append data. One block is written and hashed while the next one arrives."""
        self._pieces.append(data)
        self.size += len(data)
        if self.size - self._submitted >= BLOCK_BYTES:
            await self._submit()

    async def finish(self) -> Checksum:
        """Write everything to the disk. Returns the checksum of the whole file."""
        await self._submit()
        await self._wait()
        await self._run(lambda: os.fsync(self._fd))
        return self._hasher.checksum

    async def rename(self, filename: str) -> os.stat_result:
        """Give the file its name, durably, and create its directories. Raises Conflict (`exists`) if it is taken."""
        with self._explained():
            return await self._thread.run(lambda: self._rename(filename))

    def discard(self) -> None:
        """Do not keep a resumable file, for example because its checksum is wrong."""
        self._keeps_part = False

    async def _begin(self, size: int | None) -> None:
        await self._run(lambda: self._open(size))
        while self.size < self._written:
            await self._run(self._hash_earlier_block)
        self._submitted = self.size

    async def _end(self) -> None:
        with suppress(NoSpace, Unavailable):  # Only after another error is there anything left to write.
            if self._keeps_part and self._pieces:
                await self._submit()
            await self._wait()

    async def _submit(self) -> None:
        await self._wait()
        pieces, self._pieces, self._submitted = self._pieces, [], self.size
        self._writing = self._thread.run(lambda: self._append(b"".join(pieces)))

    async def _wait(self) -> None:
        if self._writing is not None:
            with self._explained():
                await asyncio.shield(self._writing)  # It stays, so that nothing is appended after a failure.

    async def _run(self, work: Callable[[], None]) -> None:
        with self._explained():
            await self._thread.run(work)

    @contextmanager
    def _explained(self) -> Iterator[None]:
        try:
            yield
        except NotMountedError as err:
            raise Unavailable(
                Message(t"cannot write to the file store: {err.mount.problem}"), code="not-mounted"
            ) from err
        except OSError as err:
            reason = Message(t"cannot write to the file store {self._root}: {err.strerror}")
            if err.errno in _FULL_ERRORS:
                raise NoSpace(Message(t"{reason}. {_MAKE_ROOM}")) from err
            raise Unavailable(Message(t"{reason}. To see why: {ctl('doctor')}")) from err

    def _open(self, size: int | None) -> None:
        require_mounted(self._root)
        self._store = self._opened.enter_context(StoreRoot(self._root))
        directory, name = self._store.open_parent(check_path(self._temporary), make=True)
        self._fd = os.open(name, _FLAGS if self._keeps_part else _FLAGS | os.O_EXCL, 0o600, dir_fd=directory)
        self._opened.callback(self._close_file)
        if not try_lock(self._fd, fcntl.LOCK_EX):
            raise Conflict(f"another transfer writes {self._temporary}", code="busy")
        status = os.fstat(self._fd)
        if not stat.S_ISREG(status.st_mode) or status.st_nlink != 1:
            raise Conflict(f"{self._store.full_path(self._temporary)} is in the way. Remove it", code="exists")
        self._is_temporary = True
        self._written = self._flushed = self._allocated = status.st_size if status.st_size <= (size or 0) else 0
        os.ftruncate(self._fd, self._written)  # This also frees what a killed process has allocated.
        self._make_room(size or 0)

    def _hash_earlier_block(self) -> None:
        if not (block := os.pread(self._fd, min(BLOCK_BYTES, self._written - self.size), self.size)):
            raise OSError(errno.ESTALE, os.strerror(errno.ESTALE))
        self._hasher.update(block)
        self.size += len(block)

    def _make_room(self, size: int) -> None:
        """Take the space for a file of this size from the disk, unless the reserve would suffer."""
        if (needed := size - self._allocated) <= 0:
            return
        with _ALLOCATION:
            self._check_room(needed, _count_promised(os.fstat(self._store.fd).st_dev))
            if self._fd in _PROMISED or not allocate(self._fd, self._allocated, needed):
                _PROMISED[self._fd] = size
        self._allocated = size

    def _check_room(self, needed: int, promised: int = 0) -> None:
        disk = read_disk_usage(self._store.fd)  # XFS shows a project quota only for a directory.
        free, reserve = max(0, disk.free - promised), self._reserve.bytes_of(disk.size)
        if disk.size and needed > free - reserve:
            need = format_bytes(needed) + (" more" if self._allocated else "")
            raise NoSpace(
                Message(
                    t"the file does not fit: it needs {need}, and {self._root} has {format_bytes(free)} free, of "
                    t"which [files] reserve keeps {format_bytes(reserve)}. {_MAKE_ROOM}"
                )
            )

    def _append(self, block: bytes) -> None:
        self._make_room(self._written + len(block))
        if self._fd in _PROMISED:  # Other programs and other heads know nothing of the promise.
            self._check_room(len(block))
        rest = memoryview(block)
        while rest:
            count = os.pwrite(self._fd, rest, self._written)
            self._written += count
            rest = rest[count:]
        if self._written - self._flushed >= _WRITEBACK_BYTES:  # The advice starts the writeback, and does not wait.
            os.posix_fadvise(self._fd, self._flushed, self._written - self._flushed, os.POSIX_FADV_DONTNEED)
            self._flushed = self._written
        self._hasher.update(block)

    def _rename(self, filename: str) -> os.stat_result:
        require_mounted((self._root / filename).parent)
        if self._fd >= 0:  # Otherwise an earlier attempt has set the mode, and closed the file.
            os.fchmod(self._fd, PRIVATE_MODE if self.is_private else _MODE)
            if is_upload_name(filename):
                with suppress(OSError):  # Without ACLs, only the store's group reads a private upload.
                    grant_reading(self._fd, list_admitted(self._store), is_new=True)
            os.fsync(self._fd)
        with ExitStack() as stack:
            directory, temporary = self._store.open_parent(self._temporary)
            stack.callback(os.close, source := os.dup(directory))
            target, name = self._store.open_parent(check_path(filename), make=True)
            try:
                self._move(temporary, source, name, target)
            except FileExistsError:
                raise Conflict(f"{filename} exists in the file store", code="exists") from None
            self._is_temporary = False
            status = os.stat(name, dir_fd=target, follow_symlinks=False) if self._fd < 0 else os.fstat(self._fd)
        while filename:  # Each directory on the way may be new.
            os.fsync(self._store.open_parent(filename)[0])
            filename = filename.rpartition("/")[0]
        return status

    def _move(self, temporary: str, source: int, name: str, target: int) -> None:
        """BeeGFS moves no open file to another directory. After its EBUSY, close the file and retry once."""
        try:
            move_own_file(temporary, source, name, target, self._close_file)
        except OSError as err:
            if err.errno != errno.EBUSY or self._fd < 0:
                raise
            written = os.fstat(self._fd)
            self._close_file()  # This ends the lock. It may also set the times, so they cannot be compared.
            found = os.stat(temporary, dir_fd=source, follow_symlinks=False)
            if not os.path.samestat(found, written) or found.st_size != written.st_size:
                raise Conflict(f"{self._temporary} has changed meanwhile", code="busy") from err
            move_own_file(temporary, source, name, target)

    def _close_file(self) -> None:
        fd, self._fd = self._fd, -1
        if fd >= 0:
            with _ALLOCATION:
                _PROMISED.pop(fd, None)
            os.close(fd)

    def _close(self) -> None:
        with suppress(OSError), self._opened:  # What stays is a leftover, which `cw-headctl files unused` lists.
            if self._is_temporary and self._keeps_part and self._written:
                os.ftruncate(self._fd, self._written)
            elif self._is_temporary:
                directory, name = self._store.open_parent(self._temporary)
                os.unlink(name, dir_fd=directory)


@asynccontextmanager
async def receive_file(
    disks: Disks,
    root: Path,
    temporary: str,
    size: int | None,
    reserve: DiskShare,
    *,
    algorithm: str = DEFAULT_ALGORITHM,
    resumable: bool = False,
) -> AsyncIterator[IncomingFile]:
    """Open a temporary file in the store, and take the space for `size` bytes. None: the size is not known.

    `temporary` must be like `.NAME.part`, which the scan takes for a leftover when no process has it open. Without a
    rename the file is removed at the end, unless it is `resumable`. Then the next call with the same name and a size
    continues it at `IncomingFile.size`.

    Raises NoSpace, Unavailable, and Conflict (`busy`) if another transfer has this name.
    """
    file = IncomingFile(disks, root, temporary, reserve, algorithm, resumable=resumable)
    try:
        await file._begin(size)
        yield file
    except Exception:
        await file._end()
        raise
    else:
        await file._end()
    finally:
        await file._thread.close(file._close)


def _count_promised(device: int) -> int:
    """Return the bytes that open files have yet to write to this disk. On NFS, fstat first sends what is written."""
    total = 0
    for fd, size in _PROMISED.items():
        with suppress(OSError):  # That is the error of another transfer.
            status = os.fstat(fd)
            total += max(0, size - status.st_size) if status.st_dev == device else 0
    return total
