"""The values that `images ls` returns, and that its views render."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct

from agent.base.text.advice import Message
from agent.copies.wire import FileHolders
from agent.ctl.commands.objects.records import RecordedFile
from agent.images.wire import Fields, ImageUsage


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
    """Why the usage is not known."""
    is_degraded: bool
    """The agent can report the usage, but not now. The platform's images may be missing from the list."""


class UnusedImages(Struct, frozen=True):
    """The unused images, and the bytes that this head's disk gets back without all of them."""

    images: Sequence[ImageUsage]
    freed_bytes: int
    prunable_bytes: int
    """The part of them that prunes can free."""
    has_quorum: bool
