"""Decides which unused images a prune deletes. Pure."""

from collections.abc import Mapping, Sequence

from agent.base.api.wire import steps_of
from agent.base.text.advice import ctl, operands
from agent.base.text.formatting import format_duration
from agent.images.wire import SERVED, ImageUsage, ImageUser, KeptImage
from agent.records.record import Kind

CHANGED = "has changed since the plan was made"
DOWNLOADED = "was downloaded in the last minutes"
GONE = "does not exist any more"
_ONLY_REGISTERED = "was registered in place, and no boot configuration is known to have used it"


def plan_prune(
    images: Sequence[ImageUsage], older_than: float, shown: Mapping[str, int] | None = None
) -> tuple[list[ImageUsage], list[KeptImage]]:
    """Return the images to delete, and those that stay although they are old enough, `shown`, or their parents.

    `shown` has the revision of each image of an earlier plan, by uid. Then no other image is deleted.
    """
    if shown is None:
        wanted = [image for image in images if image.unused_for is not None and image.unused_for >= older_than]
    else:
        wanted = [image for image in images if image.source == "agent" and image.uid in shown]
    due: list[ImageUsage] = []
    kept: list[KeptImage] = []
    for image in wanted:
        reason = _keep_reason(image, older_than, shown)
        if reason and image.only_registered and image.unused_for is not None and not image.has_named_file:
            removal = ctl("images", "rm", *operands(image.name or image.uid))
            kept.append(KeptImage(image.uid, image.name, reason, image.source, str(removal), steps_of(removal)))
        elif reason:
            kept.append(KeptImage(image.uid, image.name, reason, image.source, image.command, image.command_steps))
        else:
            due.append(image)
    if shown is None:
        kept += _list_parents(images, due)
    else:
        gone = shown.keys() - {image.uid for image in wanted}
        kept += [KeptImage(uid, None, GONE, gone=True) for uid in sorted(gone)]
    return due, kept


def _list_parents(images: Sequence[ImageUsage], due: Sequence[ImageUsage]) -> list[KeptImage]:
    """Return the images that stay only because they are the parents of those to delete."""
    children = {(image.uid, "parent") for image in due}
    parents = []
    for image in images:
        if not image.used_by or image.frozen:
            continue
        if all((user.uid, user.field) in children for user in image.used_by):
            reason = f"{use_reason(image.used_by[0])}, and stays for a later prune"
            if image.only_registered:
                reason = _ONLY_REGISTERED
            parents.append(KeptImage(image.uid, image.name, reason, image.source))
    return parents


def _keep_reason(image: ImageUsage, older_than: float, shown: Mapping[str, int] | None) -> str | None:
    """Return why an image stays, or None if the prune deletes it."""
    if image.unused_for is None:
        if image.used_by:
            return use_reason(image.used_by[0])
        return "is frozen"
    if image.file_booted_by is not None:
        return file_reason(image.file_booted_by)
    if image.file_named_by is not None:
        return menu_reason(image.file_named_by)
    if image.only_registered:
        return _ONLY_REGISTERED
    if image.source == "platform":
        return "is the platform's"
    if shown is not None and shown[image.uid] != image.revision:
        return CHANGED
    if image.unused_for < older_than:
        return f"has been unused for only {format_duration(image.unused_for)}"
    return None


def use_reason(user: ImageUser) -> str:
    """Return why an image with this user stays."""
    if user.field == "parent":
        return f"is the parent of image {user.name or user.uid}"
    if user.field == SERVED:
        return f"is still served for boot configuration {user.name or user.uid}"
    if user.kind == Kind.BOOTCONFIG:
        return f"is booted by boot configuration {user.name or user.uid}"
    return f"has a URL that {user.kind} {user.name or user.uid} names"


def file_reason(bootconfig: str) -> str:
    """Return why an image stays whose file this boot configuration names."""
    return f"has a file that boot configuration {bootconfig} names"


def menu_reason(menu: str) -> str:
    """Return why an image stays whose file the menu at this path names."""
    return f"has a file that {menu} names"
