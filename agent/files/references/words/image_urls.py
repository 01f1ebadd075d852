"""Decides which URLs may be those of images, and returns their keys. `*` stands for a computed part. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from agent.files.objects.object_urls import ObjectUrl, iter_object_urls
from agent.records.record import Kind

_MAX_KEY_LENGTH = 255
_URL_START = re.compile(r"/image(?:/([^/*]*+\*[^/]*+))?\Z")
_URL_END = re.compile(r"(\*[^/]*)/content")


def find_image_keys(line: str, *, is_as_written: bool) -> Iterator[str]:
    """Yield the keys in one reading of a line."""
    if "image/" in line or "/content" in line:
        for url in filter(_may_be_image, iter_object_urls(line)):
            if len(url.key) <= _MAX_KEY_LENGTH and not (is_as_written and "*" in url.key):
                yield url.key
            if url.is_api and url.kind == Kind.IMAGE and url.key.startswith("*"):
                yield "*"  # The computed part may have the whole key, and a slash.


def find_keys_in_paths(words: Iterable[str]) -> Iterator[str]:
    """Yield those of the URLs that had `//` or `..`, and of those whose start is in a variable: `$url/content`."""
    paths = [word.rstrip("/") for word in words if "/image" in word or "/content" in word]
    for path in paths:
        for url in iter_object_urls(path):
            if url.kind == Kind.IMAGE and url.file == "content" and "*" not in url.key and path.endswith(url.path):
                yield url.key
    ends = {one[1] for one in map(_URL_END.fullmatch, paths) if one}
    yield from (key for key in ends if any(map(str.isalnum, key)))
    starts = {one[1] for one in map(_URL_START.search, paths) if one} if ends else set()
    for start in starts:
        yield from [start] if start else ends


def _may_be_image(url: ObjectUrl) -> bool:
    if url.file == "content":
        return url.kind in (Kind.IMAGE, "*")
    # `$a/$b/$c` and `/srv/image/$a/$b` are no URLs of images.
    return url.kind == Kind.IMAGE and (url.is_api or "*" not in url.key)
