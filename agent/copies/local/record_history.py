"""Decides how a file has lost its last object. Pure."""

from collections.abc import Sequence
from functools import cached_property

from agent.copies.local.copy_state import CopyReading
from agent.files.objects.filename_fields import possible_paths
from agent.files.ownership_rules import Loss
from agent.files.references.roots.released_names import ALL_IMAGES, ReleasedNames


class RecordHistory:
    """What the records show about their past. Releases expire, so the note of a file stores what follows from them."""

    def __init__(self, cluster: str, releases: Sequence[ReleasedNames]) -> None:
        self.cluster = cluster
        self._releases = releases

    def find_loss(self, filename: str, reading: CopyReading) -> Loss | None:
        """Return how a file that no object names has lost its object. None if it may have had none yet."""
        named_in = reading.ownership.named_in
        if named_in not in (None, self.cluster):
            return "records"
        releases = [self._newest[path] for path in possible_paths(filename) if path in self._newest]
        newest = max([*releases, *self._of_everything], key=lambda release: release.at, default=None)
        if newest:
            return "records" if newest.why == "restore" else "change"
        if named_in is None:
            return None
        # The release has expired while this head was off. Only the mark of a restore lasts.
        return "records" if self._last_restore > reading.time else "change"

    @cached_property
    def _newest(self) -> dict[str, ReleasedNames]:
        in_order = sorted(self._releases, key=lambda release: release.at)
        return {name: release for release in in_order for name in release.names}

    @cached_property
    def _last_restore(self) -> float:
        """No restore was later than so many seconds since the epoch."""
        return max((mark.at.timestamp() for mark in self._releases if mark.name == ALL_IMAGES), default=0.0)

    @cached_property
    def _of_everything(self) -> list[ReleasedNames]:
        return [release for release in self._releases if release.everything]
