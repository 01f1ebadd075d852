"""The native protocol of journald (systemd.io/JOURNAL_NATIVE_PROTOCOL).

This module needs only the standard library: `cw-headctl` uses it, and the daemon before it has loaded anything else.
"""

import contextlib
import fcntl
import os
import socket
import struct
import sys
import termios
import time
from collections.abc import Iterable, Mapping
from typing import Any

from agent.log.facts import MAX_VALUES, WORDING, sanitize_facts
from agent.log.message_ids import EVENTS
from agent.log.sanitize import sanitize_lines
from agent.log.sentence import Wording, format_message

SOCKET = "/run/systemd/journal/socket"
PRIORITY = {"debug": 7, "info": 6, "warning": 4, "error": 3, "critical": 2, "exception": 3}
SEND_TIMEOUT = 1.0
"""Seconds that `send` waits for journald."""
FLUSH_TIMEOUT = 5.0
"""Seconds that `flush` waits for journald."""

Fields = list[tuple[str, str]]
"""Names and values. A name can occur more than once."""


def build_fields(event: str, level: str, facts: Mapping[str, Any], identifier: str, trace: str | None = None) -> Fields:
    """Convert an event and its facts to fields without secrets and control characters. MESSAGE is for a person."""
    known = sanitize_facts(facts)
    message = build_message(event, known, facts.get(WORDING))
    fields = [(_field_name(key), value) for key, fact in known.items() for value in _field_values(fact)]
    fields.append(("MESSAGE", f"{message}\n{sanitize_lines(trace)}" if trace else message))
    fields.append(("PRIORITY", str(PRIORITY.get(level, 6))))
    fields.append(("SYSLOG_IDENTIFIER", identifier))
    if declared := EVENTS.get(event):
        fields.append(("MESSAGE_ID", declared.message_id))
    return fields


def build_message(event: str, facts: Mapping[str, Any], wording: Wording | None) -> str:
    """Return the line for a person. `facts` are sanitized."""
    templates = EVENTS[event].templates if event in EVENTS else ()
    if wording:
        return format_message(wording.opening, (wording.template, *templates), facts)
    return format_message(event, templates, facts)


def encode_datagram(fields: Iterable[tuple[str, str]]) -> bytes:
    """Encode the fields as one datagram."""
    parts = []
    for name, value in fields:
        data = value.encode()
        if b"\n" in data:
            parts.append(b"%s\n%s%s\n" % (name.encode(), len(data).to_bytes(8, "little"), data))
        else:
            parts.append(b"%s=%s\n" % (name.encode(), data))
    return b"".join(parts)


def stderr_is_journal() -> bool:
    """Return whether standard error is connected to the journal (systemd.exec(5), JOURNAL_STREAM).

    If journald was not running when systemd started this process, standard error is /dev/null. That counts too.
    """
    device, _, inode = os.environ.get("JOURNAL_STREAM", "").partition(":")
    try:
        status, null = os.fstat(sys.stderr.fileno()), os.stat(os.devnull)
    except OSError, ValueError:
        return False
    if (device, inode) == (str(status.st_dev), str(status.st_ino)):
        return True
    # Compare the device number: the sandbox has its own /dev/null, but standard error was opened before.
    return status.st_rdev == null.st_rdev and os.environ.get("SYSTEMD_EXEC_PID") == str(os.getpid())


def open_socket(timeout: float) -> socket.socket:
    """Return a socket whose `sendto` raises BlockingIOError after it has waited for `timeout` seconds.

    The kernel must do the waiting. Python's own timeout polls, and spins: a socket without a connection counts as
    writable while the receiver's queue is full.
    """
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    timeval = struct.pack("ll", *divmod(round(timeout * 10**6), 10**6))
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, timeval)
    return sock


def send(fields: Fields, path: str = SOCKET) -> None:
    """Send a line. It is lost if journald does not read it within `SEND_TIMEOUT`."""
    with contextlib.suppress(OSError), open_socket(SEND_TIMEOUT) as sock:
        sock.sendto(encode_datagram(fields), path)


def flush(path: str = SOCKET) -> None:
    """Wait until journald has processed all earlier lines, for `FLUSH_TIMEOUT` at most.

    journald looks up the unit of a line in /proc. If the sender has exited by then, `journalctl -u` misses the line.
    """
    deadline = time.monotonic() + FLUSH_TIMEOUT
    with contextlib.suppress(OSError), open_socket(FLUSH_TIMEOUT) as sock:
        sock.sendto(b"", path)  # journald reads datagrams in order, and ignores an empty one.
        while has_unread(sock) and time.monotonic() < deadline:
            time.sleep(0.01)


def has_unread(sock: socket.socket) -> bool:
    """Return whether the receiver has yet to read a datagram of this socket. TIOCOUTQ returns their memory."""
    return any(fcntl.ioctl(sock, termios.TIOCOUTQ, bytes(4)))


def _field_name(key: str) -> str:
    """Return a valid field name. Only journald may set names with a leading underscore."""
    return "".join(c if c.isascii() and c.isalnum() else "_" for c in key.upper()).lstrip("_0123456789")[:64] or "X"


def _field_values(value: Any) -> list[str]:
    values = value if isinstance(value, list) else [value]
    return [str(item) for item in values[:MAX_VALUES]]
