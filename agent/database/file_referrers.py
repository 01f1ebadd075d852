"""Finds the fields of objects that name files."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from urllib.parse import unquote

from msgspec import Struct

from agent.database.file_references import ReferenceMatcher, extract_names, iter_texts
from agent.model import Record


class FileReferrer(Struct, frozen=True):
    """One field of an object that names a file. `field` is a path, such as `content.filename`."""

    filename: str
    kind: str
    uid: str
    name: str | None
    field: str


def iter_filename_fields(records: Iterable[Record], root: Path) -> Iterator[FileReferrer]:
    """Yield every field `filename`, at any depth, known or not, and every `file:` URL below the store's `root`."""
    store_url = re.compile(rf"file://{re.escape(str(root))}/(\w[^\s$*?#]*)")
    for record in records:
        for field, text, is_file in iter_texts(record.body):
            if is_file:
                yield FileReferrer(text, record.kind, record.uid, record.name, field)
            elif (match := store_url.fullmatch(text)) and "\N{REPLACEMENT CHARACTER}" not in unquote(match[1]):
                yield FileReferrer(unquote(match[1]), record.kind, record.uid, record.name, field)


def find_referrers(paths: Sequence[str], records: Iterable[Record]) -> Iterator[FileReferrer]:
    """Yield every field that means a file by one of its paths, also in text such as a kernel command line or a URL."""
    for record in records:
        for field, text, is_file in iter_texts(record.body):
            names = ReferenceMatcher(extract_names(text, is_file=is_file))
            if path := next((path for path in paths if path in names), None):
                yield FileReferrer(path, record.kind, record.uid, record.name, field)
