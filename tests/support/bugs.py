"""A bug in a job does not end the agent, so it would not fail a test by itself. These functions look for its log line.

A test that provokes such a bug has the mark `expects_bug`.
"""

import mmap
import subprocess
import traceback
from pathlib import Path

from agent.log.message_ids import MESSAGE_IDS

EVENT = "Job raised an exception"
SEEN: list[str] = []
"""The lines that agents have logged since the last test ended, with their tracebacks."""


def note_event(_logger, _method, event):
    """A processor of structlog, for agents in the test's process."""
    if event.get("event") == EVENT:
        SEEN.append(f"{EVENT}: {event['job']}\n{''.join(traceback.format_exception(event['exc_info']))}")
    return event


def note_log(text: str) -> None:
    """Search what an agent has written to its standard error."""
    if (start := text.find(EVENT)) >= 0:
        SEEN.append(text[start : start + 10_000])


def note_journal(directory: Path) -> None:
    """Search the journal of a head. This takes a few milliseconds, and works while the head is frozen."""
    match = f"MESSAGE_ID={MESSAGE_IDS[EVENT]}"
    for path in directory.glob("*/*.journal*"):
        try:
            with path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
                is_found = content.find(match.encode()) >= 0
        except OSError, ValueError:  # journald is rotating it.
            continue
        if is_found:
            argv = ["journalctl", "--quiet", "--output=cat", f"--file={path}", match]
            SEEN.append(subprocess.run(argv, capture_output=True, text=True, check=False).stdout or EVENT)
