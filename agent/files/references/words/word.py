"""The words of a text. Heads store and exchange them, so the order of the fields must not change."""

import re

from msgspec import Struct

from agent.files.paths import unescape_non_utf8

MAX_PARTS = 16
"""A guess looks at so many of the last parts of a path."""
SECRET = "***"
"""What answers quote in place of a word that may be a secret."""
_SYSTEM_PATH = re.compile(r"/(?:mnt/sys\w+/)?(?:dev|etc|lib\d*|proc|root|run|sys|tmp|usr|var/(?:cache|log|tmp))/")


class Word(Struct, frozen=True, array_like=True, gc=False, cache_hash=True):
    """A name or a path, with `*` for each part that is computed. Bytes that are not UTF-8 are escaped."""

    text: str
    may_be_certain: bool = False
    """It stands so in the text, outside of comments, descriptions and lists of checksums."""
    host: str | None = None
    """If it is the path of a URL. Empty for what is known to be a path on this head."""
    is_whole_url: bool = False
    may_be_directory: bool = False
    """Also without a slash, since it may be the value of a variable."""
    may_be_anywhere: bool = False
    """It may be in any directory, after a `cd` or through an alias."""
    written: str = ""
    """With the names of its variables, or `SECRET`."""

    @property
    def is_secret(self) -> bool:
        """Whether it may be a part of a password, a token or a hash."""
        return self.written == SECRET

    @property
    def ends_as_directory(self) -> bool:
        """Whether it has a final `/` or `/*`."""
        return self.text.endswith(("/", "/*"))

    @property
    def path(self) -> str:
        """The text without such an ending, as a path of the store would have it."""
        text = self.text
        while text.endswith(("/", "/*")):
            text = text[: text.rindex("/")]
        return unescape_non_utf8(text) if "\\" in text else text


Line = tuple[Word, ...]


class Scan(Struct, frozen=True):
    """The different lines of a text that have words, and the number of each."""

    lines: tuple[Line, ...] = ()
    numbers: tuple[int, ...] = ()
    images: frozenset[str] = frozenset()
    """The uid or the name in each URL of an image."""
    includes: frozenset[str] = frozenset()
    """See `find_includes`. They matter only on the head that has read the text, so they are not stored."""

    def has_same_words(self, other: Scan) -> bool:
        """Compare what heads store and exchange."""
        return (self.lines, self.numbers, self.images) == (other.lines, other.numbers, other.images)


def is_system_path(path: str) -> bool:
    """Return whether a path is rather one on a node than one on a server."""
    return _SYSTEM_PATH.match(path) is not None
