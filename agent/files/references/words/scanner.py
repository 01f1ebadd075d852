"""Finds the words with which a text may name files. Fields of objects and text files are scanned alike. Pure."""

import posixpath
import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from urllib.parse import unquote

from msgspec.structs import replace

from agent.files.disk.text_encodings import end_lines_at_cr
from agent.files.paths import escape_non_utf8
from agent.files.references.budget import checkpoint
from agent.files.references.words.checksums import is_checksum_line
from agent.files.references.words.image_urls import find_keys_in_line, find_keys_in_words
from agent.files.references.words.lines import MAX_WORD_LENGTH, iter_decoded_lines, iter_written_lines, split_comment
from agent.files.references.words.readings import MAX_DECODED_SIZE, mark_computed_parts, undo_escapes, unquote_shape
from agent.files.references.words.secrets import hide_secrets
from agent.files.references.words.word import Line, Scan, Word
from agent.records.file_references import DIRECTORY_SUFFIX, is_text

MAX_NUMBERED_LINES = 10_000
_MAX_NUMBERED_LENGTH = 2**19
"""So many different lines of a text are kept one by one, with so many characters. Of the rest, only new words are."""
_GROUP_SIZE = 100
"""So many of those words share one line number."""
_MAX_TOTAL_LENGTH = 2**25
"""Characters in all of those words. A long word can have dozens of readings."""
_MAX_RECENT_LINES = 50_000
MAX_FIELD_WORDS = 50_000
"""A field may have so many words, and four more for each character. Only compressed text gets that far."""
_ORIGIN = r"""(?:[A-Za-z][A-Za-z0-9+.-]*+://([^/\s?#"']*+)(?=/))?"""
_TOKEN = re.compile(_ORIGIN + r"""((?:\$\{[\w:/.-]*+\}|[^\s"'`=:,;?&#|<>()\[\]{}\\@])++)""")
_LOOSE_TOKEN = re.compile(_ORIGIN + r"([\w.+~%*/-]++)")
_URL_END = r"(?=[\s,;|}\]]|\)(?![\w./-])|</|$)"
_WHOLE_URL = re.compile(
    r"""(?<![\w+.-])(?:(["'])\w{1,8}://([^/\s"']*+)(/[^"'\n]*+)\1(?! [+~%] )"""
    + _URL_END
    + r"""|\w{1,8}://([^/\s"']*+)(/[^\s"',;|)<]*+)((?:["'](?=[ \t\r]*$))?"""
    + _URL_END
    + ")?)"
)
"""In quotes or not. Without quotes, the last group is missing if something is appended to the URL. To fail there would
make the search start again at each further URL in the same word, and take quadratic time."""
_FIXED_PATH = re.compile(r"[\w%+~:/. -]*[^\W_]/?")
NFS_ORIGIN = re.compile(r"\bnfs4?:(?:[\w=,]*:)?([\w.-]+):(?=/)")
"""How dracut and Anaconda write such a URL."""
_QUOTED_NAME = re.compile(r"""(?<![^\s=(])(["'])([\w./+-]++(?: [\w./+-]++){1,5})\1""")
_DIRECTORY_OPTION = re.compile(r"(?:dir|path)=([\w.-]+)(?!\S)")
"""Such as `rd.live.dir=rocky9`."""
_YUM_DIRECTORY = re.compile(r"\$\{?releasever\}?-\$\{?basearch\}?(?!\S)")
_VARIABLE = re.compile(r"(?:\$\{[^{}]*\}|\$\w+|\*)+")
_COMMAND = re.compile(r"\s*([A-Za-z]+)(?!\S)")
_PLAIN_LINE = re.compile(r"(?!.*__)[\w./ \t=:,#-]*", re.ASCII)
_BACKUP_COPY = re.compile(r"""(\b(?:cp|mv) (?:-\S++ ){0,8}("?\$[\w{}]+"?)) \2\.\w+""")
"""`cp $f $f.bak` writes a file. It does not read all that end so."""
_SCRIPT = re.compile(r"""["'`\\%&{(\[<?\r\n]|\./""")
"""In such a field, a name without a slash may be in any directory too. `./a` becomes such a name."""
_NO_CHARACTER = re.compile("[\0\ud800-\udc7f\udd00-\udfff]")
"""No name on a disk has these."""


class TextTooLarge(Exception):
    """A text by itself has more or longer words than the scanner may keep, or too much text in base64."""


