"""Finds the words with which a text may name files. Fields of objects and text files are scanned alike. Pure."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from urllib.parse import unquote

from msgspec import Struct
from msgspec.structs import replace

from agent.files.paths import escape_non_utf8
from agent.files.references.image_urls import find_image_keys, find_keys_in_paths
from agent.files.references.readings import decode_base64, mark_computed_parts, undo_escapes, unquote_shape
from agent.records.file_references import DIRECTORY_SUFFIX, is_text

_MAX_WORD_LENGTH = 4096
"""PATH_MAX."""
_ORIGIN = r"""(?:[A-Za-z][A-Za-z0-9+.-]*+://([^/\s?#"']*+)(?=/))?"""
_TOKEN = re.compile(_ORIGIN + r"""((?:\$\{[\w:/.-]*+\}|[^\s"'`=:,;?&#|<>()\[\]{}\\@])++)""")
_LOOSE_TOKEN = re.compile(_ORIGIN + r"([\w.+~%*/-]++)")
_WHOLE_URL = re.compile(
    r"""(?<![\w+.-])(?:(["'])\w{1,8}://([^/\s"']*+)(/[^"'\n]*+)\1(?! [+~%] )"""
    r"""|\w{1,8}://([^/\s"']*+)(/[^\s"',;|)<]*+)(?:["'](?=[ \t\r]*$))?)(?=[\s,;|}\]]|\)(?![\w./-])|</|$)"""
)
"""In quotes or not, and only if nothing is appended to it."""
_LITERAL_PATH = re.compile(r"[\w%+~:/. -]*[^\W_]/?")
_NFS = re.compile(r"\bnfs4?:(?:[\w=,]*:)?([\w.-]+):(?=/)")
"""How dracut and Anaconda write such a URL."""
_QUOTED_NAME = re.compile(r"""(?<![^\s=(])(["'])([\w./+-]++(?: [\w./+-]++){1,5})\1""")
_DIRECTORY_OPTION = re.compile(r"(?:dir|path)=([\w.-]+)(?!\S)")
"""Such as `rd.live.dir=rocky9`."""
_YUM_DIRECTORY = re.compile(r"\$\{?releasever\}?-\$\{?basearch\}?(?!\S)")
_VARIABLE = re.compile(r"(?:\$\{[^{}]*\}|\$\w+|\*)+")
_COMMENT = re.compile(r"(?<!\S)#")
_COMMAND = re.compile(r"\s*([A-Za-z]+)(?!\S)")
_PLAIN_LINE = re.compile(r"(?!.*__)[\w./ \t=:,#-]*", re.ASCII)
_BACKUP_COPY = re.compile(r"""(\b(?:cp|mv) (?:-\S+ )*("?\$[\w{}]+"?)) \2\.\w+""")
"""`cp $f $f.bak` writes a file. It does not read all that end so."""
_SCRIPT = re.compile(r"""["'`\\%&{(\[<?\n]""")
_CONTINUED_LINES = re.compile(r"(?m)^(?:.*[\\^`=]\r?\n)++.*")
_CONTINUATIONS = (re.compile(r"[\\^`=]\r?\n"), re.compile(r"\\\r?\n[ \t]*"))
_BASE64 = re.compile(r"(?<![A-Za-z0-9+/])[A-Za-z0-9+/]{12,}+(?:\r?\n[ \t]*+[A-Za-z0-9+/]++)*+")
_EMBEDDED_FILE = re.compile(
    rf"(?m)^(?:[ \t]*+(?=[a-z0-9+/]*+[A-Z])[A-Za-z0-9+/]{{60,76}}+\r?\n|M[ -`]{{60}}\r?\n){{8,}}+"
    rf"|(?<![A-Za-z0-9+/])[A-Za-z0-9+/]{{{_MAX_WORD_LENGTH},}}+"
)
"""In base64 or uuencode, such as a driver in a kickstart file."""


class Word(Struct, frozen=True, array_like=True, gc=False):
    """A name or a path, with `*` for each part that is computed. Bytes that are not UTF-8 are escaped."""

    text: str
    is_literal: bool = False
    """It stands so in the text, outside of comments and descriptions."""
    host: str | None = None
    """If it is the path of a URL. Empty for what is known to be a path on this head."""
    is_whole_url: bool = False
    may_be_directory: bool = False
    """Also without a slash, since it may be the value of a variable."""
    may_be_anywhere: bool = False
    """A script may look for it in any directory, after a `cd` or through an alias."""
    written: str = ""
    """With the names of its variables."""


Line = tuple[Word, ...]


class Scan(Struct, frozen=True):
    """The different lines of a text that have words, and the number of each."""

    lines: tuple[Line, ...] = ()
    numbers: tuple[int, ...] = ()
    images: frozenset[str] = frozenset()
    """The uid or the name in each URL of an image."""


class TooManyWords(Exception):
    """The texts have more different words than the scanner may keep."""


class Scanner:
    """Texts that have the same line share its words. So a file for each node costs little more than its reading."""

    def __init__(self, max_words: int) -> None:
        self._max_words = max_words
        self._words: dict[Word, Word] = {}
        self._lines: dict[str, tuple[Line, frozenset[str]]] = {}

    def scan(self, text: str) -> Scan:
        """Scan a script. Raises TooManyWords."""
        numbers: dict[str, int] = {}
        for number, written in _iter_lines(text):
            numbers.setdefault(written.strip(), number)
        images = set[str]()
        found: dict[int, tuple[Line, int]] = {}
        for written, number in numbers.items():
            line, keys = self._lines.get(written) or self._add_line(written)
            images |= keys
            if line:
                found[id(line)] = line, number
        lines = tuple(line for line, _ in found.values())
        images.update(find_keys_in_paths(word.text for line in lines for word in line))
        return Scan(lines, tuple(number for _, number in found.values()), frozenset(images))

    def _add_line(self, written: str) -> tuple[Line, frozenset[str]]:
        words: dict[str, Word] = {}
        images = set[str]()
        found = list(_iter_words(written, images))
        open_ended = [word for word in found if word.text.endswith(("-", "_")) and "/" in word.text]
        for word in (*found, *(Word(f"{word.text}*", host=word.host) for word in open_ended)):
            if word.text.strip("/.") and len(word.text) < _MAX_WORD_LENGTH and word.text not in words:
                words[word.text] = self._words.setdefault(word, word)
                if len(self._words) > self._max_words:
                    raise TooManyWords
        self._lines[written] = tuple(words.values()), frozenset(map(escape_non_utf8, images))
        return self._lines[written]


@lru_cache(maxsize=4096)
def scan_field(text: str, *, is_file: bool = False, is_free_text: bool = False) -> Scan:
    """Scan a field of an object: a `filename`, a description, or another one such as a kernel command line."""
    scan = Scanner(max_words=8 * len(text)).scan(text)
    is_script = not is_file and not is_free_text and _SCRIPT.search(text) is not None

    def restrict(word: Word) -> Word:
        if is_file or is_free_text:
            return Word(word.text, host=word.host, written=word.written)
        return replace(word, may_be_anywhere=is_script)

    lines = [tuple(map(restrict, line)) for line in scan.lines]
    if is_file:
        path = Word(_normalize(text), is_literal=True, host="")
        lines = [(path, *(word for line in lines for word in line if word.text != path.text))]
    return Scan(tuple(lines), (0,) * len(lines), frozenset() if is_file else scan.images)


def scan_names(names: Iterable[str]) -> Scan:
    """Take over names in the form of `agent.records.file_references`."""
    words = []
    for name in names:
        is_path = name.endswith(DIRECTORY_SUFFIX) or name.startswith("/")
        path = name.removesuffix(DIRECTORY_SUFFIX)
        for text in {path, _unquote(path)}:
            words.append(Word(escape_non_utf8(text), is_literal="*" not in text, host="" if is_path else None))
    return Scan((tuple(words),), (0,))


def _iter_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield the lines with their numbers: as they are, joined where they are continued, and those in base64."""
    bare = _EMBEDDED_FILE.sub(lambda block: "\n" * block[0].count("\n"), text)
    yield from enumerate(bare.split("\n"), start=1)
    for number, block in _number_blocks(_CONTINUED_LINES, bare):
        yield from ((number, line) for one in _CONTINUATIONS for line in one.sub("", block).split("\n"))
    for number, block in _number_blocks(_BASE64, text):
        if not block.islower():  # Most paths would fit, too.
            # As a comment, since nothing says that a program decodes it.
            yield from ((number, f"# {line}") for line in decode_base64(block).split("\n") if line)


def _number_blocks(pattern: re.Pattern[str], text: str) -> Iterator[tuple[int, str]]:
    number = 1
    position = 0
    for block in pattern.finditer(text):
        number += text.count("\n", position, block.start())
        position = block.start()
        yield number, block[0]


def _iter_words(line: str, images: set[str]) -> Iterator[Word]:
    """Yield the words of a line, the most certain first, and add the keys of its images."""
    line = _YUM_DIRECTORY.sub(r"\g<0>/", _NFS.sub(r"nfs://\1", _BACKUP_COPY.sub(r"\1", line)))
    code, *comments = _COMMENT.split(line, maxsplit=1)
    if command := _COMMAND.match(code):  # Such as `boot` or `kernel`, which are also common names of files.
        yield Word(command[1], may_be_anywhere=True)
    yield from _iter_written_words(code)
    for comment in comments:
        yield from (replace(word, is_literal=False, is_whole_url=False) for word in _iter_written_words(comment))
    for reading in undo_escapes(line):
        images.update(find_image_keys(reading, is_literal=True))
        if reading == line and _PLAIN_LINE.fullmatch(line):
            continue
        for shape in sorted(map(unquote_shape, mark_computed_parts(reading))):
            images.update(find_image_keys(shape, is_literal=False))
            for token in _LOOSE_TOKEN.finditer(shape):
                yield from _make_words(token[2], token[1], is_literal=False)


def _iter_written_words(code: str) -> Iterator[Word]:
    for url in _WHOLE_URL.finditer(code) if "://" in code else ():
        path = re.split(r"\?(?=\w+=)|#", url[3] or url[5])[0]
        if _LITERAL_PATH.fullmatch(path):
            host = _host_of(url[2] or url[4] or "")
            yield Word(_normalize(_unquote(path)), is_literal=True, host=host, is_whole_url=True, may_be_anywhere=True)
    for directory in _DIRECTORY_OPTION.findall(code):
        yield Word(directory, is_literal=True, host="", may_be_anywhere=True)
    for _, name in _QUOTED_NAME.findall(code):
        yield Word(_normalize(name), is_literal=True)
    for token in _TOKEN.finditer(code):
        authority, written = token.groups()
        pattern = _VARIABLE.sub("*", written)
        if "*" not in pattern:
            for spelling in dict.fromkeys((written, _unquote(written))):
                yield from _make_words(spelling, authority, is_literal=True)
            continue
        if written[0] == "$" and pattern.startswith("*/") and pattern.count("*") == 1:  # `${base}` is a server.
            yield from _make_words(pattern[1:], None, is_literal=True)
        yield from _make_words(pattern, authority, is_literal=False, written=escape_non_utf8(written))


def _make_words(text: str, authority: str | None, *, is_literal: bool, written: str = "") -> Sequence[Word]:
    host = None if authority is None else _host_of(authority)
    word = Word(_normalize(text), is_literal, host, may_be_directory=True, may_be_anywhere=True, written=written)
    if text[-1] in ".!" and text.strip(".!/"):  # The end of a sentence.
        return word, replace(word, text=_normalize(text.rstrip(".!")))
    return (word,)


def _normalize(path: str) -> str:
    """Return the shortest spelling of a path, but with its final slash."""
    if "/" in path:
        path = re.sub("^//", "/", posixpath.normpath(path)) + ("/" if path.endswith("/") else "")
    return path if is_text(path) else escape_non_utf8(re.sub("[\0\ud800-\udc7f\udd00-\udfff]", "?", path))


def _unquote(text: str) -> str:
    return unquote(text, errors="surrogateescape")


def _host_of(authority: str) -> str:
    """Return the host without the user, the password and the port."""
    return _normalize(re.sub(r":\d+\Z", "", authority.rpartition("@")[2]).strip("[]"))
