"""Records that the use of an image has ended, for heads that did not see the use.

The commit that ends a use also writes a mark. It is a record of `Kind.RELEASE` without names.
Each uid or name of an image has at most one mark, which stays as long as the image.
"""

import hashlib
from datetime import datetime
from typing import Any

from agent.base.text.forms import normalize_uid
from agent.files.objects.links import StoredObject
from agent.files.references.roots.released_names import (
    ALL_IMAGES,
    USE,
    ReleasedNames,
    build_change_releases,
    build_release_put,
)
from agent.images.references.boot_marks import build_boot_mark, list_booted_keys
from agent.images.references.links import iter_image_links
from agent.images.references.urls import iter_keys_in_fields
from agent.records.record import Kind, Record
from agent.records.record_schema import is_uid
from agent.records.record_store import Put

_MAX_KEY_LENGTH = 255
"""No name of an image is longer or has a slash, but `parent` can be any text."""


def find_ended_uses(before: Record, after: dict[str, Any] | None) -> set[str]:
    """Return the uids and names of the images whose use may end when an object changes, or is deleted (None)."""
    body = after or {}
    changed = Record(before.kind, before.uid, 0, body, body.get("name"))
    ended = _used_keys(before) - _used_keys(changed)
    if before.kind == Kind.IMAGE and after is not None:
        is_unfrozen = before.body.get("frozen") and not after.get("frozen")
        is_renamed = before.name != changed.name  # A link by the old name has ended.
        has_new_content = before.body.get("content") != after.get("content")
        if is_unfrozen or is_renamed or has_new_content:
            ended.add(before.uid)
    keys = {key for key in ended if len(key) <= _MAX_KEY_LENGTH and "/" not in key}
    # A `*` stands for a variable in a URL, which may have named any image.
    return {ALL_IMAGES if "*" in key else key for key in keys}


def _used_keys(stored_object: StoredObject) -> set[str]:
    """Return the uids and names by which an object uses images, in URLs and in links."""
    in_urls = {key for key, _ in iter_keys_in_fields(stored_object)}
    in_links = {key for _, (_, key) in iter_image_links(stored_object)}
    return {*in_urls, *map(normalize_uid, in_urls), *in_links}


def build_change_traces(before: Record, after: dict[str, Any] | None, now: datetime) -> list[Put]:
    """Return the releases of a change, and the marks of the uses of images that it ends."""
    ended = sorted(find_ended_uses(before, after))
    releases = build_change_releases(before, after, now)
    marks = [build_mark(key, now) for key in ended]
    # `ImageWatch` marks each use that it sees, also one by name. It can miss a short one.
    marks += [build_boot_mark(key, now) for key in sorted(list_booted_keys(before).intersection(ended)) if is_uid(key)]
    return [*releases, *marks]


def build_mark(key: str, now: datetime) -> Put:
    """Return the mark that the image with this uid or name was in use until now."""
    return build_release_put(ReleasedNames(now, USE, Kind.IMAGE, name=key), mark_uid(key))


def mark_uid(key: str) -> str:
    """Return the uid of the mark for the uid or the name of an image."""
    return hashlib.sha256(f"{USE}/{key}".encode(errors="surrogatepass")).hexdigest()[:32]
