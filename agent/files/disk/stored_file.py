"""Reads a regular file of the store. Clients choose `filename`, and a link may lead anywhere."""

import errno
import os
import stat
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path

from agent.base.checksums import BLOCK_BYTES, DEFAULT_ALGORITHM, Checksum, Hasher
from agent.base.disks.disks import Disks
from agent.base.errors import NotFound, Unavailable
from agent.base.text.advice import Message
from agent.files.disk.file_thread import FileThread
from agent.files.disk.permission_problems import read_problem
from agent.files.disk.store_root import FILE_FLAGS, REMOVED_ERRORS, StoreRoot, check_path, real_path
from agent.files.disk.symlinks import resolve_symlinks
from agent.files.disk.trash_directory import TRASH_NAME, path_in_trash
from agent.files.file_kinds import kernel_release
from agent.files.paths import escape_non_utf8


class OpenFile:
    """An open file of the store. Reads raise Unavailable."""

    def __init__(
        self, filename: str, fd: int, status: os.stat_result, directories: Sequence[Path], thread: FileThread
    ) -> None:
        """`directories` are those between the store and the file. For a removed file, they are its former ones."""
        self.filename = filename
        self.status = status
        """The status when it was opened."""
        self.size = status.st_size
        self.etag = f'"{status.st_ino:x}-{status.st_size:x}-{status.st_ctime_ns:x}"'
        """Changes with the content. Unlike the mtime, the ctime also shows a `cp -p` over the file."""
        self.failure: Unavailable | None = None
        """The last error that the disk gave."""
        self._fd = fd
        self._directories = directories
        self._thread = thread

    async def blocks(self, start: int, end: int, hashers: Sequence[Hasher] = ()) -> AsyncGenerator[bytes]:
        """Yield the bytes from `start` up to `end`, in blocks. The file's thread passes each to `hashers` first."""
        while start < end:
            block = await self._read(start, min(BLOCK_BYTES, end - start), hashers)
            start += len(block)
            yield block

    async def checksum(self, algorithm: str = DEFAULT_ALGORITHM) -> Checksum:
        """Hash the whole file."""
        hasher = Hasher(algorithm)
        async for _ in self.feed([hasher]):
            pass
        return hasher.checksum

    async def feed(self, hashers: Sequence[Hasher], *, from_disk: bool = False) -> AsyncGenerator[int]:
        """Hash the whole file, and yield the size of each block. With `from_disk`, it bypasses the page cache."""
        if from_disk:
            await self._thread.run(self._drop_cache)
        done = 0
        while done < self.size:
            size = len(await self._read(done, min(BLOCK_BYTES, self.size - done), hashers))
            done += size
            yield size

    async def read_kernel_release(self) -> str | None:
        """Return the release in the header of a kernel. None if there is none, or if it cannot be read."""
        with suppress(OSError):
            return await self._thread.run(lambda: kernel_release(lambda start, size: os.pread(self._fd, size, start)))
        return None

    async def is_private(self) -> bool:
        """Return whether its mode, or that of a directory between the store and it, keeps other users out.

        The store's own mode does not count: the other heads of a new one may still serve their stores directly.
        """
        if not self.status.st_mode & stat.S_IROTH:
            return True
        return await self._thread.run(lambda: any(map(_is_closed, self._directories)))

    async def make_readable(self) -> os.stat_result:
        """Let all users read the file, and return its new status. Raises OSError."""

        def work() -> os.stat_result:
            os.fchmod(self._fd, stat.S_IMODE(self.status.st_mode) | stat.S_IROTH)
            return os.fstat(self._fd)

        return await self._thread.run(work)

    def _drop_cache(self) -> None:
        with suppress(OSError):  # The kernel drops only pages that are written. A read-only disk has no others.
            os.fdatasync(self._fd)
        with suppress(OSError):
            os.posix_fadvise(self._fd, 0, 0, os.POSIX_FADV_DONTNEED)

    async def _read(self, offset: int, length: int, hashers: Sequence[Hasher]) -> bytes:
        def work() -> bytes:
            block = os.pread(self._fd, length, offset)
            for hasher in hashers:
                hasher.update(block)
            return block

        try:
            if block := await self._thread.run(work):
                return block
        except OSError as err:
            self.failure = _read_error(self.filename, err)
            raise self.failure.copy() from err
        raise Unavailable(f"cannot read {escape_non_utf8(self.filename)}: it has become shorter", code="changed")


