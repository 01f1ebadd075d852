"""The rule that decides whether an image is unused, and the files that only unused images keep. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass

from agent.files.objects.filename_fields import possible_paths
from agent.files.objects.links import StoredObject, Target, targets_of
from agent.files.platform.objects import PlatformObject
from agent.files.references.roots import select_booted
from agent.files.references.search import ReferenceSearch
from agent.images.references.urls import UrlsInFiles, iter_url_uses
from agent.images.references.use_marks import iter_image_links
from agent.images.wire import ImageKey, ImageUser, Source
from agent.records.file_references import iter_texts
from agent.records.record import Kind


def source_of(one: StoredObject) -> Source:
    """Return who has the object."""
    return "platform" if isinstance(one, PlatformObject) else "agent"


def key_of(image: StoredObject) -> ImageKey:
    """Return what identifies an image among those of all sources."""
    return f"{source_of(image)}/{image.uid}"


def content_of(image: StoredObject) -> list[str]:
    """Return the names in the fields `filename` of an image."""
    return sorted(text for _, text, is_file in iter_texts(image.body) if is_file)


def find_users(objects: Sequence[StoredObject], files: UrlsInFiles) -> dict[ImageKey, list[ImageUser]]:
    """Return the objects that use each image, also through text files.

    A name counts for the images of all sources that have it.
    """
    by_target: dict[Target, list[ImageUser]] = {}
    for one in objects:
        for field, target in iter_image_links(one):
            by_target.setdefault(target, []).append(ImageUser(str(one.kind), one.uid, one.name, field))
    images = {key_of(one): one for one in objects if one.kind == Kind.IMAGE}
    users = {
        key: [user for one in targets_of(image) for user in by_target.get(one, ())] for key, image in images.items()
    }
    for image, use in iter_url_uses(objects, files):
        users[key_of(image)].append(ImageUser(str(use.kind), use.uid, use.name, " -> ".join((use.field, *use.through))))
    return {
        key: [user for user in dict.fromkeys(users[key]) if (user.kind, user.uid) != (image.kind, image.uid)]
        for key, image in images.items()
    }


def find_unused(objects: Sequence[StoredObject], files: UrlsInFiles) -> dict[ImageKey, StoredObject]:
    """Return the images that are not frozen, and that no other object uses."""
    users = find_users(objects, files)
    images = {key_of(one): one for one in objects if one.kind == Kind.IMAGE}
    return {key: image for key, image in images.items() if not users[key] and not image.body.get("frozen")}


@dataclass(frozen=True, slots=True)
class UnusedImageFiles:
    """The files of the store to which unused images refer."""

    keepers: Mapping[str, Set[ImageKey]]
    """The files that no other object keeps, each with the unused images that do."""
    by_image: Mapping[ImageKey, Set[str]]
    """The same by image."""

    def only_kept_by(self, images: Set[ImageKey]) -> set[str]:
        """Return the files to which nothing refers without these images."""
        return {filename for key in images for filename in self.by_image[key] if self.keepers[filename] <= images}


def find_files(unused: Collection[ImageKey], search: ReferenceSearch) -> UnusedImageFiles:
    """Find out which files depend on the unused images."""
    if not unused:
        return UnusedImageFiles({}, {})
    images = {key_of(one): one for one in search.objects if one.kind == Kind.IMAGE and key_of(one) in unused}
    own_roots = {root for image in images.values() for root in search.fields.get(id(image), ())}
    needed = search.graph.mark(root for root in search.graph.roots if root not in own_roots)
    by_image = {key: set[str]() for key in unused}
    keepers: dict[str, set[ImageKey]] = {}
    for key, image in images.items():
        by_image[key] = {filename for filename in search.mark([image]).list_files() if not needed.find(filename)}
        for filename in by_image[key]:
            keepers.setdefault(filename, set()).add(key)
    return UnusedImageFiles(keepers, by_image)


def find_booted_by_file(images: Iterable[StoredObject], search: ReferenceSearch) -> dict[ImageKey, str]:
    """Return a boot configuration for each image whose content one may name as a file, for example in a URL."""
    marks = search.mark((one for one in search.objects if one.kind == Kind.BOOTCONFIG), with_free_text=False)
    booted = {}
    for image in images:
        paths = (path for name in content_of(image) for path in possible_paths(name))
        places = (place for path in paths for place in search.graph.index.follow_links(path))
        if mark := next(filter(None, map(marks.find, places)), None):
            root = search.graph.root_of(mark)
            booted[key_of(image)] = root.name or root.uid
    return booted


def find_booted_files(search: ReferenceSearch) -> set[str]:
    """Return the files that the boot configurations, and the images and repositories that they name, certainly need."""
    groups = search.mark(select_booted(search.objects), with_free_text=False).group_files()
    return {filename for mark, files in groups if mark and mark.cause is None for filename in files}
