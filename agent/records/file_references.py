"""Finds the files to which an object refers: in a field `filename`, or in any text.

`find_references` extracts *names* from an object: the words of its texts, and paths that begin with "/".
`ReferenceMatcher` decides whether one of the names means a file. In doubt it does, because a file that is kept by
mistake can be removed later.
"""

from __future__ import annotations

import posixpath
import re
import unicodedata
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import cached_property
from itertools import combinations
from typing import Any
from urllib.parse import quote, unquote

from typing_extensions import override

from agent.records.path_patterns import PathPatterns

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
_UID = re.compile(r"[a-z0-9]{32}")
"""The platform's name for a file."""
DIRECTORY_SUFFIX = "/."
"""The end of a name that means all files in a directory. No name ends with "/" or contains "//"."""
_MAX_PATH_PARTS = 64
"""The most parts at the end of an absolute path that can be a path in the store."""
_FILE_METADATA_FIELDS = frozenset(("chksum", "mtime", "size"))
"""Fields beside `filename` that describe the file. They do not name files."""


def find_references(body: dict[str, Any]) -> list[str]:
    """Return all names in an object, sorted. Includes unknown fields: a newer agent may have written them."""
    return sorted({name for _, value, is_file in iter_texts(body) for name in extract_names(value, is_file=is_file)})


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


def has_file(body: dict[str, Any]) -> bool:
    """Return whether an object has a field `filename`."""
    return any(is_file for _, _, is_file in iter_texts(body))


def extract_names(text: str, *, is_file: bool = False) -> set[str]:
    """Return the names in a text, percent-encoded or not. With `is_file`, the whole text is a name, too."""
    names = {directory + DIRECTORY_SUFFIX for directory in _DIRECTORY_OPTION.findall(text)}
    if is_file:
        names.add(_normalize_path(text))
        if not _UID.fullmatch(text):
            names.add(_normalize_path(text) + DIRECTORY_SUFFIX)  # It may be a directory, such as an unpacked ISO.
    for _ in range(_MAX_DECODINGS):
        words = _SEPARATORS.split(_URL_ORIGIN.sub(" ", _VARIABLE.sub("*", _YUM_DIRECTORY.sub("*-*/*", text))))
        words += [unquote(word) for word in words if "%" in word]  # A directory may have a space in its name.
        names.update(_normalize_path(word) for written in words for word in (written, written.rstrip(".!")))
        if not is_file:  # `initrd=images/x.img` is relative to the root of some server.
            names.update(_normalize_path("/" + word) for word in words if "/" in word and word[0] not in "/.")
        if (decoded := _decode(text)) == text:
            break
        text = decoded
    return {name for name in names if name.strip("/.") and _is_text(name)}


def _decode(text: str) -> str:
    """Undo one encoding: that of URLs, or else `_POSSIBLE_SEPARATORS` and the backslashes of Windows."""
    decoded = unquote(text, errors="surrogateescape")
    return decoded if decoded != text else _POSSIBLE_SEPARATORS.sub(" ", text).replace("\\", "/")


def possible_paths(filename: str) -> list[str]:
    """Return the paths in the store that the value of a field `filename` can mean."""
    plain = _normalize_path(filename)
    return list(_suffixes_of(plain)) if plain.startswith("/") else list({filename, plain})


def _normalize_path(name: str) -> str:
    """Return the shortest spelling of a path, in composed Unicode. A path that starts with `..` becomes absolute."""
    if "/" not in name:
        return name if name.isascii() else unicodedata.normalize("NFC", name)
    path = posixpath.normpath(name)
    while path.startswith(("../", "//")):
        path = "/" + path.lstrip("./")
    return unicodedata.normalize("NFC", path)


def _is_text(name: str) -> bool:
    """Return whether the name can be stored: it has no NUL, and is valid UTF-8."""
    try:
        name.encode()
    except UnicodeEncodeError:
        return False
    return "\0" not in name


