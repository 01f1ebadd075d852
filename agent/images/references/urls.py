"""Finds the images whose URL appears in a field or a text file, in any spelling. Pure.

A key is the part of such a URL that has the uid or the name of the image.
"""

import re
from collections.abc import Iterator, Mapping, Sequence, Set
from functools import cached_property
from typing import NamedTuple

from agent.base.text.forms import normalize_uid
from agent.files.objects.links import StoredObject, targets_of
from agent.files.references.graph import Graph
from agent.files.references.match.path_patterns import PathPatterns
from agent.files.references.words.readings import fold
from agent.files.references.words.scanner import scan_field
from agent.files.wire import FileReferrer
from agent.records.file_references import iter_texts
from agent.records.record import Kind

_MAY_HAVE_URL = re.compile(r"""["'`\\%&{(\[<?]|[^ -~\s]|image/|/content|b(?:ase)?64""")
"""A cheap filter. A field without a match has no URL of an image, even in an encoded form, and is not scanned."""
_MIN_UID_PART = 4
"""The fewest literal characters with which a pattern can match a uid. Fewer match some uids by chance."""


class ImagesByKey:
    """An index of the images by uid and by name. It is built at the first lookup."""

    def __init__(self, objects: Sequence[StoredObject]) -> None:
        self._objects = objects

    @cached_property
    def _by_key(self) -> Mapping[str, list[StoredObject]]:
        by_key: dict[str, list[StoredObject]] = {}
        for image in self._objects:
            if image.kind != Kind.IMAGE:
                continue
            for _, key in targets_of(image):
                by_key.setdefault(fold(key), []).append(image)
        return by_key

    def find(self, key: str) -> list[StoredObject]:
        """Return the images that a key may mean. `*` stands for any text."""
        if "*" not in key:
            spellings = {key, normalize_uid(key)}
            return [image for spelling in spellings for image in self._by_key.get(fold(spelling), ())]
        pattern = PathPatterns([f"/{fold(key)}"])
        literal_length = len(key.replace("*", ""))
        may_be_uid = literal_length == 0 or literal_length >= _MIN_UID_PART
        found: list[StoredObject] = []
        for uid_or_name, images in self._by_key.items():
            if pattern.find(f"/{uid_or_name}"):
                found += [image for image in images if may_be_uid or uid_or_name != image.uid]
        return found


class UrlsInFiles(NamedTuple):
    """The keys of the image URLs in the store's text files. They stay valid after the search that found them."""

    users: Mapping[str, Sequence[FileReferrer]] = {}
    """Each key with the roots that lead to it."""
    released: Set[str] = frozenset()
    """The keys in the text files that were referenced a short time ago."""

    @classmethod
    def of(cls, graph: Graph) -> UrlsInFiles:
        """Collect the keys from the text files of a reference graph."""
        users: dict[str, dict[FileReferrer, None]] = {}
        for text in graph.marks.texts:
            if not text.file:
                continue  # A field of an object, which `iter_keys_in_fields` covers.
            for key in text.scan.images:
                users.setdefault(key, {}).update(dict.fromkeys(graph.list_chains(text)))
        former = graph.former_marks.texts.keys() - graph.marks.texts.keys()
        released = {key for text in former for key in text.scan.images}
        return cls({key: list(chains) for key, chains in users.items()}, released)


def iter_keys_in_fields(stored_object: StoredObject) -> Iterator[tuple[str, FileReferrer]]:
    """Yield the key of each image URL in an object, with the field that has it."""
    for field, text, is_file in iter_texts(stored_object.body):
        if is_file or not _MAY_HAVE_URL.search(text):
            continue
        for key in scan_field(text).images:
            yield key, FileReferrer("", stored_object.kind, stored_object.uid, stored_object.name, field)


def iter_url_uses(objects: Sequence[StoredObject], files: UrlsInFiles) -> Iterator[tuple[StoredObject, FileReferrer]]:
    """Yield each image with each field that has its URL, itself or through text files."""
    users: dict[str, list[FileReferrer]] = {}
    for stored_object in objects:
        for key, field in iter_keys_in_fields(stored_object):
            users.setdefault(key, []).append(field)
    images = ImagesByKey(objects)
    for key, fields in (*users.items(), *files.users.items()):
        for image in images.find(key):
            for field in fields:
                yield image, field


def find_named_in_files(objects: Sequence[StoredObject], files: UrlsInFiles) -> set[str]:
    """Return the uids of the images whose URL is in a referenced text file."""
    images = ImagesByKey(objects)
    return {image.uid for key in files.users for image in images.find(key)}
