"""The progress of long work, as the API streams it."""

from msgspec import Struct


class Progress(Struct, frozen=True):
    """The progress of long work: `done` of `total` items in this `step`. `total` is 0 if unknown."""

    done: int
    total: int
    step: str = ""
