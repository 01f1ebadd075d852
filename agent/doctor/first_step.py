"""Shortens the advice of a finding to its first step."""

import re
from collections.abc import Sequence

from agent.base.text.advice import Message, Part

_END_OF_CLAUSE = r"[;.] "
_END_OF_SENTENCE = r"\. "


def cut_after_first_step(advice: Message) -> Message:
    """Return the advice up to its first command. A condition or a warning in the same clause stays with that."""
    steps = list(advice.split())
    if len(steps) < 2:
        return advice
    (lead, command), (rest, next_command) = steps[:2]
    if (clause := _cut(rest, _END_OF_CLAUSE)) is not None:
        return Message.of(*lead, command, *clause)
    if next_command is None:
        return advice
    # The clause has several commands. An earlier sentence is better than the beginning of a series.
    if sentence := _cut(lead, _END_OF_SENTENCE):
        return Message.of(*sentence)
    closing_quote = Message(t"`") if rest and rest[0].text.startswith("`") else ""
    return Message.of(*lead, command, closing_quote)


def _cut(parts: Sequence[Part], end: str) -> list[Part] | None:
    """Return the parts before `end` appears in the agent's own words, or None if it does not."""
    for index, part in enumerate(parts):
        if part.kind == "words" and (match := re.search(end, part.text)):
            return [*parts[:index], Part("words", part.text[: match.start()])]
    return None
