"""Finds the images whose URL a text has, in any spelling. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence, Set
from functools import cached_property
from typing import NamedTuple

from agent.base.forms import normalize_uid
from agent.files.objects.links import StoredObject, targets_of
from agent.files.references.graph import Graph
from agent.files.references.path_patterns import PathPatterns
from agent.files.references.readings import fold
from agent.files.references.scanner import scan_field
from agent.files.wire import FileReferrer
from agent.records.file_references import iter_texts
from agent.records.record import Kind

_MAY_HAVE_URL = re.compile(r"""["'`\\%&{(\[<?]|[^ -~\s]|image/|/content|b(?:ase)?64""")
_MIN_UID_PART = 4
"""Characters. Fewer fit some uids by chance."""


class ImagesByKey:
    """Looks up images by the part of a URL that has their uid or name."""

    def __init__(self, objects: Sequence[StoredObject]) -> None:
        self._objects = objects

    @cached_property
    def _by_key(self) -> Mapping[str, list[StoredObject]]:
        by_key: dict[str, list[StoredObject]] = {}
        for image in self._objects:
            for _, key in targets_of(image) if image.kind == Kind.IMAGE else ():
                by_key.setdefault(fold(key), []).append(image)
        return by_key

    def find(self, key: str) -> list[StoredObject]:
        """Return the images that a key may mean. `*` stands for any text."""
        if "*" not in key:
            return [image for one in {key, normalize_uid(key)} for image in self._by_key.get(fold(one), ())]
        pattern = PathPatterns([f"/{fold(key)}"])
        may_be_uid = not 0 < len(key.replace("*", "")) < _MIN_UID_PART
        return [
            image
            for name, images in self._by_key.items()
            if pattern.find(f"/{name}")
            for image in images
            if may_be_uid or name != image.uid
        ]


class UrlsInFiles(NamedTuple):
    """The keys in the URLs of images that text files have. This outlasts the search that has found them."""

    users: Mapping[str, Sequence[FileReferrer]] = {}
    """Each key with the roots that lead to it."""
    released: Set[str] = frozenset()
    """Those in the text files that were referenced a short time ago."""

    @classmethod
    def of(cls, graph: Graph) -> UrlsInFiles:
        """Return those of a graph."""
        users: dict[str, dict[FileReferrer, None]] = {}
        for text in graph.marks.texts:
            for key in text.scan.images if text.path else ():
                users.setdefault(key, {}).update(dict.fromkeys(graph.list_chains(text)))
        former = graph.former_marks.texts.keys() - graph.marks.texts.keys()
        released = {key for text in former for key in text.scan.images}
        return cls({key: list(chains) for key, chains in users.items()}, released)


def iter_keys_in_fields(one: StoredObject) -> Iterator[tuple[str, FileReferrer]]:
    """Yield the key in each URL of an image that an object has, with the field."""
    for field, text, is_file in iter_texts(one.body):
        if not is_file and _MAY_HAVE_URL.search(text):
            yield from ((key, FileReferrer("", one.kind, one.uid, one.name, field)) for key in scan_field(text).images)


def iter_url_uses(objects: Sequence[StoredObject], files: UrlsInFiles) -> Iterator[tuple[StoredObject, FileReferrer]]:
    """Yield each image with each field that has its URL, itself or through text files."""
    users: dict[str, list[FileReferrer]] = {}
    for key, field in (pair for one in objects for pair in iter_keys_in_fields(one)):
        users.setdefault(key, []).append(field)
    images = ImagesByKey(objects)
    for key, fields in (*users.items(), *files.users.items()):
        yield from ((image, field) for image in images.find(key) for field in fields)


def find_named_in_files(objects: Sequence[StoredObject], files: UrlsInFiles) -> set[str]:
    """Return the uids of the images whose URL is in a referenced text file."""
    images = ImagesByKey(objects)
    return {image.uid for key in files.users for image in images.find(key)}
