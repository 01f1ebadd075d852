"""The rule that decides whether an image is unused. Pure."""

from collections.abc import Iterable, Mapping, Sequence

from agent.files.objects.links import StoredObject, Target, targets_of
from agent.files.platform.objects import PlatformObject
from agent.images.references.links import iter_image_links
from agent.images.references.urls import UrlsInFiles, iter_url_uses
from agent.images.wire import ImageKey, ImageUser, Source
from agent.records.file_references import iter_texts
from agent.records.record import Kind


def source_of(stored_object: StoredObject) -> Source:
    """Return whether the platform or the agent has the object."""
    return "platform" if isinstance(stored_object, PlatformObject) else "agent"


def key_of(image: StoredObject) -> ImageKey:
    """Return what identifies an image among those of all sources."""
    return f"{source_of(image)}/{image.uid}"


def content_of(image: StoredObject) -> list[str]:
    """Return the names in the fields `filename` of an image."""
    return sorted(text for _, text, is_file in iter_texts(image.body) if is_file)


def index_images(objects: Iterable[StoredObject]) -> dict[ImageKey, StoredObject]:
    """Return the images among some objects, by their key."""
    return {key_of(image): image for image in objects if image.kind == Kind.IMAGE}


def find_users(objects: Sequence[StoredObject], files: UrlsInFiles) -> dict[ImageKey, list[ImageUser]]:
    """Return the objects that use each image, also through text files.

    A name counts for the images of all sources that have it.
    """
    by_target: dict[Target, list[ImageUser]] = {}
    for stored_object in objects:
        for field, target in iter_image_links(stored_object):
            user = ImageUser(str(stored_object.kind), stored_object.uid, stored_object.name, field)
            by_target.setdefault(target, []).append(user)
    images = index_images(objects)
    users: dict[ImageKey, list[ImageUser]] = {}
    for key, image in images.items():
        users[key] = [user for target in targets_of(image) for user in by_target.get(target, ())]
    for image, use in iter_url_uses(objects, files):
        chain = " -> ".join((use.field, *use.through))
        users[key_of(image)].append(ImageUser(str(use.kind), use.uid, use.name, chain))
    for key, image in images.items():
        # Drop duplicates. An image that names itself is not used by that.
        users[key] = [user for user in dict.fromkeys(users[key]) if (user.kind, user.uid) != (image.kind, image.uid)]
    return users


def find_unused(
    objects: Sequence[StoredObject], users: Mapping[ImageKey, Sequence[ImageUser]]
) -> dict[ImageKey, StoredObject]:
    """Return the images that are not frozen, and that no other object uses. `users` is the result of `find_users`."""
    images = index_images(objects)
    return {key: image for key, image in images.items() if not users[key] and not image.body.get("frozen")}
