"""Advice from another head. That head means its own services and files, but the reader is on this one."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache, partial

from agent.base.advice import CTL, Command, Message, Part, head, trim
from agent.ctl.cli.command_tree import walk
from agent.ctl.cli.parser import build_parser

_TAKE_HEAD_OPTION = ("status", "doctor", "services", "files")
"""The commands about one head that need no token for another one."""
_SAME_ON_ALL_HEADS = [(CTL, word) for word in ("--head", "--all-heads", "heads", "bootconfigs", "repos")]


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
        parts.append(command.rewrite(partial(_add_head_option, uid=uid)))
    return Message.of(*parts)


def _add_head_option(words: tuple[str, ...], uid: str) -> Sequence[str]:
    """A command that works only on its own head gets the option too, so that every other head refuses it."""
    if _find_scope(words):
        return (CTL, "--head", uid, *words[1:])
    return words


def _works_from_here(command: Command) -> bool:
    return all(
        words[:2] in _SAME_ON_ALL_HEADS or _find_scope(words) not in (None, "this head")
        for words in (command.words, *(chained.words for chained in command.chained))
    )


def _name_place(before: Sequence[Part], uid: str) -> list[object]:
    """Return the text before a command with the head at its end, before the punctuation."""
    sentence = trim(before, start=False)
    punctuation = str(Message.of(*before)).removeprefix(str(Message.of(*sentence)))
    if sentence and "." not in punctuation:
        return [*sentence, Message(" (on {})", head(uid)), Part("words", punctuation)]
    gap = punctuation.removesuffix("`")  # The command begins a sentence.
    return [*sentence, Part("words", gap), Message("on {}: ", head(uid)), Part("words", punctuation.removeprefix(gap))]


def _find_scope(words: tuple[str, ...]) -> str | None:
    return _scopes().get(words[:3]) or _scopes().get(words[:2])


@cache
def _scopes() -> dict[tuple[str, ...], str | None]:
    parsers = walk(build_parser(_TAKE_HEAD_OPTION))
    return {tuple(parser.prog.split()): parser.get_default("scope") for parser in parsers}
