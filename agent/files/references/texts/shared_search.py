"""Gives all searches of one command the same ID, so that each other head scans its store only once for them."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from uuid import uuid4

from agent.files.references.texts.other_heads import NoAnswer


@dataclass(frozen=True)
class SharedSearch:
    """`search_id` is random, so a scan that a head starts after it has seen the ID is newer than the command."""

    search_id: str
    unanswered: dict[str, NoAnswer] = field(default_factory=dict)
    """The heads that gave no answer, by uid. They are not asked again: each attempt may wait for a timeout."""


_CURRENT = ContextVar[SharedSearch | None]("shared search", default=None)


@contextmanager
def share_search(search_id: str = "") -> Iterator[SharedSearch]:
    """Let all searches in the block have this ID, or a new one. If blocks are nested, the outermost decides."""
    shared = _CURRENT.get() or SharedSearch(search_id or uuid4().hex)
    before = _CURRENT.set(shared)
    try:
        yield shared
    finally:
        _CURRENT.reset(before)
