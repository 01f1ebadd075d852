"""The fields in which an object names an image: the links of a boot configuration, and `parent`. Pure."""

from collections.abc import Iterator

from agent.base.text.forms import normalize_uid
from agent.files.objects.links import StoredObject, Target, iter_links
from agent.records.record import Kind


def parent_of(stored_object: StoredObject) -> str:
    """Return the `parent` of an image, or an empty string."""
    parent = stored_object.body.get("parent")
    if stored_object.kind == Kind.IMAGE and isinstance(parent, str):
        return parent.strip()
    return ""


def iter_image_links(stored_object: StoredObject) -> Iterator[tuple[str, Target]]:
    """Yield each field of an object that uses an image, with its target as written and as a normalized uid."""
    keys: list[tuple[str, str]] = []
    for link in iter_links([stored_object]):
        kind, key = link.target
        if kind == Kind.IMAGE:
            keys.append((link.field, key))
    if parent := parent_of(stored_object):
        keys.append(("parent", parent))
    for field, key in keys:
        for spelling in dict.fromkeys((key, normalize_uid(key))):
            yield field, (Kind.IMAGE, spelling)
