"""The records that each prune has deleted, in one file for each prune. Methods block, and raise OSError."""

import re
from collections.abc import Sequence
from pathlib import Path
from secrets import token_hex

import msgspec

from agent.base.api.json_codec import JSON_ERRORS
from agent.base.disks.durable_files import fsync_path, write_atomically
from agent.base.disks.listing import list_entries
from agent.base.errors import NotFound, Unavailable
from agent.base.text.advice import Message
from agent.records.record import Record

DIRECTORY = "pruned"
"""In the state directory."""
MAX_PRUNES = 1000
"""The number of prunes that can be undone."""
_ID = re.compile(r"[0-9]+-[0-9a-f]+")


class PrunedImage(Record, frozen=True):
    """The record of a pruned image."""

    parent_uid: str | None = None
    """The image that had the name in its `parent`. That image can be renamed before the undo."""
    was_booted: bool = False
    """It had a boot mark, which goes with its image."""


class PrunedRecords:
    """The directory that has the deleted records for an undo.

    The id of a prune is its number on this head and a random part, so it means nothing on another head.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def add(self, records: Sequence[PrunedImage]) -> str:
        """Save the records of a new prune, and forget the oldest prunes. Returns its id."""
        self._directory.mkdir(mode=0o700, exist_ok=True)
        fsync_path(self._directory.parent)
        earlier = self._list()
        last_number = _number(earlier[-1]) if earlier else 0
        prune = f"{last_number + 1}-{token_hex(3)}"
        self.write(prune, records)
        # One file more than the limit stays, because the new prune may still be discarded.
        for old in earlier[:-MAX_PRUNES]:
            self._path(old).unlink()
        return prune

    def write(self, prune: str, records: Sequence[PrunedImage]) -> None:
        """Replace the records of a prune."""
        write_atomically(self._path(prune), msgspec.json.encode(records))

    def discard(self, prune: str) -> None:
        """Forget a prune that has deleted nothing."""
        self._path(prune).unlink()

    def read(self, prune: str) -> list[PrunedImage]:
        """Return the records of a prune. Raises NotFound, and Unavailable if its file is damaged."""
        known = self._list()[-MAX_PRUNES:]
        if prune not in known:
            last = f"Its last prune is {known[-1]}" if known else "It has pruned nothing"
            raise NotFound(f"this head has no prune {prune[:40]!r}. {last}. Ask the head that pruned the images")
        try:
            return msgspec.json.decode(self._path(prune).read_bytes(), type=list[PrunedImage])
        except JSON_ERRORS as err:
            raise Unavailable(Message(t"cannot read {self._path(prune)}: {err}")) from err

    def _list(self) -> list[str]:
        """Return the ids of the prunes, the oldest first."""
        names = (path.stem for path in list_entries(self._directory, "*.json"))
        return sorted(filter(_ID.fullmatch, names), key=_number)

    def _path(self, prune: str) -> Path:
        return self._directory / f"{prune}.json"


def _number(prune: str) -> int:
    return int(prune.partition("-")[0])
