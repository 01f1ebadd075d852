"""The rules for the texts of an installation medium to which a link in a TFTP root leads.

A vendor has written most of them, and they are about the medium's own files. But a site can build or change a medium,
so no text is ignored only because of where it is, and in doubt a word counts like any other.
"""

import os
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence, Set
from contextlib import suppress
from functools import cache
from itertools import chain, takewhile

from agent.files.paths import escape_non_utf8, unescape_non_utf8
from agent.files.references.budget import checkpoint
from agent.files.references.match.store_index import iter_parents, name_of, parent_of
from agent.files.references.roots.host_listing import HostListing
from agent.files.references.texts.reader import Content
from agent.files.references.words.checksums import is_checksum_line
from agent.files.references.words.word import Scan, Word

_DOCUMENTATION = re.compile(r"/docs?(?:/|\Z)", re.IGNORECASE)
_HTML = (".htm", ".html")
_PREAMBLE = ("#", "-----BEGIN PGP SIGNED", "Hash:")
_SIGNATURE = re.compile(r"-----BEGIN PGP SIGNATURE-----(?:(?!-----).)*?-----END PGP SIGNATURE-----", re.DOTALL)
_ELSEWHERE = re.compile(r"[\s*(:]/|\.\./|\$")
"""An absolute path, also after a scheme or a host, a path that leads upwards, or a variable."""


def is_manual(listing: HostListing, file: str) -> bool:
    """Return whether a file of a linked medium is HTML, or below `doc/` or `docs/` at its top."""
    if file.lower().endswith(_HTML):
        return True

    def is_documentation(path: str) -> bool:
        return _DOCUMENTATION.match(listing.locator.locate_on_device(path)) is not None

    # A link such as `grub` shows that the site keeps its menus there.
    targets = (directory for directory in iter_parents(file) if directory in listing.menus.links)
    return is_documentation(file) and not any(map(listing.menus.leads_to_menus, filter(is_documentation, targets)))


def lists_only_own_files(text: str) -> bool:
    """Return whether a text that is named like a list of checksums is one, and only for the medium's own files.

    A script such as `verify-checksums` is none. Nor is a list of other files, which a node may download.
    """
    lines = [line for line in _SIGNATURE.sub("", text).splitlines() if line.strip() and not line.startswith(_PREAMBLE)]
    return bool(lines) and all(is_checksum_line(line) and not _ELSEWHERE.search(line) for line in lines)


def select_loaded(listing: HostListing, skipped: Set[str], contents: Mapping[str, Content]) -> list[str]:
    """Return the skipped files whose name is in one of these texts: a node may load them, by whatever command.

    HTML and checksums load nothing further, and name each other. So they count only after an `INCLUDE` or the like.
    """
    scans = [content for content in contents.values() if isinstance(content, Scan)]
    includes = {name for scan in scans for name in scan.includes}
    names = set[str]()
    for scan in scans:
        checkpoint()
        names.update(map(_as_include, chain.from_iterable(scan.lines)))

    def is_loaded(file: str) -> bool:
        if listing.menus.is_included(file, includes):
            return True
        if file.lower().endswith(_HTML) or not is_manual(listing, file):
            return False
        links = listing.menus.links.get(parent_of(file), ())
        return listing.menus.is_included(file, names) or any(f"{name_of(link)}/" in names for link in links)

    return sorted(filter(is_loaded, skipped))


def _as_include(word: Word) -> str:
    """Return the last part of the word, or its directory if that part has a variable: `docs/` for `docs/${mac}`."""
    path = unescape_non_utf8(word.text)
    name = name_of(path)
    return f"{name_of(parent_of(path))}/" if "*" in name else name


class OwnWords:
    """Finds the words that name a file of their own medium, such as `/images/pxeboot/initrd.img` in its `grub.cfg`.

    In a store that is a TFTP root, no word is taken for one: a boot loader looks each path up there.
    """

    def __init__(self, listing: HostListing, contents: Mapping[str, Content]) -> None:
        self._locator = listing.locator
        self._places = listing.places
        self._list_names = cache(_list_names)
        self.texts = defaultdict[str, list[Scan]](list)
        """Those on linked media, by directory."""
        for path, content in () if listing.store_as_place else contents.items():
            if isinstance(content, Scan) and listing.is_on_linked_medium(path):
                self.texts[parent_of(path)].append(content)

    def find(self, directories: Sequence[str]) -> dict[str, dict[Word, Sequence[str]]]:
        """Return those of each directory, each with the paths in the store that it may still mean. Blocks.

        This asks the medium and not the listing, because a link may lead to only a part of it.
        """
        return {escape_non_utf8(directory): self._find_in(directory) for directory in directories}

    def _find_in(self, directory: str) -> dict[Word, Sequence[str]]:
        medium = self._locator.find_medium(directory)
        above = (directory, *iter_parents(directory))
        bases = list(takewhile(lambda path: self._locator.find_medium(path) == medium, above))
        words = set(chain.from_iterable(line for scan in self.texts[directory] for line in scan.lines))
        found: dict[Word, Sequence[str]] = {}
        for word in words:
            checkpoint(directory)
            if word.host is None and not word.is_secret and any(self._has_file(base, word) for base in bases):
                found[word] = sorted(set(self._iter_namesakes(word, top=bases[-1])))
        return found

    def _has_file(self, base: str, word: Word) -> bool:
        path = word.path.lstrip("/")
        first = path.partition("/")[0]
        if first != ".." and first not in self._list_names(base):
            return False
        with suppress(ValueError):  # A word may have a NUL, or a character that the locale lacks.
            target = self._locator.resolve(f"{base}/{path}")
            if target and self._locator.find_medium(target) == self._locator.find_medium(base):
                return os.path.isfile(target)
        return False

    def _iter_namesakes(self, word: Word, *, top: str) -> Iterator[str]:
        """Yield the same path from each possible root of the server: the store, a TFTP root, or above the medium."""
        path = word.path.lstrip("/")
        yield path
        above_medium = iter_parents(top) if word.path.startswith("/") else ()
        for root in (*self._places, *above_medium):
            target = self._locator.resolve(f"{root}/{path}")
            if target and not self._locator.find_medium(target) and (in_store := self._locator.locate(target)):
                yield in_store


def _list_names(directory: str) -> set[str]:
    with suppress(OSError):  # Then its words count like any others.
        return set(os.listdir(directory))
    return set()
