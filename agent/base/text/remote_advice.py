"""Advice from another head. That head means its own services and files, but the reader is on this one."""

from collections.abc import Sequence
from dataclasses import asdict, replace
from functools import partial
from typing import Any

from agent.base.text.advice import CTL, Command, Message, Part, head, read_steps, trim

TAKE_HEAD_OPTION = [(CTL, word) for word in ("status", "doctor", "services", "files")]
"""The commands about one head that need no token for another one."""
LOCAL_ONLY = [(CTL, "files", "accept-empty")]
"""Those of them that must be typed on that head."""
_SAME_ON_ALL_HEADS = [(CTL, word) for word in ("--head", "--all-heads", "heads", "bootconfigs", "repos")]
_TEXT_FIELDS = (("reason", "steps"), ("reason", "reason_steps"), ("detail", "detail_steps"), ("todo", "steps"))
"""The fields of answers that can have advice, each with the field for its steps."""


def direct_to_head(message: Message, uid: str | None) -> Message:
    """Make each command act on that head: add --head, and name the head if the command must be typed there."""
    if uid is None:  # The advice of this head.
        return message
    parts: list[object] = []
    for before, command in message.split():
        if command is None or command.on:
            parts += [*before, command or ""]
            continue
        if _works_from_here(command):
            parts += before
        else:
            parts += _name_place(before, uid)
        parts.append(replace(command.rewrite(partial(_add_head_option, uid=uid)), on=uid))
    return Message.of(*parts)


def direct_fields(fields: dict[str, Any], uid: str) -> dict[str, Any]:
    """Apply `direct_to_head` to the texts of one JSON object in that head's answer. It is an `object_hook`."""
    for text_field, steps_field in _TEXT_FIELDS:
        text = fields.get(text_field)
        if isinstance(text, str) and fields.get(steps_field):
            message = direct_to_head(Message.from_steps(read_steps(fields[steps_field]), text), uid)
            if message.commands:
                fields = fields | {text_field: str(message), steps_field: list(map(asdict, message.steps))}
    return fields


def _add_head_option(words: tuple[str, ...], uid: str) -> Sequence[str]:
    """A command that works only on its own head gets the option too, so that every other head refuses it."""
    if words[:2] in TAKE_HEAD_OPTION:
        return (CTL, "--head", uid, *words[1:])
    return words


def _works_from_here(command: Command) -> bool:
    return all(
        words[:2] in _SAME_ON_ALL_HEADS or (words[:2] in TAKE_HEAD_OPTION and words[:3] not in LOCAL_ONLY)
        for words in (command.words, *(chained.words for chained in command.chained))
    )


def _name_place(before: Sequence[Part], uid: str) -> list[object]:
    """Return the text before a command with the head at its end, before the punctuation."""
    sentence = trim(before, start=False)
    punctuation = str(Message.of(*before)).removeprefix(str(Message.of(*sentence)))
    if sentence and "." not in punctuation:
        return [*sentence, Message(t" (on {head(uid)})"), Part("words", punctuation)]
    gap = punctuation.removesuffix("`")  # The command begins a sentence.
    return [*sentence, Part("words", gap), Message(t"on {head(uid)}: "), Part("words", punctuation.removeprefix(gap))]
