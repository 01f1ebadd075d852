"""Reads and scans the text files of the store, within limits. An unchanged file is not opened again."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator, Mapping, Sequence, Set
from contextlib import suppress
from enum import Enum, StrEnum, auto
from typing import NamedTuple

from agent.base.advice import Message, ctl, operands
from agent.base.errors import Unavailable
from agent.files.batches import batches
from agent.files.disk.text_encodings import HEAD_SIZE, SHEBANG
from agent.files.file_store import REFERENCES_UNKNOWN, FileStore, FileVersion
from agent.files.paths import escape_non_utf8
from agent.files.references.words.scanner import Scan, TextScanner, TextTooLarge, Word

MAX_FILE_SIZE = 16 * 2**20
"""Bytes. A larger text is not read. The archive at the end of a script does not count."""
MAX_REQUIRED_SIZE = 2**20
"""Bytes. A larger file is rarely a script, so it never makes a search fail."""
MAX_TOTAL_SIZE = 64 * 2**20
"""Bytes of all required texts, and again of all optional ones."""
MAX_TENTATIVE_SIZE = 16 * 2**20
"""Bytes of all tentative texts. Each may have `MAX_REQUIRED_SIZE`."""
MAX_WORDS = 500_000
"""Different words in all texts of one priority."""
_WORDS = f"{MAX_WORDS:,} different words"
_BATCH_BYTES = 4 * 2**20
_BOOT_FILE = re.compile(
    r"(?:\.(?:ks|i?pxe|cfg|seed|preseed|ign|menu)|(?:^|/)(?:(?:user|vendor)-data|pxelinux\.cfg/[^/]+)|kickstart)\Z"
)


class Unread(StrEnum):
    """Why a file gave no words."""

    LOST = "lost"
    EMPTY = "empty"
    BINARY = "binary"
    UNREADABLE = "unreadable"
    TOO_LARGE = "too-large"
    OVER_LIMIT = "over-limit"


Content = Scan | Unread


class Priority(Enum):
    """Why a text is read. Each priority has its own budget, so that a lower one never crowds out a higher one."""

    REQUIRED = auto()
    """Definite edges lead to it. If it cannot be read, the search fails."""
    OPTIONAL = auto()
    """A guess or `[files] keep` leads to it. If it cannot be read, the doctor warns."""
    TENTATIVE = auto()
    """Only a small tree leads to it. If it cannot be read, the answer names it."""


class _Known(NamedTuple):
    """What a file has given, and the length of the text that was scanned for it."""

    content: Content
    length: int = 0


class TextCache:
    """What each version of a file has given. The readers of all searches and walks share it."""

    def __init__(self) -> None:
        self.known: dict[int, _Known] = {}
        self.large_text_lock = asyncio.Lock()
        """Without it, each request for the status would scan a new large text once more, all at the same time."""

    def retain(self, versions: Set[int]) -> None:
        """Forget all other versions."""
        self.known = {version: known for version, known in self.known.items() if version in versions}


def is_boot_file(path: str) -> bool:
    """Return whether installers or boot loaders read a file of this name."""
    return _BOOT_FILE.search(path) is not None


def refuse_search(why: str, path: str) -> Unavailable:
    """Return the error of a search that has reached a limit at this text."""
    references = ctl("files", "references", *operands(escape_non_utf8(path)))
    return Unavailable(
        Message("cannot tell which files are needed: {}. To see what refers to one of them, run: {}", why, references),
        code=REFERENCES_UNKNOWN,
    )


class _Budget:
    """What a search has spent on one kind of texts."""

    def __init__(self, max_size: int, max_file_size: int) -> None:
        self.max_size = max_size
        self.max_file_size = max_file_size
        self.scanner = TextScanner()
        self.size = 0
        self._words = set[str]()
        self._further_uses = set[Word]()
        """One word can have many uses, such as a path on different hosts."""
        self._lines = set[int]()

    @property
    def room(self) -> int:
        """The bytes that the next text may have."""
        return min(self.max_size - self.size, self.max_file_size)

    @property
    def is_exceeded(self) -> bool:
        """Whether the texts so far are over a limit."""
        return self.size > self.max_size or max(len(self._words), len(self._further_uses)) > MAX_WORDS

    def spend(self, known: _Known) -> None:
        """Count a text. The words of one that is over the limit by itself are not kept, so they do not count."""
        self.size += known.length
        for line in known.content.lines if isinstance(known.content, Scan) else ():
            if id(line) not in self._lines:
                self._lines.add(id(line))
                self._further_uses.update(word for word in line if word.text in self._words)
                self._words.update(word.text for word in line)


class TextReader:
    """The reader of one search."""

    def __init__(self, store: FileStore, cache: TextCache) -> None:
        self._store = store
        self._cache = cache
        self.versions = set[int]()
        """Those that this search has met."""
        self._budgets = {
            Priority.REQUIRED: _Budget(MAX_TOTAL_SIZE, MAX_REQUIRED_SIZE),
            Priority.OPTIONAL: _Budget(MAX_TOTAL_SIZE, MAX_FILE_SIZE),
            Priority.TENTATIVE: _Budget(MAX_TENTATIVE_SIZE, MAX_REQUIRED_SIZE),
        }

    async def read(self, paths: Sequence[str], priority: Priority) -> dict[str, Content]:
        """Return the content of each path. Raises Unavailable if a small text is required and cannot be read."""
        contents: dict[str, Content] = dict.fromkeys(paths, Unread.LOST)
        for batch in batches(paths):
            for files in _split_by_size(await self._store.stat_versions(batch)):
                if all(_is_small(size) or version in self._cache.known for size, version in files.values()):
                    contents |= await self._read_files(files, priority)
                else:
                    contents |= await self._read_large_files(files, priority)
        return contents

    async def _read_large_files(self, files: Mapping[str, FileVersion], priority: Priority) -> dict[str, Content]:
        """Hold the lock until the scan has ended. Its thread goes on if the caller is cancelled."""
        lock = self._cache.large_text_lock
        await lock.acquire()
        reading = asyncio.create_task(self._read_files(files, priority))
        reading.add_done_callback(lambda _: lock.release())
        try:
            return await asyncio.shield(reading)
        except asyncio.CancelledError:
            reading.add_done_callback(_ignore_unavailable)
            raise

    async def _read_files(self, files: Mapping[str, FileVersion], priority: Priority) -> dict[str, Content]:
        required = set[str]()
        if priority is Priority.REQUIRED:
            required = {path for path, (size, _) in files.items() if _is_small(size)}
            priority = Priority.OPTIONAL
        budget = self._budgets[priority]
        found = await self._open(files, required, budget)
        return await asyncio.to_thread(self._scan_all, files, found, required, budget)

    async def _open(
        self, files: Mapping[str, FileVersion], required: set[str], budget: _Budget
    ) -> dict[str, _Known | Unread | str]:
        """Return the text of each file, or what is known of it. `budget` is for those that are not required."""
        found: dict[str, _Known | Unread | str] = {}
        together = []
        optional: dict[str, int] = {}
        for path, (size, version) in files.items():
            known = self._cache.known.get(version) if version is not None else None
            if size == 0:
                found[path] = Unread.EMPTY
            elif size is None and not is_boot_file(path):  # Where the agent may not look, the name tells.
                found[path] = Unread.UNREADABLE
            elif known is not None and not (known.content is Unread.UNREADABLE and path in required):
                found[path] = known
            elif path in required:
                together.append(path)
            else:
                optional[path] = size or 0
        return found | await self._read_whole(together) | await self._open_optional(optional, budget)

    async def _read_whole(self, paths: Sequence[str]) -> dict[str, Unread | str]:
        texts = await self._store.read_texts(paths, MAX_FILE_SIZE) if paths else {}
        return {path: texts.get(path, Unread.BINARY) for path in paths}

    async def _open_optional(self, sizes: Mapping[str, int], budget: _Budget) -> dict[str, Unread | str]:
        """Read the files in one call if possible. After an error, read each alone to find the unreadable ones."""
        try:
            found = await self._read_whole([path for path, size in sizes.items() if size <= budget.room])
            for path in sizes.keys() - found.keys():
                found[path] = await self._read_start(path, sizes[path], budget.room)
        except Unavailable as err:
            if err.code != REFERENCES_UNKNOWN:
                raise
            found = dict.fromkeys(sizes, Unread.UNREADABLE)
            for path, size in sizes.items() if len(sizes) > 1 else ():
                found |= await self._open_optional({path: size}, budget)
        return found

    async def _read_start(self, path: str, size: int, room: int) -> Unread | str:
        """Look at a file that is larger than the room for it."""
        is_too_large = size > MAX_FILE_SIZE
        head = (await self._store.read_texts([path], HEAD_SIZE)).get(path)
        if head is None or (is_too_large and "\n" not in head and not is_boot_file(path)):
            return Unread.BINARY
        if head.startswith(SHEBANG) and room > 0:  # It may end early, at an archive.
            script = (await self._store.read_texts([path], room + HEAD_SIZE)).get(path)
            if script is None:
                return Unread.BINARY
            if len(script.encode(errors="surrogateescape")) <= room:
                return script
            if room < MAX_FILE_SIZE:  # With more room, its end may be found. So the cache must not remember this.
                return Unread.OVER_LIMIT
        return Unread.TOO_LARGE if is_too_large else Unread.OVER_LIMIT

    def _scan_all(
        self,
        files: Mapping[str, FileVersion],
        found: Mapping[str, _Known | Unread | str],
        required: set[str],
        other_budget: _Budget,
    ) -> dict[str, Content]:
        contents: dict[str, Content] = {}
        for path, (_, version) in files.items():
            budget = self._budgets[Priority.REQUIRED] if path in required else other_budget
            known = _scan(found[path], budget)
            content: Content = Unread.OVER_LIMIT
            if known is not None:
                if version is not None:
                    self._cache.known[version] = known
                    self.versions.add(version)
                budget.spend(known)
                if not (isinstance(known.content, Scan) and budget.is_exceeded):
                    content = known.content
            if content is Unread.OVER_LIMIT and path in required:
                limit = f"{MAX_TOTAL_SIZE // 2**20} MiB" if budget.size > MAX_TOTAL_SIZE else _WORDS
                raise refuse_search(f"the referenced text files have more than {limit}", path)
            contents[path] = content
        return contents


def _scan(found: _Known | Unread | str, budget: _Budget) -> _Known | None:
    """Return None if other texts have left no room. That says nothing about this file, so it is not remembered."""
    if isinstance(found, _Known):
        return found
    if isinstance(found, Unread):
        return None if found is Unread.OVER_LIMIT else _Known(found)
    if not found or found.isspace():
        return _Known(Unread.EMPTY)
    if budget.is_exceeded:
        return None
    try:
        return _Known(budget.scanner.scan(found, MAX_WORDS), len(found))
    except TextTooLarge:
        return _Known(Unread.OVER_LIMIT, len(found))


def _ignore_unavailable(reading: asyncio.Task[dict[str, Content]]) -> None:
    """The caller is gone. The next reader gets an expected error again, and the loop logs any other."""
    with suppress(Unavailable, asyncio.CancelledError):
        reading.result()


def _is_small(size: int | None) -> bool:
    return size is None or size <= MAX_REQUIRED_SIZE


def _split_by_size(files: Mapping[str, FileVersion]) -> Iterator[dict[str, FileVersion]]:
    batch: dict[str, FileVersion] = {}
    total = 0
    for path, file in files.items():
        batch[path] = file
        total += file[0] or 0
        if total >= _BATCH_BYTES:
            yield batch
            batch = {}
            total = 0
    if batch:
        yield batch
