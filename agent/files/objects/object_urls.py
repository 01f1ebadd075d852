"""Parses the platform's URLs of objects: `[/api/v1]/KIND/KEY[/FILE]`. Pure, and light enough for cw-headctl."""

import re
from collections.abc import Iterator
from typing import NamedTuple

_API = "/api/v1"
_KIND = re.compile(r"((?<![\w.-])(?:image|repo|bootconfig)|\*)/")
_KEY = re.compile(r"[^\s/?#,;]+")
_KEY_AND_FILE = re.compile(r"([^/]+)/((?:content|iso|kernel|initramfs)(?![\w-]|\.\w)|\*)")
"""A file marks the end of the key, so that key may have any character."""


class ObjectUrl(NamedTuple):
    """The path of an object or of one of its files. Each part is as the text has it, with `*` where it is computed."""

    kind: str
    key: str
    """The uid or the name."""
    file: str
    """The field of the file. Empty if none follows the key."""
    is_api: bool
    """It begins with `/api/v1`, so it is no path of a file."""

    @property
    def path(self) -> str:
        """The path up to the file."""
        return "/".join((_API if self.is_api else "", self.kind, self.key, self.file)).removesuffix("/")


def iter_object_urls(text: str) -> Iterator[ObjectUrl]:
    """Yield all that may be the URL of an object. `image/a b/content` has two readings: the keys `a` and `a b`."""
    for kind in _KIND.finditer(text):
        is_api = text.endswith(f"{_API}/", 0, kind.start())
        key = _KEY.match(text, kind.end())
        with_file = _KEY_AND_FILE.match(text, kind.end())
        if with_file:
            yield ObjectUrl(kind[1], with_file[1], with_file[2], is_api)
        if key and not (with_file and with_file[1] == key[0]):
            yield ObjectUrl(kind[1], key[0], "", is_api)


def parse_file_url(path: str) -> ObjectUrl | None:
    """Return the file of an object, if the whole of a literal path names one."""
    return next((url for url in iter_object_urls(path) if url.file and url.path == path), None)
