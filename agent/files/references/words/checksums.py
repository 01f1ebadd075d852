"""Recognizes checksums and signatures. They stay with their file, and keep nothing else. Pure."""

import re
from collections.abc import Iterator

_SUFFIX = re.compile(r"\.(?:asc|gpg|sign?|(?:md5|sha\d{1,3})(?:sum)?)\Z", re.IGNORECASE)
_LIST_NAME = re.compile(r"(?:md5|sha\d{0,3}|b2|check)[-_]?sums?(?![a-z])[^/]*\Z", re.IGNORECASE)
_LIST_LINE = re.compile(r"\\?[0-9a-fA-F]{32,128}\s|[\w-]+ ?\(.+\) ?= ?[0-9a-fA-F]{32,128}\Z")
"""The output of `sha256sum`, without and with `--tag`."""


def iter_signed_files(path: str) -> Iterator[str]:
    """Yield a path, and each file that it vouches for: `a.iso.sha256.asc`, `a.iso.sha256` and `a.iso`."""
    yield path
    while (suffix := _SUFFIX.search(path)) and suffix.start():
        path = path[: suffix.start()]
        yield path


def is_checksum_list(path: str) -> bool:
    """Return whether a file has a name such as `SHA256SUMS` or `Rocky-9-CHECKSUM`."""
    return "sum" in path.lower() and _LIST_NAME.search(path) is not None


def is_checksum_line(line: str) -> bool:
    """Return whether a line only states the checksum of a file."""
    return _LIST_LINE.match(line) is not None
