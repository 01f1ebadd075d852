"""Finds the images whose URLs a text has, so that a prune keeps them. Pure.

In `/api/v1/image/gpu/content`, `gpu` is the *key*: the image's name or uid. The scanner has replaced each variable
with `*`, so a key may be a pattern. The key `*` keeps all images.
"""

import re
from collections.abc import Iterable, Iterator, Sequence

from agent.files.objects.object_urls import ObjectUrl, iter_object_urls
from agent.records.record import Kind

_MAX_KEY_LENGTH = 255
_FIRST_HALF = re.compile(r"/image(?:/([^/*]*+\*[^/]*+))?\Z")
"""Ends with `/image`, or with a key that has a variable: `/image/gpu-*`."""
_SECOND_HALF = re.compile(r"(\*[^/]*)/content")
"""Begins with a variable: `*/content` or `*-gpu/content`."""


def find_keys_in_line(line: str, *, is_as_written: bool) -> Iterator[str]:
    """Yield the keys of the whole URLs in a line.

    >>> list(find_keys_in_line("wget http://head/api/v1/image/gpu/content", is_as_written=True))
    ['gpu']

    If the line `is_as_written`, its variables were not replaced, and a star within a key is no pattern:

    >>> list(find_keys_in_line("/image/gpu-*/content", is_as_written=False))
    ['gpu-*']
    >>> list(find_keys_in_line("/image/gpu-*/content", is_as_written=True))
    []

    In the API, a variable at the start of a key may hold a whole key and a slash:

    >>> list(find_keys_in_line("/api/v1/image/*content", is_as_written=False))
    ['*content', '*']
    """
    if "image/" in line or "/content" in line:
        for url in filter(_may_be_image, iter_object_urls(line)):
            if len(url.key) <= _MAX_KEY_LENGTH and not (is_as_written and "*" in url.key):
                yield url.key
            if url.is_api and url.kind == Kind.IMAGE and url.key.startswith("*"):
                yield "*"


def find_keys_in_words(words: Iterable[str]) -> Iterator[str]:
    """Yield the keys that only the words of a whole text show: in normalized paths, and in URLs that are split.

    The line `wget /image//gpu/content` has no well-formed URL, but its word has:

    >>> list(find_keys_in_words(["wget", "/image/gpu/content"]))
    ['gpu']
    """
    paths = [word.rstrip("/") for word in words if "/image" in word or "/content" in word]
    for path in paths:
        for url in iter_object_urls(path):
            if url.kind == Kind.IMAGE and url.file == "content" and "*" not in url.key and path.endswith(url.path):
                yield url.key
    yield from _find_keys_in_halves(paths)


def _find_keys_in_halves(paths: Sequence[str]) -> Iterator[str]:
    """Yield the keys of URLs whose first half is in a variable.

    The second half counts alone if it has a part of the key, as `${url}-gpu/content` does. `$url/content` does not:

    >>> list(_find_keys_in_halves(["*-gpu/content", "*/content"]))
    ['*-gpu']

    After `url=/image/gpu-$version`, the first half has the key. After `url=/image/`, any image may be meant:

    >>> list(_find_keys_in_halves(["/image/gpu-*", "*/content"]))
    ['gpu-*']
    >>> list(_find_keys_in_halves(["/image", "*/content"]))
    ['*']

    A first half never counts alone:

    >>> list(_find_keys_in_halves(["/image/gpu-*"]))
    []
    """
    second_keys = {half[1] for half in map(_SECOND_HALF.fullmatch, paths) if half}
    if not second_keys:
        return
    yield from (key for key in second_keys if any(map(str.isalnum, key)))
    first_keys = {half[1] for half in map(_FIRST_HALF.search, paths) if half}
    for key in first_keys:
        yield from [key] if key else second_keys


def _may_be_image(url: ObjectUrl) -> bool:
    """Return whether enough of a URL is written out to take it for that of an image.

    >>> def counts(path):
    ...     return any(map(_may_be_image, iter_object_urls(path)))

    Before `/content`, even the word `image` may be in a variable:

    >>> counts("*/gpu/content"), counts("/repo/gpu/content"), counts("*/*/*")
    (True, False, False)

    Otherwise the URL needs the prefix of the API, or a key without variables:

    >>> counts("/api/v1/image/*"), counts("/image/gpu"), counts("/srv/image/*/*")
    (True, True, False)
    """
    if url.file == "content":
        return url.kind in (Kind.IMAGE, "*")
    return url.kind == Kind.IMAGE and (url.is_api or "*" not in url.key)
