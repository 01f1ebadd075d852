"""The entries of a journal that an agent has sent, and how they are printed."""

import time

from msgspec import Struct, field

from agent.base.text.formatting import strip_colours
from agent.ctl.display.formats import sanitize


class JournalEntry(Struct, frozen=True):
    """The fields of a journal entry that make its line; see systemd.journal-fields(7)."""

    microseconds: str = field(name="__REALTIME_TIMESTAMP")
    message: str = field(name="MESSAGE")
    identifier: str = field(name="SYSLOG_IDENTIFIER", default="")
    program: str = field(name="_COMM", default="unknown")
    pid: str = field(name="_PID", default="")


def format_entry(entry: JournalEntry, head_name: str = "") -> list[str]:
    """Return the lines for one entry, as journalctl prints them."""
    logged_at = time.strftime("%b %d %H:%M:%S", time.localtime(int(entry.microseconds) / 1e6))
    host = f"{head_name} " if head_name else ""
    prefix = f"{logged_at} {host}{entry.identifier or entry.program}[{entry.pid}]: "
    first, *rest = strip_colours(entry.message).expandtabs().splitlines() or [""]
    indent = " " * len(prefix)
    return [sanitize(prefix + first), *(sanitize(indent + line) for line in rest)]