class _TextWords:
    """The words of one text, counted as they come."""

    def __init__(self, max_words: int) -> None:
        self._max_words = max_words
        self._distinct = set[Word]()
        self._length = 0
        self._images = set[str]()
        self._lines: list[Line] = []
        self._numbers: list[int] = []
        self._group: list[Word] = []
        self._group_number = 0

    def add_line(self, number: int, line: Line, images: Iterable[str]) -> None:
        """Keep a line as it is. Raises TextTooLarge."""
        self._images.update(images)
        if line:
            self._lines.append(line)
            self._numbers.append(number)
            self._distinct.update(line)
            self._check_limit()

    def add_new_words(self, number: int, line: Line, images: Iterable[str]) -> None:
        """Keep the words that the text has not had yet. A line costs ten times as much memory as a word."""
        self._images.update(images)
        if not self._group:
            self._group_number = number
        for word in line:
            if word not in self._distinct:
                self._distinct.add(word)
                self._group.append(word)
                self._length += len(word.text)
        if len(self._group) >= _GROUP_SIZE:
            self._end_group()
        self._check_limit()

    def finish(self) -> Scan:
        """Return what was added."""
        self._end_group()
        self._images.update(find_keys_in_words(word.text for word in self._distinct))
        return Scan(tuple(self._lines), tuple(self._numbers), frozenset(self._images))

    def _end_group(self) -> None:
        if self._group:
            self._lines.append(tuple(self._group))
            self._numbers.append(self._group_number)
            self._group = []

    def _check_limit(self) -> None:
        if len(self._distinct) + len(self._images) > self._max_words or self._length > _MAX_TOTAL_LENGTH:
            raise TextTooLarge


class TextScanner:
    """Texts that have the same line share its words. So a file for each node costs little more than its reading."""

    def __init__(self) -> None:
        self._words: dict[Word, Word] = {}
        self._lines: dict[str, tuple[Line, tuple[str, ...]]] = {}

    def scan(self, text: str, max_words: int) -> Scan:
        """Scan a script. Raises TextTooLarge."""
        words = _TextWords(max_words)
        self.collect(text, words)
        return words.finish()

    def collect(self, text: str, words: _TextWords) -> None:
        """Add the words of a text. Raises TextTooLarge."""
        recent = set[str]()
        count = 0
        length = 0
        for number, padded in _iter_lines(text):
            checkpoint()
            written = padded.strip()
            if written in recent:
                continue
            if len(recent) == _MAX_RECENT_LINES:
                recent.clear()
            recent.add(written)
            count += 1
            length += len(written)
            if count <= MAX_NUMBERED_LINES and length <= _MAX_NUMBERED_LENGTH:
                words.add_line(number, *self._share_line(written))
            else:
                words.add_new_words(number, *scan_line(written))

    def _share_line(self, written: str) -> tuple[Line, tuple[str, ...]]:
        if written not in self._lines:
            line, images = scan_line(written)
            self._lines[written] = tuple(self._words.setdefault(word, word) for word in line), images
        return self._lines[written]


@lru_cache(maxsize=4096)
def scan_field(text: str, *, is_file: bool = False, is_free_text: bool = False) -> Scan:
    """Scan a field of an object: a `filename`, a description, or another one such as a kernel command line."""
    words = _TextWords(MAX_FIELD_WORDS + 4 * len(text))
    with suppress(TextTooLarge):  # Every head reads every record, so none may make a search fail.
        TextScanner().collect(end_lines_at_cr(text), words)
    scan = words.finish()
    is_script = not is_file and not is_free_text and _SCRIPT.search(text) is not None

    def restrict(word: Word) -> Word:
        if is_file or is_free_text:
            return Word(word.text, host=word.host, written=word.written)
        return replace(word, may_be_anywhere=word.may_be_anywhere if "/" in word.text else is_script)

    lines = [tuple(map(restrict, line)) for line in scan.lines]
    if is_file:
        path = Word(_normalize(text), may_be_certain=True, host="")
        lines = [(path, *(word for line in lines for word in line if word.text != path.text))]
    return Scan(tuple(lines), (0,) * len(lines), frozenset() if is_file else scan.images)


def scan_names(names: Iterable[str]) -> Scan:
    """Take over names in the form of `agent.records.file_references`."""
    words = []
    for name in names:
        is_path = name.endswith(DIRECTORY_SUFFIX) or name.startswith("/")
        path = name.removesuffix(DIRECTORY_SUFFIX)
        # The index has each path of a command line or a URL with a leading slash.
        may_be_anywhere = name.startswith("/") and name == path
        for text in dict.fromkeys((path, _unquote(path))):
            host = "" if is_path else None
            words.append(Word(escape_non_utf8(text), "*" not in text, host, may_be_anywhere=may_be_anywhere))
    return Scan((tuple(words),), (0,))


def demote_words(scan: Scan) -> Scan:
    """Return a scan in which all words are guesses."""
    lines = tuple(tuple(replace(word, may_be_certain=False) for word in line) for line in scan.lines)
    return replace(scan, lines=lines)


