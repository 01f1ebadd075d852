"""Puts the names of heads in the place of their uids, in sentences and in commands."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from agent.base.text.advice import CTL, Command, Message, Part

Namer = Callable[[str], str]
"""Returns the name for a uid, and any other text as it is."""

_HEAD_POSITIONS = {(CTL, "--head"): 2, (CTL, "heads"): 3}
"""The index of the word that names a head, by the first words of a command."""


def name_in_message(namer: Namer, message: Message) -> Message:
    """Return a message with names for all its heads."""
    parts: list[object] = []
    for part in message.parts:
        if isinstance(part, Command):
            parts.append(name_in_command(namer, part))
        elif part.kind == "head":
            parts.append(name_part(namer, part))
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


def name_in_command(namer: Namer, command: Command) -> Command:
    """Name the head after --head, and after a subcommand of `heads`."""
    return command.rewrite(partial(_name_operand, namer))


def _name_operand(namer: Namer, words: Sequence[str]) -> Sequence[str]:
    named = list(words)
    for start, index in _HEAD_POSITIONS.items():
        if tuple(words[:2]) == start and index < len(words):
            named[index] = namer(words[index])
    return named
