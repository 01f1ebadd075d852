"""What a head remembers of text files from one search to the next, also across a restart."""

import asyncio
import hashlib
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence, Set
from typing import NamedTuple

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from agent.base.api.endpoint import Endpoint
from agent.base.errors import Unavailable
from agent.base.state_file import PersistentState
from agent.config import LiveConfig
from agent.files.paths import escape_non_utf8, unescape_non_utf8
from agent.files.references.budget import checkpoint
from agent.files.references.words.secrets import hide_hashes
from agent.files.references.words.word import Line, Scan
from agent.files.remembered_names import RememberedNames, release_names

STATE_FILE = "text-files.json"
"""The file in the state directory that has the `TextFileState`."""


class KnownText(NamedTuple):
    """A text file of this head, or of the head with the uid `head`."""

    path: str
    scan: Scan
    head: str = ""
    aliases: tuple[str, ...] = ()
    """Its paths through links, which another head may not have."""
    is_root: bool = False
    """What leads to it is known only on its head, such as `[files] keep`."""
    is_remembered: bool = False
    """Its head could not read it, and `scan` is the last one that is known."""


class StoredText(Struct, frozen=True, omit_defaults=True):
    """A `KnownText` with its aliases among the `paths`, and the position of its scan in the table."""

    paths: tuple[str, ...]
    scan: int
    head: str = ""
    is_root: bool = False
    is_stale: bool = False


class StoredScan(Struct, frozen=True, array_like=True):
    """A `Scan` with the positions of its lines in the table."""

    lines: tuple[int, ...]
    numbers: tuple[int, ...]
    images: tuple[str, ...]


class TextTable(Struct, frozen=True):
    """Texts as a head stores and sends them. Each different line and each different text stands once."""

    lines: tuple[Line, ...] = ()
    scans: tuple[StoredScan, ...] = ()
    texts: tuple[StoredText, ...] = ()

    @classmethod
    def of(cls, texts: Iterable[KnownText]) -> TextTable:
        """Return the table of some texts."""
        lines: dict[Line, int] = {}
        scans: dict[StoredScan, int] = {}
        stored = []
        for text in texts:
            checkpoint(text.path)
            positions = tuple(lines.setdefault(line, len(lines)) for line in text.scan.lines)
            scan = StoredScan(positions, text.scan.numbers, tuple(sorted(text.scan.images)))
            paths = tuple(map(escape_non_utf8, (text.path, *text.aliases)))
            position = scans.setdefault(scan, len(scans))
            stored.append(StoredText(paths, position, text.head, text.is_root, text.is_remembered))
        return cls(tuple(lines), tuple(scans), tuple(stored))

    def unpack(self) -> list[KnownText]:
        """Return the texts. Raises Unavailable if the table is damaged."""
        try:
            if not all(word.text for line in self.lines for word in line):
                raise ValueError("a word is empty")
            lines = list(map(hide_hashes, self.lines))
            scans = [_unpack_scan(scan, lines) for scan in self.scans]
            texts = []
            for text in self.texts:
                path, *aliases = map(unescape_non_utf8, text.paths)
                texts.append(KnownText(path, scans[text.scan], text.head, tuple(aliases), text.is_root, text.is_stale))
        except (IndexError, ValueError) as err:
            raise Unavailable(f"the list of text files is damaged: {err}") from err
        return texts


def _unpack_scan(scan: StoredScan, all_lines: Sequence[Line]) -> Scan:
    lines = tuple(all_lines[position] for position, _ in zip(scan.lines, scan.numbers, strict=True))
    return Scan(lines, scan.numbers, frozenset(scan.images))


class TextsAnswer(Struct, frozen=True):
    """The texts of a head. `table` is null if the head that asks has them already."""

    digest: str
    table: TextTable | None = None


class TextFileState(Struct, frozen=True):
    """Names are in the form of `agent.records.file_references`."""

    names: frozenset[str] = frozenset()
    """What texts named for certain at the last search. A stored list may have further words."""
    released: dict[str, float] = {}
    """Those that have gone since (`release_names`)."""
    guessed: frozenset[str] = frozenset()
    """What texts only may have named at the last search."""
    overruled: frozenset[str] = frozenset()
    """The files that were removed in spite of a guess."""
    table: TextTable | None = None
    """None before the first search."""
    digests: dict[str, str] = {}
    """Of the last answer of each other head, by uid."""


