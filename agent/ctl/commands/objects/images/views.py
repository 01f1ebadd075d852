"""The output of `images ls`, `prune` and `restore`, and the values that it renders."""

from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct

from agent.base.text.advice import Message, Text, ctl, operands
from agent.base.text.formatting import format_bytes, format_duration, join_some
from agent.copies.wire import FileHolders
from agent.ctl.commands.objects.formats import format_size, recorded_time
from agent.ctl.commands.objects.records import RecordedFile
from agent.ctl.commands.shared.early_deletion import EARLY_DELETION
from agent.ctl.commands.shared.rollback_needs import format_rollback_needs
from agent.ctl.commands.shared.unasked_heads import NO_REMOVAL_WITHOUT_QUORUM, format_unasked
from agent.ctl.display.blocks import Block, Prose, Table, age
from agent.ctl.display.formats import format_count
from agent.images.wire import SERVED, Fields, ImageUsage, ImageUser, KeptImage, PruneResult, UndoResult


class ListedImage(Struct, frozen=True):
    """An image of the agent or of the platform."""

    name: str
    content: RecordedFile | None
    """The file in the agent's record."""
    usage: ImageUsage | None
    """None if it is not known."""
    raw: Fields
    """The undecoded record and usage, for --json."""

    @property
    def filename(self) -> str:
        """The name of its file in the store. Empty if it has none."""
        if self.usage and self.usage.filename:
            return self.usage.filename
        if self.content:
            return self.content.filename
        return ""


class ImageCopies(Struct, frozen=True):
    """The holders by filename, and the number of heads that store files. Empty if they are not known."""

    holders: Mapping[str, FileHolders] = {}
    head_count: int = 0


class ImageList(Struct, frozen=True):
    """All images."""

    images: Sequence[ListedImage]
    copies: ImageCopies
    usage_failure: Message | None
    """Why the usage is not known. The platform's images may then be missing from the list."""


class UnusedImages(Struct, frozen=True):
    """The unused images, and the bytes that this head's disk gets back without all of them."""

    images: Sequence[ImageUsage]
    freed_bytes: int
    prunable_bytes: int
    """The part of them that prunes can free."""
    has_quorum: bool


def image_list(listed: ImageList) -> Iterator[Block]:
    """Render all images, with their users and their copies."""
    if not listed.images and listed.usage_failure is None:
        yield "There is no image."
        return
    rows = [_make_row(image, listed.copies) for image in listed.images]
    yield Table(("name", "size", "age", Prose("used by"), "copies"), rows)
    if listed.usage_failure is not None:
        yield Message(t"Warning: {listed.usage_failure}")
    if unused := [image for image in listed.images if image.usage and image.usage.unused_for is not None]:
        yield Message(t"{len(unused)} of {len(rows)} unused. To see them: {ctl('images', 'ls', '--unused')}")


def _make_row(image: ListedImage, copies: ImageCopies) -> tuple[object, ...]:
    size = format_size(image.content)
    recorded = recorded_time(image.content.mtime) if image.content else None
    heads = _format_copies(image.filename, copies)
    usage = image.usage
    if usage is None:
        return image.name, size, recorded, "unknown", heads
    if usage.size is not None:
        size = format_bytes(usage.size)
    # The recorded time comes first, because it is the same on all heads.
    return _label(usage), size, recorded or age(usage.modified), _format_usage(usage), heads


def _label(image: ImageUsage) -> str:
    name = image.name or image.uid
    if image.source == "platform":
        return f"{name} (platform)"
    return name


def _format_usage(image: ImageUsage) -> str:
    if image.unused_for is None:
        users = dict.fromkeys(map(_format_user, image.used_by))
        return join_some(list(users)) or "none (frozen)"
    if user := image.file_booted_by or image.file_named_by:
        return f"{user} (only its file)"
    return f"unused for {format_duration(image.unused_for)}"


def _format_user(user: ImageUser) -> str:
    name = user.name or user.uid
    if user.kind == "image":
        return f"{name} (child)"
    if user.field == SERVED:
        return f"{name} (still served)"
    return name


def _format_copies(filename: str, copies: ImageCopies) -> str | None:
    if not filename:
        return None
    holders = copies.holders.get(filename)
    if holders is None:
        return "unknown"
    text = f"{len(holders.present)} of {copies.head_count}"
    if holders.unknown:
        text += f", {len(holders.unknown)} unknown"
    return text


