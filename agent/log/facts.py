"""The values of a log line. Every output gets them through `sanitize_facts`."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from agent.base.text.advice import Message, Part, Worded
from agent.log.sanitize import escape_controls, mask_secrets

MAX_VALUE_LENGTH = 2048
"""Characters. Longer values are cut."""
MAX_VALUES = 64
"""The maximum number of values from a list."""
FILENAME_FACTS = ("filename", "restored")
WORDING = "wording"
"""The key of a line's `Wording`. It is not a fact: no output has it as a field."""
_MAX_SEARCHED = 2 * MAX_VALUE_LENGTH
"""Characters that are searched for secrets. It is more than is kept, because a secret may span the cut."""


class Uncut(str):
    """A value that is never cut, such as a name that must match. It is valid UTF-8; the caller limits its size."""

    __slots__ = ()


def sanitize_facts(facts: Mapping[str, Any]) -> dict[str, Any]:
    """Return numbers, texts and lists of them: of limited length, and without secrets, control characters or None."""
    clean: dict[str, Any] = {}
    for key, value in facts.items():
        if key == WORDING:
            continue
        if isinstance(value, list | tuple | set | frozenset):
            items = list(value)
            # Only the number of the further items is shown.
            further = ["..."] * (len(items) - MAX_VALUES)
            clean[key] = [_sanitize_value(key, item) for item in items[:MAX_VALUES]] + further
        elif value is not None:
            clean[key] = _sanitize_value(key, value)
    return clean


def _sanitize_value(key: str, value: object) -> object:
    if isinstance(value, int | float):
        return value
    if isinstance(value, Uncut):
        return Uncut(escape_controls(mask_secrets(value, is_filename=True)))
    text = escape_controls(_mask_and_cut(key, str(value)))
    if not isinstance(value, Message | Worded):
        return text
    message = Message.of(value)
    if len(str(message)) > MAX_VALUE_LENGTH:
        message = Message.of(_mask_and_cut(key, str(message)))
    return Worded(mask_message(message), text)


def mask_message(message: Message) -> Message:
    """Return a message without secrets. Its commands stay commands, unless a secret is in one or spans parts."""
    masked = mask_secrets(str(message))
    if masked == str(message):
        return message
    by_part = Message.of(
        *(replace(part, text=mask_secrets(part.text)) if isinstance(part, Part) else part for part in message.parts)
    )
    return by_part if str(by_part) == masked else Message.of(masked)


def _mask_and_cut(key: str, text: str) -> str:
    masked = mask_secrets(text[:_MAX_SEARCHED], is_filename=key in FILENAME_FACTS)
    return masked if len(text) <= MAX_VALUE_LENGTH else f"{masked[:MAX_VALUE_LENGTH]}..."
