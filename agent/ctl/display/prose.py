"""Finds the commands and the times in a message, so that a terminal can show them in its own way.

Messages mark a command in one of two ways: it stands in backquotes, or it follows a colon and ends its sentence.
"""

from __future__ import annotations

import re

from agent.ctl.screen import Command, format_age

_PROGRAM = (
    r"(?:/[\w/.-]+/)?(?:cw-headctl|cw-adminctl|clusterware-head-agent(?= -)|systemctl|journalctl|systemd-sysusers"
    r"|timedatectl|chronyc|findmnt|firewall-cmd|ufw|nft|ip|ss|curl|openssl|ssh-keygen|apt-get|dnf|groupadd|chown|chmod"
    r"|chgrp|setfacl|restorecon|namei|mkdir|install -d|cd|cp|ln|ls|mv|rm|df|du|kill)(?![\w.:/-])"
)
_QUOTED = r"""\$'(?:[^'\\]|\\.)*'|'[^']*'|"[^"]*\""""
_END = r"\.$|(?<![/= ])\. |\. (?=[A-Z])|,(?: |$)|; (?!" + _PROGRAM + r")| \(|$"
_COMMAND = re.compile(
    rf"`(?P<marked>{_PROGRAM}[^`]*)`|(?:(?<=: )|(?<=-> ))"
    rf"(?P<last>(?:{_PROGRAM}|(?<=Run: )[a-z/])(?>{_QUOTED}|[^`'\"])*?)(?={_END})"
)
_AFTER_NAME = re.compile(r"\S+ (?:is|has|does|cannot|failed|of|would|will)\b")
"""A sentence about a program, such as `systemctl does not answer`."""
_PLACE = re.compile(r" (t?here(?: as root)?|as root)(?=[.,;]| and |$)")
"""Where or how to run a command. A terminal shows that before the command."""
_TIME = re.compile(r"(?<![^ (])(?:(since|until|at) )?(\d{4}-\d\d-\d\dT\d\d:\d\d(?::\d\d(?:\.\d+)?)?Z)(?![\w/-]|\.\w)")


def with_ages(text: str, now: float) -> str:
    """Replace the times in a message by ages. `now` is a Unix time."""

    def replace(match: re.Match[str]) -> str:
        word, span = match[1], format_age(match[2], now)
        if span == match[2]:
            return match[0]
        if span.startswith("in "):
            return f"for another {span.removeprefix('in ')}" if word == "until" else span
        return f"for {span}" if word == "since" else f"{'until ' * (word == 'until')}{span} ago"

    return _TIME.sub(replace, text)


def split_commands(text: str) -> list[str]:
    """Return the parts of a message in their order. Those that are commands have the type `Command`."""
    parts: list[str] = []
    start = 0
    for match in _COMMAND.finditer(text):
        if match["last"] and _AFTER_NAME.match(match["last"]):
            continue
        parts += [text[start : match.start()], Command(match["marked"] or match["last"])]
        start = match.end()
    if not parts:
        return [text]
    parts.append(text[start:])
    for number in range(0, len(parts) - 1, 2):  # The words before each command, and those after it.
        before, after = parts[number].rstrip(), parts[number + 2]
        if place := _PLACE.match(after):
            before, after = f"{before} {place[1]}", after[place.end() :]
        parts[number] = f"{before}:" if before[-1:].isalpha() else before
        parts[number + 2] = after.lstrip(".,;: ")
    return [part for part in parts if part.strip("() ")]