def _iter_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield the lines in base64 last, so that a limit cuts off only those. Raises TextTooLarge."""
    yield from iter_written_lines(text)
    size = 0
    for number, line in iter_decoded_lines(text):
        size += len(line)
        if size > MAX_DECODED_SIZE:
            raise TextTooLarge
        yield number, line


def scan_line(written: str) -> tuple[Line, tuple[str, ...]]:
    """Return the words of a line, each in its most certain use, and the keys of its images."""
    images = set[str]()
    line = hide_secrets(written, _list_words(written, images), lambda masked: _list_words(masked, set()))
    return line, tuple(map(escape_non_utf8, images))


def _list_words(written: str, images: set[str]) -> Line:
    words: dict[tuple[str, str | None], Word] = {}
    for word in _iter_words(_NO_CHARACTER.sub("?", written), images):
        words.setdefault((word.text, word.host), word)
    for text, host in list(words):
        if text.endswith(("-", "_")) and "/" in text:  # Something is appended.
            words.setdefault((f"{text}*", host), Word(f"{text}*", host=host))
    return tuple(word for word in words.values() if word.text.strip("/.") and len(word.text) < MAX_WORD_LENGTH)


def _iter_words(line: str, images: set[str]) -> Iterator[Word]:
    """Yield the words of a line, the most certain first, and add the keys of its images."""
    line = _YUM_DIRECTORY.sub(r"\g<0>/", NFS_ORIGIN.sub(r"nfs://\1", _BACKUP_COPY.sub(r"\1", line)))
    code, *comments = split_comment(line)
    if is_checksum_line(code):  # The list has all files of a release, whether or not anybody fetches them.
        comments.append(code)
        code = ""
    if command := _COMMAND.match(code):  # Such as `boot` or `kernel`, which are also common names of files.
        yield Word(command[1], may_be_anywhere=True)
    yield from _iter_written_words(code)
    for comment in comments:
        yield from (replace(word, may_be_certain=False, is_whole_url=False) for word in _iter_written_words(comment))
    shapes = set[str]()
    tokens = set[str]()  # Most are the same in all readings.
    for reading in undo_escapes(line):
        images.update(find_keys_in_line(reading, is_as_written=True))
        if reading == line and _PLAIN_LINE.fullmatch(line):
            continue
        new_shapes = mark_computed_parts(reading) - shapes
        shapes |= new_shapes
        for shape in sorted(map(unquote_shape, new_shapes)):
            images.update(find_keys_in_line(shape, is_as_written=False))
            for token in _LOOSE_TOKEN.finditer(shape):
                if token[0] not in tokens:
                    tokens.add(token[0])
                    yield from _make_words(token[2], token[1], may_be_certain=False)


def _iter_written_words(code: str) -> Iterator[Word]:
    for url in _WHOLE_URL.finditer(code) if "://" in code else ():
        if url[5] and url[6] is None:
            continue
        path = re.split(r"\?(?=\w+=)|#", url[3] or url[5])[0]
        if _FIXED_PATH.fullmatch(path):
            host = _host_of(url[2] or url[4] or "")
            yield Word(
                _normalize(_unquote(path)), may_be_certain=True, host=host, is_whole_url=True, may_be_anywhere=True
            )
    for directory in _DIRECTORY_OPTION.findall(code):
        yield Word(directory, may_be_certain=True, host="", may_be_anywhere=True)
    for _, name in _QUOTED_NAME.findall(code):
        yield Word(_normalize(name), may_be_certain=True, may_be_anywhere=True)
    for authority, written in dict.fromkeys(token.groups() for token in _TOKEN.finditer(code)):
        pattern = _VARIABLE.sub("*", written)
        if "*" not in pattern:
            for spelling in dict.fromkeys((written, _unquote(written))):
                yield from _make_words(spelling, authority, may_be_certain=True)
            continue
        if written[0] == "$" and pattern.startswith("*/") and pattern.count("*") == 1:  # `${base}` is a server.
            yield from _make_words(pattern[1:], None, may_be_certain=True)
        yield from _make_words(pattern, authority, may_be_certain=False, written=escape_non_utf8(written))


def _make_words(text: str, authority: str | None, *, may_be_certain: bool, written: str = "") -> Sequence[Word]:
    host = None if authority is None else _host_of(authority)
    word = Word(_normalize(text), may_be_certain, host, may_be_directory=True, may_be_anywhere=True, written=written)
    if text[-1] in ".!" and text.strip(".!/"):  # The end of a sentence.
        return word, replace(word, text=_normalize(text.rstrip(".!")))
    return (word,)


def _normalize(path: str) -> str:
    """Return the shortest spelling of a path, but with its final slash."""
    if "/" in path:
        path = re.sub("^//", "/", posixpath.normpath(path)) + ("/" if path.endswith("/") else "")
    return path if is_text(path) else escape_non_utf8(_NO_CHARACTER.sub("?", path))


def _unquote(text: str) -> str:
    return unquote(text, errors="surrogateescape")


def _host_of(authority: str) -> str:
    """Return the host without the user, the password and the port."""
    return _normalize(re.sub(r":\d+\Z", "", authority.rpartition("@")[2]).strip("[]"))