class NameSet(set[str]):
    """A set of names, and a list of its absolute paths and patterns.

    These few names can mean a file without being equal to its path. Finding them later would take as long as building
    the set.
    """

    def __init__(self, names: Iterable[str] = ()) -> None:
        super().__init__()
        self.paths_and_patterns: list[str] = []
        self.update(names)

    @override
    def add(self, name: str) -> None:
        """Add one name."""
        self.update((name,))

    @override
    def update(self, *others: Iterable[str]) -> None:
        """Add names to the set, and to the list if they belong there."""
        for names in map(list, others):
            super().update(names)
            self.paths_and_patterns += [name for name in names if name[:1] == "/" or "*" in name]


class ReferenceMatcher:
    """Decides whether a name means a file of the store. A `NameSet` is not copied."""

    def __init__(self, names: Collection[str]) -> None:
        self.names = names if isinstance(names, NameSet) else NameSet(names)

    def __contains__(self, filename: object) -> bool:
        """Return whether a name means the file with this path, relative to the store's root."""
        return isinstance(filename, str) and (filename in self.names or _in_any_spelling(filename, self._matches_path))

    def names_file(self, path: str) -> bool:
        """Return whether a name is this path or ends with it. Directories and patterns do not count."""
        return path in self.names or path in self._path_suffixes

    def means_itself(self, path: str) -> bool:
        """Return whether a name means this very file or directory, and not only a directory above it."""
        return _in_any_spelling(path, self._matches_whole_path)

    def _matches_whole_path(self, path: str) -> bool:
        return (
            self.names_file(path)
            or path + DIRECTORY_SUFFIX in self.names
            or (
                path.rpartition("/")[2] in self._path_suffixes
                and any(f"/{end}" in self.names for end in _suffixes_of(path))
            )
            or self._patterns.match(path)
        )

    def _matches_path(self, path: str) -> bool:
        """Return whether a name is the path, ends with it, or is the path of a directory that contains the file.

        If the root of a web server is in the store, the path in a URL can begin at any part of the file's path.
        """
        if self.names_file(path):
            return True
        parts = path.split("/")
        for end in range(1, len(parts)):
            directory = "/".join(parts[:end])
            if directory in self._path_suffixes or directory + DIRECTORY_SUFFIX in self.names:
                return True
        if not self._path_suffixes.isdisjoint(parts):  # They have the last part of each absolute path.
            for start, end in combinations(range(len(parts) + 1), 2):
                if "/" + "/".join(parts[start:end]) in self.names:
                    return True
        return self._patterns.match_below(path)

    @cached_property
    def _path_suffixes(self) -> frozenset[str]:
        """Every end of each absolute path, because the store's root in that path is unknown."""
        return frozenset(
            end for name in self.names.paths_and_patterns if name.startswith("/") for end in _suffixes_of(name)
        )

    @cached_property
    def _patterns(self) -> PathPatterns:
        """The names that contain variables."""
        patterns = [name for name in self.names.paths_and_patterns if _is_pattern(name)]
        ends = {end for name in patterns for end in _suffixes_of(name)}
        # The root of the web server may be in the store.
        ends.update(f"*{name}" for name in patterns if name[0] == "/")
        return PathPatterns(end for end in ends if end.strip("*/."))


def _in_any_spelling(filename: str, matches: Callable[[str], bool]) -> bool:
    """Return whether a path matches in one of the forms that it can have in a text."""
    plain = _normalize_path(filename)
    if matches(plain):
        return True
    if not plain.isascii() and not _is_text(plain) and matches(quote(plain, errors="surrogateescape")):
        return True
    if not _SEPARATORS.search(plain):
        return False
    # In text, a name with a space or a comma was cut into pieces.
    pieces = [piece for piece in _SEPARATORS.split(plain) if piece.strip("/.")]
    return len(pieces) > 1 and all(matches(piece.strip("/")) for piece in pieces)


def _is_pattern(name: str) -> bool:
    """Return whether a name is a path with a `*`. A single word may be emphasized text."""
    return "*" in name and ("/" in name or "." in name)


def _suffixes_of(path: str) -> Iterable[str]:
    parts = path.strip("/").split("/")[-_MAX_PATH_PARTS:]
    return ("/".join(parts[start:]) for start in range(len(parts)))
