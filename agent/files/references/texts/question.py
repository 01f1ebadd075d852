"""One question to the other heads, which a command may put several times. Each head searches once for it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from uuid import uuid4


@dataclass(frozen=True)
class Question:
    """`token` is random, so a search that a head starts after it has seen the token is newer than the question."""

    token: str
    unanswered: set[str] = field(default_factory=set)
    """The uids of the heads that gave no answer. They are not asked again: each attempt may wait for a timeout."""


_QUESTION = ContextVar[Question | None]("question", default=None)


@contextmanager
def one_question(token: str = "") -> Iterator[Question]:
    """Let all searches in the block share one question. The outermost block counts."""
    question = _QUESTION.get() or Question(token or uuid4().hex)
    before = _QUESTION.set(question)
    try:
        yield question
    finally:
        _QUESTION.reset(before)
