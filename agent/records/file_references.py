"""The index of names that the database stores with each object: its words, and paths that begin with "/".

These names are a stored form, so they must not change. What is unused is decided by the graph
(`agent.files.references`). It uses such names only for what an object named before a change, and as hints for a scan.
"""

import posixpath
import re
import unicodedata
from collections.abc import Iterator
from typing import Any
from urllib.parse import unquote

from agent.records.record import OBJECT_KINDS

_URL_ORIGIN = re.compile(r"(?<![A-Za-z0-9+.-])[A-Za-z][A-Za-z0-9+.-]*://[^/\s?#\"']*")
"""The scheme and the host of a URL (RFC 3986, section 3). What follows is a path. A match starts only at the
start of a word. Otherwise the time would grow with the square of the word's length."""
_SEPARATORS = re.compile(r"""[\s"'`=:,;?&#|<>()\[\]{}\\@]+""")
"""The characters between names in a text, such as a kernel command line, a URL's query or a script."""
_POSSIBLE_SEPARATORS = re.compile(r"[+\u2018-\u201f«»]")
"""The space in a URL's query, and typographic quotes. They can also be part of a name."""
_VARIABLE = re.compile(r"\$(?:\{[^{}\s]*\}|\([^()]*\)|\w+)")
"""A variable of yum, iPXE or a shell, such as `$releasever`. It can have any value."""
_YUM_DIRECTORY = re.compile(r"\$\{?releasever\}?-\$\{?basearch\}?/?(?!\S)")
"""The end of the URL of a repository. As the name of a file, `$releasever-$basearch` would match too much."""
_DIRECTORY_OPTION = re.compile(r"(?:dir|path)=([\w.-]+)")
"""An option of a kernel command line whose value is a directory, such as `rd.live.dir=rocky9`."""
_MAX_DECODINGS = 4
"""A URL in the query of another URL is encoded twice. Plus signs are decoded last."""
_OVERLONG_MARKS = re.compile(r"(?<![^\w\0-\x7f])[^\w\0-\x7f]{255}")
"""More combining marks in a row than the name of a file can hold. To sort them takes quadratic time."""
_UID = re.compile(r"[a-z0-9]{32}")
"""The platform's name for a file."""
DIRECTORY_SUFFIX = "/."
"""The end of a name that means all files in a directory. No name ends with "/" or contains "//"."""
_FILE_METADATA_FIELDS = frozenset(("chksum", "mtime", "size"))
"""Fields beside `filename` that describe the file. They do not name files."""


def find_references(body: dict[str, Any]) -> list[str]:
    """Return all names in an object, sorted. Includes unknown fields: a newer agent may have written them."""
    return sorted({name for _, value, is_file in iter_texts(body) for name in extract_names(value, is_file=is_file)})


def find_record_references(kind: str, body: dict[str, Any]) -> list[str]:
    """Return the names of files in a record. Only objects have any."""
    return find_references(body) if kind in OBJECT_KINDS else []


def iter_texts(body: dict[str, Any]) -> Iterator[tuple[str, str, bool]]:
    """Yield each text in an object: its field (`urls[0]`), the text, and whether the field is a `filename`."""
    pending: list[tuple[str, Any, bool]] = [("", body, False)]
    while pending:
        field, value, is_file = pending.pop()
        if isinstance(value, dict):
            skipped = _FILE_METADATA_FIELDS if "filename" in value else ()
            for key, item in value.items():
                if key not in skipped:
                    pending.append((f"{field}.{key}" if field else str(key), item, key == "filename"))
                if "." in key or _UID.fullmatch(key):  # Files may be listed by their names.
                    yield field, key, False
        elif isinstance(value, list):
            pending += [(f"{field}[{number}]", item, is_file) for number, item in enumerate(value)]
        elif isinstance(value, str) and value:
            yield field, value, is_file


def extract_names(text: str, *, is_file: bool = False) -> set[str]:
    """Return the names in a text, percent-encoded or not. With `is_file`, the whole text is a name, too."""
    names = {directory + DIRECTORY_SUFFIX for directory in _DIRECTORY_OPTION.findall(text)}
    if is_file:
        names.add(normalize_path(text))
        if not _UID.fullmatch(text):
            names.add(normalize_path(text) + DIRECTORY_SUFFIX)  # It may be a directory, such as an unpacked ISO.
    for _ in range(_MAX_DECODINGS):
        words = _SEPARATORS.split(_URL_ORIGIN.sub(" ", _VARIABLE.sub("*", _YUM_DIRECTORY.sub("*-*/*", text))))
        words += [unquote(word) for word in words if "%" in word]  # A directory may have a space in its name.
        names.update(normalize_path(word) for written in words for word in (written, written.rstrip(".!")))
        if not is_file:  # `initrd=images/x.img` is relative to the root of some server.
            names.update(normalize_path("/" + word) for word in words if "/" in word and word[0] not in "/.")
        if (decoded := _decode(text)) == text:
            break
        text = decoded
    return {name for name in names if name.strip("/.") and is_text(name)}


def _decode(text: str) -> str:
    """Undo one encoding: that of URLs, or else `_POSSIBLE_SEPARATORS` and the backslashes of Windows."""
    decoded = unquote(text, errors="surrogateescape")
    return decoded if decoded != text else _POSSIBLE_SEPARATORS.sub(" ", text).replace("\\", "/")


def normalize_path(name: str) -> str:
    """Return the shortest spelling of a path, in composed Unicode. A path that starts with `..` becomes absolute."""
    if "/" not in name:
        return compose(name)
    path = posixpath.normpath(name)
    while path.startswith(("../", "//")):
        path = "/" + path.lstrip("./")
    return compose(path)


def compose(name: str) -> str:
    """Return a name in composed Unicode (NFC), unless no file can have it."""
    if name.isascii() or _OVERLONG_MARKS.search(name):
        return name
    return unicodedata.normalize("NFC", name)


def is_text(name: str) -> bool:
    """Return whether the name can be stored: it has no NUL, and is valid UTF-8."""
    try:
        name.encode()
    except UnicodeEncodeError:
        return False
    return "\0" not in name
