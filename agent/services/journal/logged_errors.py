"""Selects the errors of a daemon that keeps running, as after a reload that it has rejected. Pure."""

import re
from collections.abc import Sequence

from agent.services.journal.evidence import Evidence, Line, Severity, rate_lines
from agent.services.journal.excerpt import MAX_LINES
from agent.services.journal.invocations import Entry, Invocation, split_invocations, time_of

_MAX_LINE_LENGTH = 1000
"""Prometheus names the wrong field at the end of a line of over 300 characters."""
_COMPLAINT = re.compile(
    r"(?i)(?<!\S)(?<!\b0 )(?<!\bno )(?:error|failed|cannot|can't|could not|couldn't|unable|invalid)(?![\w=-]|\.\w|: 0)"
)
"""Stricter than the wording that explains a failure: here, nothing else shows that something is wrong."""
_NOTICE = re.compile(r"(?i)\bto (?:suppress|silence|disable) this (?:message|warning)")
"""A program does not offer to hide an error."""


def select_errors(entries: Sequence[Entry], since: float) -> tuple[str, ...]:
    """Return the first errors that the latest run has logged since a time, each once."""
    runs = split_invocations(entries)
    run = next(reversed(runs.values()), Invocation())
    lines = rate_lines((entry for entry in run.output if time_of(entry) >= since), _MAX_LINE_LENGTH)
    return tuple(dict.fromkeys(line.text for line in lines if _is_error(line)))[:MAX_LINES]


def _is_error(line: Line) -> bool:
    if line.evidence >= Evidence.ERROR:
        return True
    return line.severity is Severity.UNKNOWN and bool(_COMPLAINT.search(line.text)) and not _NOTICE.search(line.text)
