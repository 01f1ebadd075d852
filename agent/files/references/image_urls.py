"""Finds the uid or the name in each URL of an image. `*` stands for a computed part. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

_IMAGE_URLS = (
    re.compile(r"(?:(?<![\w.-])image|\*)/([^/]{1,255})/(?:content(?![\w-]|\.\w)|\*)"),
    re.compile(r"(?<![\w.-])image/([^\s/?#,;*]{1,255})(?![^\s/?#,;])"),
    re.compile(r"/api/v1/image/([^\s/?#,;]{1,255})"),
)
_WHOLE_URL = re.compile(r"/image/([^/*]+)/content\Z")
_URL_START = re.compile(r"/image(?:/([^/*]*+\*[^/]*+))?\Z")
_URL_END = re.compile(r"(\*[^/]*)/content")


def find_image_keys(line: str, *, is_literal: bool) -> Iterator[str]:
    """Yield the keys in one reading of a line."""
    if "image/" in line or "/content" in line:
        for url in _IMAGE_URLS:
            # `$a/$b/$c` and `/srv/image/$a/$b` are no URLs of images.
            found = (one for one in url.finditer(line) if not (one[0].endswith("/*") and "*" in one[0][:-1]))
            yield from (one[1] for one in found if not (is_literal and "*" in one[1]))
        if "/api/v1/image/*" in line:
            yield "*"


def find_keys_in_paths(words: Iterable[str]) -> Iterator[str]:
    """Yield those of the URLs that had `//` or `..`, and of those whose start is in a variable: `$url/content`."""
    paths = [word.rstrip("/") for word in words if "/image" in word or "/content" in word]
    yield from (one[1] for one in map(_WHOLE_URL.search, paths) if one)
    ends = {one[1] for one in map(_URL_END.fullmatch, paths) if one}
    yield from (key for key in ends if any(map(str.isalnum, key)))
    starts = {one[1] for one in map(_URL_START.search, paths) if one} if ends else set()
    for start in starts:
        yield from [start] if start else ends
