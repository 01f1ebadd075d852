"""Advice in the result of another head. That head means its own services and files, but the reader is on this one."""

from __future__ import annotations

import re
from dataclasses import replace
from functools import cache

from agent.base.shell import shell_quote
from agent.ctl.display.prose import split_commands
from agent.ctl.parser import build_parser, walk
from agent.ctl.result import CommandResult
from agent.ctl.screen import Command, UserText, Variant, Verbatim

_ABOUT_ONE_HEAD = ("services", "files")
_COMMAND = re.compile(rf"(?<![\w/-])cw-headctl (?=({'|'.join(_ABOUT_ONE_HEAD)})( [a-z-]+)?)")


def direct_to_head(result: CommandResult, uid: str) -> CommandResult:
    """Add --head to the commands in the lines. At a terminal, say where the other commands belong."""
    header, lines, summary = (
        [add_head_option(line, uid) for line in part] for part in (result.header_lines, result.lines, result.summary)
    )
    parts = [part for line in (*header, *lines, *summary) for part in _on_screen(line)]
    if any(isinstance(part, Command) and "cw-headctl --head " not in part for part in parts):
        note = Variant(None, f"This is the advice of {uid}. Run commands without --head on that head.")
        (summary or lines).append(note)
    return replace(result, header_lines=header, lines=lines, summary=summary)


def add_head_option(line: str, uid: str) -> str:
    """Add --head to each command about services or files that works from here."""

    def add(match: re.Match[str]) -> str:
        name = f"cw-headctl {match[1]}"
        scope = _scopes().get(name + (match[2] or "")) or _scopes().get(name)
        return match[0] if scope == "this head" else f"cw-headctl --head {shell_quote(uid)} "

    if isinstance(line, Variant):
        text = None if line.is_only_for_screen else _COMMAND.sub(add, line)
        return Variant(text, *(add_head_option(one, uid) for one in line.on_screen))
    return line if type(line) in (Verbatim, UserText) else type(line)(_COMMAND.sub(add, line))


def _on_screen(line: str) -> list[str]:
    if isinstance(line, Variant):
        return [part for one in line.on_screen for part in _on_screen(one)]
    return [line] if isinstance(line, Verbatim) else split_commands(line)


@cache
def _scopes() -> dict[str, str | None]:
    return {command.prog: command.get_default("scope") for command in walk(build_parser(_ABOUT_ONE_HEAD))}