def unused_images(unused: UnusedImages) -> Iterator[Block]:
    """Render the unused images, and the commands that delete them."""
    images = unused.images
    if not images:
        yield "No image is unused."
        return
    yield _make_unused_table(images)
    for image in images:
        if image.file_booted_by:
            yield f"Boot configuration {image.file_booted_by} names the file of {_label(image)}."
        elif image.file_named_by:
            yield f"{image.file_named_by} names the file of {_label(image)}."
        elif image.only_registered:
            removal = ctl("images", "rm", *operands(_label(image)))
            yield Message(t"A prune leaves {_label(image)}, which was only registered. To delete it, run: {removal}")
    for image in images:
        if image.command and not image.file_booted_by:
            deletion = Message.from_steps(image.command_steps, image.command)
            yield Message(t"To delete the platform's {image.name or image.uid}, run: {deletion}")
    total = f"{format_count(len(images), 'unused image')}, {format_bytes(unused.freed_bytes)} to free."
    if not any(image.is_prunable for image in images):
        yield total
        return
    if unused.prunable_bytes < unused.freed_bytes:
        total += f" A prune can free up to {format_bytes(unused.prunable_bytes)}."
    if unused.has_quorum:
        yield Message(t"{total} To delete the old ones: {ctl('images', 'prune', '--older-than', '30d')}")
    else:
        yield Message(t"{total} {NO_REMOVAL_WITHOUT_QUORUM}")


def _make_unused_table(images: Sequence[ImageUsage]) -> Table:
    """Return a table that begins with the images that free the most."""
    rows = []
    for image in sorted(images, key=lambda image: image.frees or 0, reverse=True):
        size = None if image.size is None else format_bytes(image.size)
        rows.append((_label(image), size, format_duration(image.unused_for or 0), format_bytes(image.frees or 0)))
    return Table(("name", "size", "unused for", "frees"), rows)


def prune_plan(plan: PruneResult) -> Iterator[Block]:
    """Render what a prune would delete, and what it keeps."""
    yield _make_unused_table(plan.images)
    yield from _describe_kept("Kept", plan.kept)
    yield from format_unasked(plan.unasked)
    yield from _describe_rollbacks(plan)
    if plan.younger:
        yield f"Not old enough: {format_count(plan.younger, 'unused image')}."
    if plan.images:
        yield f"Unused for {format_duration(plan.older_than)} or more: {_format_total(plan)}."
    else:
        yield "Nothing to prune."
    if plan.above_watermark:
        yield EARLY_DELETION


def prune_done(done: PruneResult) -> Iterator[Block]:
    """Render what a prune has deleted, how to undo it, and how to free the space."""
    yield from _describe_kept("Not pruned:", [image for image in done.kept if not image.gone])
    yield from format_unasked(done.unasked)
    yield from _describe_rollbacks(done)
    if gone := sum(1 for image in done.kept if image.gone):
        yield f"Already gone: {format_count(gone, 'image')}."
    if not done.prune:
        return
    yield Message(t"Pruned {_format_total(done)}. To undo it on this head: {ctl('images', 'restore', done.prune)}")
    yield Message(
        t"The files cannot be removed for {format_duration(done.min_age)}. After that, to move them to the trash: "
        t"{ctl('--all-heads', 'files', 'rm')}"
    )
    yield f"They can be restored from there for {format_duration(done.trash_ttl)}, or less if the disk gets full."
    if done.above_watermark:
        yield EARLY_DELETION


def prune_undone(undo: UndoResult) -> Iterator[Block]:
    """Render what has come back, and what has not."""
    if not (undo.images or undo.files or undo.kept or undo.missing):
        yield "All its images exist."
    for image in undo.images:
        yield f"Restored image {image.name or image.uid}"
    for filename in undo.files:
        yield f"Restored {filename} from the trash"
    yield from _describe_kept("Not restored:", undo.kept)
    if undo.missing:
        names = ", ".join(undo.missing)
        yield Message(t"Missing or corrupt on this head: {names}. To see who has them: {ctl('status')}")


def _describe_rollbacks(result: PruneResult) -> Iterator[Block]:
    names = {image.uid: _label(image) for image in result.images}
    return format_rollback_needs(result.rollbacks, "After the prune it fails, unless you undo the prune.", names)


def _format_total(result: PruneResult) -> str:
    return f"{format_count(len(result.images), 'image')}, {format_bytes(result.bytes)} to free"


def _describe_kept(label: str, images: Sequence[KeptImage]) -> Iterator[Text]:
    for image in images:
        line = f"{label} {image.name or image.uid}: it {image.reason}."
        if deletion := Message.from_steps(image.command_steps, image.command or ""):
            yield Message(t"{line} To delete it, run: {deletion}")
        else:
            yield line
