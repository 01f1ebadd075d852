"""The paths in the store that this head mounts or exports. Each is a guess, and counts only on this head.

A line may have a password. So nothing of it leaves this module but its number, and a path that the store has.
"""

from __future__ import annotations

import asyncio
import errno
import stat
from codecs import BOM_UTF8
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from agent.base.disks.disks import Disks
from agent.base.errors import Unavailable
from agent.base.probe import HANG_TIMEOUT
from agent.base.text.advice import Message, command
from agent.base.threads import Threads
from agent.files.file_store import REFERENCES_UNKNOWN
from agent.files.paths import escape_non_utf8
from agent.files.references.graph import HOST_FILE, Source
from agent.files.references.match.edge import Edge, Match
from agent.files.references.match.store_index import StoreIndex
from agent.files.references.roots.host_formats import NumberedPaths, iter_exports, iter_fstab_sources, iter_unit_sources
from agent.files.references.roots.host_paths import StoreLocator
from agent.files.references.texts.reader import MAX_FILE_SIZE, Unread
from agent.files.references.words.word import Scan
from agent.files.typed_names import store_paths
from agent.files.wire import FileReferrer, UnreadText

_ABSENT = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)

_Parse = Callable[[bytes], NumberedPaths]


class HostEntry(NamedTuple):
    """A line of a host file, and the path in the store to which it leads."""

    file: str
    line: int
    path: str


class HostReferences(NamedTuple):
    """`unread` has files and directories, with their absolute paths."""

    entries: Sequence[HostEntry] = ()
    unread: Sequence[UnreadText] = ()


class HostFiles:
    """Reads fstab, the mount units and the exports below `etc`. `timeout` is in seconds."""

    def __init__(self, disks: Disks, etc: Path, store: Path, timeout: float = HANG_TIMEOUT) -> None:
        self._disks = disks
        self._etc = etc
        self._store = store
        self._timeout = timeout
        self._thread = Threads("host files")
        """Only one, so that a call that hangs is not repeated."""
        self._current = str(etc)
        """The file or directory at which the thread works."""
        self._last: Sequence[HostEntry] = ()

    async def read(self) -> HostReferences:
        """Read all files afresh. One that is unread now has its last entries.

        Raises Unavailable after an I/O error or the timeout.
        """
        tops = await self._disks.store.attempt(f"use the file store {self._store}", lambda: store_paths(self._store))
        try:
            async with asyncio.timeout(self._timeout):  # In Python 3.11, `wait_for` can lose a cancellation.
                found = await self._thread.run(self._read_all, tops)
        except OSError as err:  # TimeoutError is one.
            problem = err.strerror or "its disk, or that of a path in it, does not answer"
            reason = Message(
                "cannot tell which files are needed: {} cannot be read: {}. Run: {}",
                escape_non_utf8(self._current),
                problem,
                command("journalctl", "-k", root=True),
            )
            raise Unavailable(reason, code=REFERENCES_UNKNOWN) from None
        self._last = found.entries
        return found

    def _read_all(self, tops: Sequence[str]) -> HostReferences:
        mountinfo = b""
        with suppress(FileNotFoundError):  # A chroot may have no /proc.
            mountinfo = Path("/proc/self/mountinfo").read_bytes()
        locator = StoreLocator(tops, mountinfo)
        entries = []
        unread: list[UnreadText] = []
        for file, parse in self._iter_files(unread):
            name = escape_non_utf8(str(file))
            for line, named in parse(self._read_file(file, unread)):
                if path := locator.locate(named):  # The store itself keeps nothing: many sites export it.
                    entries.append(HostEntry(name, line, path))
        prefixes = tuple(f"{text.filename}/" for text in unread)
        entries += [entry for entry in self._last if f"{entry.file}/".startswith(prefixes)]
        return HostReferences(entries, unread)

    def _iter_files(self, unread: list[UnreadText]) -> Iterator[tuple[Path, _Parse]]:
        yield self._etc / "fstab", iter_fstab_sources
        for path in self._list(self._etc / "systemd/system", (".mount", "mount.d"), unread):
            if path.suffix == ".mount":
                yield path, iter_unit_sources
            elif path.stem.rpartition(".")[2] == "mount":  # The drop-ins of one unit, or of all.
                yield from ((drop_in, iter_unit_sources) for drop_in in self._list(path, (".conf",), unread))
        yield self._etc / "exports", iter_exports
        yield from ((path, iter_exports) for path in self._list(self._etc / "exports.d", (".exports",), unread))

    def _list(self, directory: Path, suffixes: tuple[str, ...], unread: list[UnreadText]) -> list[Path]:
        """systemd and exportfs both skip hidden files."""
        self._current = str(directory)
        try:
            paths = sorted(directory.iterdir())
        except OSError as err:
            _note_error(directory, err, unread)
            return []
        return [path for path in paths if path.name.endswith(suffixes) and not path.name.startswith(".")]

    def _read_file(self, path: Path, unread: list[UnreadText]) -> bytes:
        self._current = str(path)
        try:
            if not stat.S_ISREG(path.stat().st_mode):  # A masked unit is a link to /dev/null.
                return b""
            with path.open("rb") as file:
                content = file.read(MAX_FILE_SIZE + 1)
        except OSError as err:
            _note_error(path, err, unread)
            return b""
        if len(content) > MAX_FILE_SIZE:
            unread.append(UnreadText(escape_non_utf8(str(path)), Unread.TOO_LARGE.value))
            return b""
        return content.removeprefix(BOM_UTF8)


def _note_error(path: Path, err: OSError, unread: list[UnreadText]) -> None:
    """Raise the error, unless the path is absent or forbidden."""
    if isinstance(err, PermissionError):
        unread.append(UnreadText(escape_non_utf8(str(path)), Unread.UNREADABLE.value))
    elif err.errno not in _ABSENT:
        raise err


def list_host_roots(index: StoreIndex, entries: Iterable[HostEntry]) -> dict[Source, FileReferrer]:
    """Return a root with one edge for each entry that leads to something in the store, or in its trash."""
    roots = {}
    for file, line, path in entries:
        paths = frozenset(index.look_up(path))
        if paths and "" not in paths:  # A link in the store may lead to its top.
            edge = Edge(line, Match(path, paths, is_explicit=True))
            roots[Source(Scan(), edges=[edge], host_file=file)] = FileReferrer("", HOST_FILE, "", file, f"line {line}")
    return roots
