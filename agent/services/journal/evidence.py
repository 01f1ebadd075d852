"""Rates each line of a program: how strong is the evidence that it reports an error? Pure."""

import errno
import os
import re
from collections.abc import Iterable
from enum import IntEnum
from typing import NamedTuple

from agent.base.text.formatting import strip_colours
from agent.services.journal.invocations import Entry, time_of

MAX_LINE_LENGTH = 300
_MAX_LINES = 500
"""How many of the last lines are rated. An entry can have many."""


class Severity(IntEnum):
    """The level that a program has given to a line."""

    INFO = 0
    WARNING = 1
    UNKNOWN = 2
    ERROR = 3
    FATAL = 4


class Evidence(IntEnum):
    """The evidence for an error, the weakest first. A detail is a text of strerror(3) or a position in a file."""

    NONE = 0
    WORDING = 1
    WARNING_WITH_DETAIL = 2
    ERROR = 3
    DETAIL = 4
    ERROR_WITH_DETAIL = 5
    EXCEPTION = 6


class Line(NamedTuple):
    """A printable line of limited length."""

    text: str
    time: float
    severity: Severity
    evidence: Evidence


_PRIORITIES = {**dict.fromkeys("012", Severity.FATAL), "3": Severity.ERROR, "4": Severity.WARNING}
_LEVELS = {
    **dict.fromkeys(("emerg", "alert", "crit", "critical", "fatal", "fatal error", "panic"), Severity.FATAL),
    **dict.fromkeys(("err", "error"), Severity.ERROR),
    **dict.fromkeys(("warn", "warning"), Severity.WARNING),
    **dict.fromkeys(("notice", "note", "info", "debug"), Severity.INFO),
}
_LEVEL = "|".join(_LEVELS)
_LEVEL_TAG = re.compile(
    rf"""(?i:[\[<:]({_LEVEL})[\]>]|level"?[=:] ?"?({_LEVEL})\b|(?<!\S)({_LEVEL}) ?:)|\b({_LEVEL.upper()})\b"""
)
"""A level as logging libraries write it: `[error]`, `level=error`, `error:` or `ERROR`."""
_SYSTEM_ERRORS = tuple(os.strerror(number).lower() for number in errno.errorcode)
_FILE_POSITION = re.compile(r"(?i)\bline:? \d|(?<![\w:/])/[\w./-]+:\d")
_SOURCE_POSITION = re.compile(r'File ".*", line \d|\.(?:c|cc|cpp|go|js|py|rb|rs):\d')
"""A position in the program's own code, as in a stack trace."""
_ERROR_WORDS = re.compile(
    r"(?i)error|exception|fail|fatal|cannot|can't|could not|unable|denied|invalid|no such|unknown|unrecognized"
)
"""The last resort, for a program that gives its lines no level."""
_PYTHON_FRAME = re.compile(r'File ".*", line \d+(?:, in \S+)?$')
_JAVA_FRAME = re.compile(
    r"\s*at [\w$./@<>-]+\((?:[\w$-]+\.\w+(?::\d+)?|Native Method|Unknown Source)\)"
    r"|\s*\.\.\. \d+ (?:more|common frames)"
)
"""journald strips the indentation from a line that comes by syslog."""
_PYTHON_EXCEPTION = re.compile(r"[A-Za-z_][\w.<>]*(?::(?: |$)|$)")


def rate_lines(entries: Iterable[Entry], max_length: int = MAX_LINE_LENGTH) -> list[Line]:
    """Return the lines of entries that are not blank."""
    lines = [
        (raw, entry)
        for entry in entries
        for raw in strip_colours(entry["MESSAGE"]).expandtabs(1).splitlines()
        if raw.strip()
    ]
    rated = []
    in_traceback: set[str | None] = set()  # By PID: the lines of several workers can alternate.
    for raw, entry in lines[-_MAX_LINES:]:
        line = _rate(raw, entry, max_length)
        pid = entry.get("_PID")
        if _PYTHON_FRAME.match(line.text) or (pid in in_traceback and raw[0].isspace()):
            in_traceback.add(pid)
            line = line._replace(severity=Severity.INFO, evidence=Evidence.NONE)  # Source code, whatever it says.
        elif _JAVA_FRAME.match(raw):
            line = line._replace(severity=Severity.INFO, evidence=Evidence.NONE)
        elif pid in in_traceback:
            in_traceback.remove(pid)
            if _PYTHON_EXCEPTION.match(line.text) and line.severity is not Severity.WARNING:
                line = line._replace(severity=max(line.severity, Severity.ERROR), evidence=Evidence.EXCEPTION)
        rated.append(line)
    return rated


def _rate(raw: str, entry: Entry, max_length: int) -> Line:
    text = "".join(char if char.isprintable() else "?" for char in raw.strip()[:max_length])
    severity = _find_severity(text, entry)
    return Line(text, time_of(entry), severity, _find_evidence(text, severity, is_indented=raw[0].isspace()))


def _find_severity(text: str, entry: Entry) -> Severity:
    levels = [_LEVELS["".join(groups).lower()] for groups in _LEVEL_TAG.findall(text)]
    if levels and levels[0] < Severity.ERROR:  # A warning may cite an error.
        return levels[0]
    if priority := _PRIORITIES.get(entry.get("PRIORITY", "")):
        levels.append(priority)
    if max(levels, default=Severity.INFO) < Severity.ERROR and _has_detail(text):
        return Severity.UNKNOWN  # Some daemons send all their errors with one low priority.
    # All that a program writes to its standard output or error has the priority `info`.
    has_own_priority = entry.get("_TRANSPORT") in ("syslog", "journal")
    return max(levels, default=Severity.INFO if has_own_priority else Severity.UNKNOWN)


def _find_evidence(text: str, severity: Severity, *, is_indented: bool) -> Evidence:
    if _has_detail(text):
        if severity is Severity.UNKNOWN:
            return Evidence.DETAIL
        return Evidence.ERROR_WITH_DETAIL if severity >= Severity.ERROR else Evidence.WARNING_WITH_DETAIL
    if severity >= Severity.ERROR:
        return Evidence.ERROR
    # Stack traces and lists of options are indented.
    if not is_indented and _ERROR_WORDS.search(text):
        return Evidence.WORDING
    return Evidence.NONE


def _has_detail(text: str) -> bool:
    lowered = text.lower()  # Go writes the system's texts in lower case.
    if any(error in lowered for error in _SYSTEM_ERRORS):
        return True
    return _FILE_POSITION.search(_SOURCE_POSITION.sub("", text)) is not None
