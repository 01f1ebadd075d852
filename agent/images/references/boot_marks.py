"""Records that a boot configuration has used an image. Without that, a prune leaves a registered one.

A boot mark is a record of `Kind.RELEASE` in the form of a mark without a name. It has the uid of its image, and
stays as long as that.
"""

import hashlib
from collections.abc import Iterable, Sequence
from datetime import datetime

from agent.files.objects.filename_fields import is_free_text
from agent.files.objects.links import StoredObject
from agent.files.references.roots.released_names import USE, ReleasedNames, build_release_put
from agent.images.references.links import iter_image_links
from agent.images.references.urls import ImagesByKey, UrlsInFiles, iter_keys_in_fields
from agent.records.record import Kind, Record
from agent.records.record_store import Put


def list_booted_keys(stored_object: StoredObject) -> set[str]:
    """Return the uids and names of the images that an object boots, by a link or by a URL without a variable."""
    if stored_object.kind != Kind.BOOTCONFIG:
        return set()
    keys = {key for key, use in iter_keys_in_fields(stored_object) if not is_free_text(use.field)}
    if isinstance(stored_object, Record):  # A link of the platform means its own image, which may have the same name.
        keys.update(key for _, (_, key) in iter_image_links(stored_object))
    return {key for key in keys if "*" not in key}


def find_booted_images(objects: Sequence[StoredObject], files: UrlsInFiles) -> set[str]:
    """Return the uids of the images that boot configurations use, also through text files."""
    keys = {key for stored_object in objects for key in list_booted_keys(stored_object)}
    for key, uses in files.users.items():
        if "*" not in key and any(use.kind == Kind.BOOTCONFIG and not is_free_text(use.field) for use in uses):
            keys.add(key)
    images = ImagesByKey(objects)
    return {image.uid for key in keys for image in images.find(key)}


def list_marked(releases: Iterable[ReleasedNames]) -> set[str]:
    """Return the uids of the images that have a boot mark."""
    return {release.uid for release in releases if release.why == USE and release.kind == Kind.IMAGE and release.uid}


def build_boot_mark(image: str, now: datetime) -> Put:
    """Return the boot mark of the image with this uid."""
    return build_release_put(ReleasedNames(now, USE, Kind.IMAGE, image), boot_mark_uid(image))


def boot_mark_uid(image: str) -> str:
    """Return the uid of the boot mark of the image with this uid."""
    return hashlib.sha256(f"booted/{image}".encode()).hexdigest()[:32]
