"""Puts the names of heads in the place of their uids."""

from collections.abc import Callable
from dataclasses import replace

from agent.base.text.advice import Message, Part

Namer = Callable[[str], str]
"""Returns the name for a uid, and any other text as it is."""


def name_in_message(namer: Namer, message: Message) -> Message:
    """Return a message with the names of its heads.

    Commands keep their uids: by the time one is pasted from a mail, a new head may have the name.
    """
    parts: list[object] = []
    for part in message.parts:
        if isinstance(part, Part) and part.kind == "head":
            parts.append(replace(part, text=name_part(namer, part)))
        else:
            parts.append(part)
    return Message.of(*parts)


def name_part(namer: Namer, part: Part) -> str:
    """Return the words for a head. A name such as `head2` needs no noun before it."""
    if part.value is None:
        return part.text
    name = namer(part.value)
    if name != part.value and name.lower().startswith("head"):
        return name
    return part.prefix + name
