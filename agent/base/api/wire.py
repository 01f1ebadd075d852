"""What the modules `wire.py` of the features have in common."""

from enum import StrEnum
from typing import Self, TypedDict

from agent.base.text.advice import AdviceStep, Command, Message, Text

PRIVATE_HEADER = "X-Private"
"""Is `1` on an upload, or on a file for another head, if other users cannot read the source."""
SEARCH_ID_HEADER = "X-Question"
"""A random ID on the requests of one command to several heads. Each head then searches its store once for all."""
NOT_STARTED = {"started": False}
"""The `data` of the 503 with which an agent that cannot start answers on its Unix socket."""


def steps_of(text: Text | Command | None) -> tuple[AdviceStep, ...]:
    """Return the field `NAME_steps` for the text of the field `NAME`. It is empty if the plain text says all."""
    message = Message.of(text or "")
    return () if message.is_plain else message.steps


class OpenEnum(StrEnum):
    """Also takes the words that a newer agent has added."""

    @classmethod
    def _missing_(cls, value: object) -> Self:  # type: ignore[explicit-override]
        member = str.__new__(cls, value)
        member._name_ = member._value_ = str(value)
        return member


class Changed(TypedDict):
    """`changed` is false if everything already was as the request asks."""

    changed: bool