class TextMemory:
    """Methods raise Unavailable if the state file cannot be used. One caller at a time may change it."""

    def __init__(self, state_file: PersistentState, live: LiveConfig) -> None:
        self._file = RememberedNames(TextFileState, state_file, STATE_FILE, live)
        self._texts: list[KnownText] | None = None
        self._answer: TextsAnswer | None = None

    async def load(self) -> TextFileState:
        """Return the state."""
        return await self._file.load()

    async def list_texts(self) -> Sequence[KnownText]:
        """Return the texts of all heads."""
        if self._texts is None:
            texts = await asyncio.to_thread(((await self.load()).table or TextTable()).unpack)
            self._texts = texts if self._texts is None else self._texts
        return self._texts

    async def answer(self) -> TextsAnswer:
        """Return this head's texts at the last search."""
        texts = await self.list_texts()
        if (answer := self._answer) is None:
            answer = await asyncio.to_thread(_make_answer, [text for text in texts if not text.head])
            self._answer = answer if texts is self._texts else None
        return answer

    async def list_digests(self) -> dict[str, str]:
        """Return the digest of the texts of each head, by uid. This head's uid is empty."""
        return {"": (await self.answer()).digest, **(await self.load()).digests}

    async def list_places(self) -> set[KnownText]:
        """Return the texts of all heads without their words."""
        texts = await self.list_texts()
        return await asyncio.to_thread(lambda: {text._replace(scan=Scan()) for text in texts})

    async def save_names(
        self, named: Set[str], guessed: Set[str], exists: Callable[[str], bool], now: float, min_age: float
    ) -> None:
        """Save what the texts name. What they named before still counts for `min_age`."""
        before = await self.load()

        def update() -> TextFileState:
            # A guess also ends because the file was removed in spite of it.
            formerly_named = before.names.union(filter(exists, before.guessed - guessed))
            released = release_names(before.released, formerly_named, named, now, min_age)
            return replace(before, names=frozenset(named), guessed=frozenset(guessed), released=released)

        await self._file.save(await asyncio.to_thread(update))

    async def save_texts(self, own: Sequence[KnownText]) -> None:
        """Replace this head's texts."""
        await self._save(await self.load(), [*own, *(text for text in await self.list_texts() if text.head)])

    async def save_answers(self, answers: Mapping[str, TextsAnswer], members: Collection[str]) -> bool:
        """Save new answers, and forget the heads that are no `members`. Returns whether anything has changed."""
        before = await self.load()
        tables = {uid: answer.table for uid, answer in answers.items() if answer.table is not None}
        outdated = tables.keys() | (before.digests.keys() - set(members))
        if not outdated:
            return False
        old = await self.list_texts()
        new = await asyncio.to_thread(
            lambda: [one._replace(head=uid) for uid in tables for one in tables[uid].unpack()]
        )
        texts = [*(text for text in old if text.head not in outdated), *new]
        paths = {text.path for text in texts}
        # The next search keeps one of these only if something still refers to it.
        lost = {
            text.path: KnownText(text.path, text.scan, is_remembered=True) for text in old if text.path not in paths
        }
        digests = {uid: digest for uid, digest in before.digests.items() if uid in members}
        digests |= {uid: answers[uid].digest for uid in tables}
        await self._save(replace(before, digests=digests), [*lost.values(), *texts])
        return True

    async def save_overruled(self, filenames: Iterable[str]) -> None:
        """Replace the overruled files."""
        await self._file.save(replace(await self.load(), overruled=frozenset(filenames)))

    async def _save(self, state: TextFileState, texts: list[KnownText]) -> None:
        if state.table is not None and await asyncio.to_thread(lambda: texts == self._texts):
            await self._file.save(state)
            return
        await self._file.save(replace(state, table=await asyncio.to_thread(TextTable.of, texts)))
        self._texts = texts
        self._answer = None


def _make_answer(texts: Sequence[KnownText]) -> TextsAnswer:
    table = TextTable.of(texts)
    return TextsAnswer(hashlib.sha256(msgspec.json.encode(table)).hexdigest(), table)


READ_TEXTS = Endpoint("GET", "/head/files/texts", TextsAnswer)
DIGESTS_HEADER = "X-Text-Digests"
"""On a request for fresh texts: the digest of each head's texts, as the head that asks has them, as `uid=digest&...`.

The head that searches then fetches only the texts that it lacks. Otherwise one request would make each head ask every
other.
"""
