"""The files that the cluster would be without if a head went. `agent.images` finds them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping

from msgspec import Struct

MAX_SOLE_FILES = 1000
"""Names in each list of an answer."""


class SoleFiles(Struct, frozen=True):
    """`files` are on this head, and on no remaining head that answered. `total` counts them.

    If the head has not `answered`, they are from its answer at `as_of`, and it may also have those in `possible`.
    `unasked` are the remaining heads that did not answer: they may have copies.
    """

    files: list[str] = []
    total: int = 0
    possible: list[str] = []
    possible_total: int = 0
    answered: bool = True
    as_of: str | None = None
    unasked: list[str] = []


FindSoleFiles = Callable[[Collection[str]], Awaitable[Mapping[str, SoleFiles]]]
"""Takes the uids of heads that go together, and returns the files of each."""
