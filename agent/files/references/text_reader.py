"""Reads and scans the text files of the store, within limits. An unchanged file is not opened again."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum

from agent.base.advice import Message, ctl, operands
from agent.base.errors import Unavailable
from agent.files.batches import batches
from agent.files.disk.text_encodings import HEAD_SIZE
from agent.files.file_store import REFERENCES_UNKNOWN, FileStore, FileVersion
from agent.files.paths import escape_non_utf8
from agent.files.references.scanner import Scan, Scanner, TooManyWords

MAX_FILE_SIZE = 16 * 2**20
"""Bytes. A larger text is not read."""
MAX_REQUIRED_SIZE = 2**20
"""Bytes. A larger file is rarely a script, so it never makes a search fail."""
MAX_TOTAL_SIZE = 64 * 2**20
"""Bytes of all texts that a search requires, and again of all others."""
MAX_WORDS = 500_000
"""Different words in all texts that a search requires, and again in all others."""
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

    def __init__(self) -> None:
        self.scanner = Scanner(2 * MAX_WORDS)  # It tells the uses of a word apart.
        self.size = 0
        self._words = set[str]()
        self._lines = set[int]()

    def has_room_for(self, scan: Scan) -> bool:
        """Count the words of a text."""
        new = [line for line in scan.lines if id(line) not in self._lines]
        self._lines.update(map(id, new))
        self._words.update(word.text for line in new for word in line)
        return len(self._words) <= MAX_WORDS


class TextReader:
    """The reader of one search. `known` has the content of each version of a file, and gets those that are read."""

    def __init__(self, store: FileStore, known: dict[int, Content]) -> None:
        self._store = store
        self._known = known
        self.versions = set[int]()
        """Those that this search has met."""
        self._budgets = {is_required: _Budget() for is_required in (True, False)}

    async def read(self, paths: Sequence[str], *, is_required: bool) -> dict[str, Content]:
        """Return the content of each path. If `is_required`, a small text that cannot be read raises Unavailable."""
        contents: dict[str, Content] = dict.fromkeys(paths, Unread.LOST)
        for batch in batches(paths):
            for files in _split_by_size(await self._store.stat_versions(batch)):
                required = {path for path, (size, _) in files.items() if is_required and _is_small(size)}
                found = await self._open(files, required)
                contents |= await asyncio.to_thread(self._scan_all, files, found, required)
        return contents

    async def _open(self, files: Mapping[str, FileVersion], required: set[str]) -> dict[str, Content | str]:
        """Return the text of each file, or what is known of it."""
        found: dict[str, Content | str] = {}
        together = []
        for path, (size, version) in files.items():
            known = self._known.get(version) if version is not None else None
            if size == 0:
                found[path] = Unread.EMPTY
            elif size is None and not is_boot_file(path):  # Where the agent may not look, the name tells.
                found[path] = Unread.UNREADABLE
            elif known is not None and not (known is Unread.UNREADABLE and path in required):
                found[path] = known
            elif path in required:
                together.append(path)
            else:
                found[path] = await self._open_optional(path, size or 0)
        texts = await self._store.read_texts(together, MAX_FILE_SIZE) if together else {}
        return found | {path: texts.get(path, Unread.BINARY) for path in together}

    async def _open_optional(self, path: str, size: int) -> Unread | str:
        is_too_large = size > MAX_FILE_SIZE
        has_room = self._budgets[False].size + size <= MAX_TOTAL_SIZE
        try:
            texts = await self._store.read_texts([path], MAX_FILE_SIZE if has_room and not is_too_large else HEAD_SIZE)
        except Unavailable as err:
            if err.code != REFERENCES_UNKNOWN:
                raise
            return Unread.UNREADABLE
        if path not in texts or (is_too_large and "\n" not in texts[path] and not is_boot_file(path)):
            return Unread.BINARY
        if is_too_large:
            return Unread.TOO_LARGE
        return texts[path] if has_room else Unread.OVER_LIMIT

    def _scan_all(
        self, files: Mapping[str, FileVersion], found: Mapping[str, Content | str], required: set[str]
    ) -> dict[str, Content]:
        contents: dict[str, Content] = {}
        for path, (size, version) in files.items():
            budget = self._budgets[path in required]
            content = _scan(found[path], budget.scanner)
            if version is not None and content is not Unread.OVER_LIMIT:
                self._known[version] = content
                self.versions.add(version)
            if isinstance(content, Scan):
                budget.size += size or 0
                if budget.size > MAX_TOTAL_SIZE or not budget.has_room_for(content):
                    content = Unread.OVER_LIMIT
            if content is Unread.OVER_LIMIT and path in required:
                limit = f"{MAX_TOTAL_SIZE // 2**20} MiB" if budget.size > MAX_TOTAL_SIZE else _WORDS
                raise refuse_search(f"the referenced text files have more than {limit}", path)
            contents[path] = content
        return contents


def _scan(text: Content | str, scanner: Scanner) -> Content:
    if isinstance(text, Scan | Unread):
        return text
    try:
        return scanner.scan(text) if text.strip() else Unread.EMPTY
    except TooManyWords:
        return Unread.OVER_LIMIT


def _is_small(size: int | None) -> bool:
    return size is None or size <= MAX_REQUIRED_SIZE


def _split_by_size(files: Mapping[str, FileVersion]) -> Iterator[dict[str, FileVersion]]:
    batch: dict[str, FileVersion] = {}
    total = 0
    for path, file in files.items():
        batch[path] = file
        size = file[0] or 0
        total += size if size <= MAX_FILE_SIZE else 0
        if total >= _BATCH_BYTES:
            yield batch
            batch = {}
            total = 0
    if batch:
        yield batch