@asynccontextmanager
async def open_stored_file(
    disks: Disks, root: Path, filename: str, trash_slot: str | None = None
) -> AsyncIterator[OpenFile]:
    """Open a regular file in the store, also through links that stay in it. Hidden files and the trash do not count.

    With `trash_slot`, it opens a removed file. Raises NotFound (`no-file`) for anything else, and Unavailable.
    """
    thread = FileThread(disks)
    opened: list[int] = []
    try:
        try:
            path, status = await thread.run(partial(_open, root, filename, trash_slot, opened.append))
        except OSError as err:
            raise _read_error(filename, err) from err
        directories = [root / parent for parent in Path(path).parents[:-1]]
        yield OpenFile(filename, opened[0], status, directories, thread)
    finally:
        await thread.close(lambda: os.close(opened[0]) if opened else None)


def read_file_start(store: StoreRoot, filename: str, length: int) -> bytes:
    """Return at most so many bytes of a file that `open_stored_file` would open. Blocks, and raises as that does."""
    descriptors: list[int] = []
    try:
        _, status = _open_in(store, filename, None, descriptors.append)
        return os.pread(descriptors[0], min(status.st_size, length), 0)
    except OSError as err:
        raise _read_error(filename, err) from err
    finally:
        for fd in descriptors:
            os.close(fd)


def _open(root: Path, filename: str, trash_slot: str | None, keep: Callable[[int], None]) -> tuple[str, os.stat_result]:
    with StoreRoot(root) as store:
        return _open_in(store, filename, trash_slot, keep)


def _open_in(
    store: StoreRoot, filename: str, trash_slot: str | None, keep: Callable[[int], None]
) -> tuple[str, os.stat_result]:
    """Open the file, and pass its descriptor to `keep`: a cancelled caller gets no result.

    Returns its name with the links resolved, and its status.
    """
    shown = escape_non_utf8(filename)
    not_regular = NotFound(f"{shown} is not a regular file inside the store of this head", code="no-file")
    try:
        path = check_path(filename)
        if trash_slot is None and real_path(store.full_path(path)) != store.full_path(path):
            path = resolve_symlinks(store, [filename]).get(filename, "")
        if not path or "/." in f"/{path}":
            raise not_regular
        resolved = path
        if trash_slot is not None:
            path = f"{TRASH_NAME}/{path_in_trash(trash_slot, path)}"
        directory, name = store.open_parent(path)  # It follows no link that was made meanwhile.
        status = os.stat(name, dir_fd=directory, follow_symlinks=False)
        if not stat.S_ISREG(status.st_mode):
            raise not_regular  # Even to open a device can have an effect.
        try:
            keep(fd := os.open(name, FILE_FLAGS, dir_fd=directory))
        except PermissionError as err:
            problem = read_problem(store.full_path(path), status, store.group)
            raise Unavailable(Message(t"{shown} {problem}"), code="unreadable") from err
    except OSError as err:
        if err.errno in (*REMOVED_ERRORS, errno.ENAMETOOLONG):
            raise NotFound(f"{shown} is not in the store of this head", code="no-file") from err
        raise
    if not stat.S_ISREG((status := os.fstat(fd)).st_mode):
        raise not_regular
    return resolved, status


def _is_closed(directory: Path) -> bool:
    try:
        return not directory.stat().st_mode & stat.S_IXOTH
    except OSError:  # The directory of a removed file may be gone.
        return False


def _read_error(filename: str, err: OSError) -> Unavailable:
    return Unavailable(f"cannot read {escape_non_utf8(filename)} in the file store: {err.strerror}")
