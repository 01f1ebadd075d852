"""Rewrites a command for a reader who came through sudo, and whose own shell may have no rights.

One `sudo` before a line would cover only its first command, and none of its redirections.
"""

import os
import shlex
import sys
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from agent.base.host.installation import IS_PIP, PACKAGE
from agent.base.host.names import AGENT_UNIT
from agent.base.text.advice import CTL, Chained, Command

_SUDO = "sudo"
_NEED_ACCESS = (CTL, "journalctl", "systemctl", "systemd-analyze", "namei", "openssl", "tar", "unzip", _SUDO)
"""They need no root, but a group or a file that the reader may have had only through sudo."""
_ECHO = "echo"
"""It passes a secret on. sudo would write that to its log."""
_REDIRECTIONS = {">": (), ">>": ("-a",)}
"""Each with the options with which tee does the same."""
_SOCKET_VARIABLE = "CW_HEADCTL_SOCKET"


def came_through_sudo() -> bool:
    """Return whether sudo has made this process root, directly or through a shell."""
    return bool(os.environ.get("SUDO_USER")) and os.geteuid() == 0


def add_sudo(line: Command) -> Command:
    """Return a line that works in the shell of an ordinary user, and in that of root."""
    programs = [line.words[0], *(one.words[0] for one in line.chained if one.operator not in _REDIRECTIONS)]
    is_redirected = any(one.operator in _REDIRECTIONS for one in line.chained)
    if not (line.root or is_redirected or any(program in _NEED_ACCESS for program in programs)):
        return line
    line = line.rewrite(partial(_complete_own_program, is_for_this_head=line.on is None))
    if _ECHO not in programs and (is_redirected or "cd" in programs):
        return Command((_SUDO, "sh", "-c", line.format(shlex.quote)), line.on, line.root)  # dash has no $'...'.
    chained = []
    for one in line.chained:
        if one.operator in _REDIRECTIONS:
            chained.append(Chained("|", (_SUDO, "tee", *_REDIRECTIONS[one.operator], *one.words)))
            chained.append(Chained(">", (os.devnull,)))
        else:
            chained.append(Chained(one.operator, _prefix(one.words)))
    return replace(line, words=_prefix(line.words), chained=tuple(chained))


def _prefix(words: tuple[str, ...]) -> tuple[str, ...]:
    return words if words[0] in (_ECHO, "cd", _SUDO) else (_SUDO, *words)


def _complete_own_program(words: tuple[str, ...], *, is_for_this_head: bool) -> Sequence[str]:
    """sudo has a PATH of its own, which may lack /usr/local. It also drops the variable that selects the agent."""
    program, *arguments = words
    if program not in (CTL, AGENT_UNIT):
        return words
    socket = os.environ.get(_SOCKET_VARIABLE) if program == CTL and is_for_this_head else None
    if IS_PIP or PACKAGE.is_relative_to("/usr/local"):
        directories = ("/usr/local/bin", "/usr/local/sbin", f"{sys.prefix}/bin")  # Only the last has it before `setup`.
        paths = [f"{directory}/{program}" for directory in directories]
        program = next(filter(os.path.exists, paths), program)
    if socket:
        return ("env", f"{_SOCKET_VARIABLE}={socket}", program, *arguments)
    return (program, *arguments)
