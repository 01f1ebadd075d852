"""The native protocol of journald (systemd.io/JOURNAL_NATIVE_PROTOCOL).

This module needs only the standard library: `cw-headctl` uses it, and the daemon before it has loaded anything else.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import socket
import sys
import termios
import time
from collections.abc import Iterable, Mapping
from typing import Any

from agent.log.message_ids import MESSAGE_IDS

SOCKET = "/run/systemd/journal/socket"
PRIORITY = {"debug": 7, "info": 6, "warning": 4, "error": 3, "critical": 2, "exception": 3}
MAX_VALUE_LENGTH = 2048
"""Characters. Longer values are cut."""
MAX_VALUES = 64
"""The maximum number of values from a list."""
SEND_TIMEOUT = 1.0
"""Seconds that `send` waits for journald."""
FLUSH_TIMEOUT = 5.0
"""Seconds that `flush` waits for journald."""
_FIELD_ONLY = frozenset({"audit", "object_systemd_unit"})
"""Facts that are not in the text of the message."""

Fields = list[tuple[str, str]]
"""Names and values. A name can occur more than once."""


class Uncut(str):
    """A value that is never cut, such as a name that must match. It is valid UTF-8; the caller limits its size."""

    __slots__ = ()


def build_fields(event: str, level: str, facts: Mapping[str, Any], identifier: str, trace: str | None = None) -> Fields:
    """Convert an event and its facts to fields. MESSAGE has both as one readable line."""
    known = {key: value for key, value in facts.items() if value is not None}
    message = " ".join(
        [event, *(f"{key}={_format_value(value)}" for key, value in known.items() if key not in _FIELD_ONLY)]
    )
    fields = [(_field_name(key), value) for key, fact in known.items() for value in _field_values(fact)]
    fields.append(("MESSAGE", f"{message}\n{_to_utf8_text(trace)}" if trace else message))
    fields.append(("PRIORITY", str(PRIORITY.get(level, 6))))
    fields.append(("SYSLOG_IDENTIFIER", identifier))
    if event in MESSAGE_IDS:
        fields.append(("MESSAGE_ID", MESSAGE_IDS[event]))
    return fields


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
    except (OSError, ValueError):
        return False
    if (device, inode) == (str(status.st_dev), str(status.st_ino)):
        return True
    # Compare the device number: the sandbox has its own /dev/null, but standard error was opened before.
    return status.st_rdev == null.st_rdev and os.environ.get("SYSTEMD_EXEC_PID") == str(os.getpid())


def send(fields: Fields, path: str = SOCKET) -> None:
    """Send a line. It is lost if journald does not read it within `SEND_TIMEOUT`."""
    with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
        sock.settimeout(SEND_TIMEOUT)
        sock.sendto(encode_datagram(fields), path)


def flush(path: str = SOCKET) -> None:
    """Wait until journald has processed all earlier lines, for `FLUSH_TIMEOUT` at most.

    journald looks up the unit of a line in /proc. If the sender has exited by then, `journalctl -u` misses the line.
    """
    deadline = time.monotonic() + FLUSH_TIMEOUT
    with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
        sock.settimeout(FLUSH_TIMEOUT)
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
    values = list(value) if isinstance(value, list | tuple | set | frozenset) else [value]
    return [_truncate(item if isinstance(item, Uncut) else _to_utf8_text(item)) for item in values[:MAX_VALUES]]


def _format_value(value: Any) -> str:
    """Format a value for MESSAGE. The result is printable and has no line breaks, whatever a client has sent."""
    if isinstance(value, list | tuple | set | frozenset):
        values = list(value)
        more = f",... ({len(values)})" if len(values) > MAX_VALUES else ""
        return f"[{','.join(map(_format_value, values[:MAX_VALUES]))}{more}]"
    text = _truncate(value)
    plain = text.isprintable() and not any(c.isspace() or c == '"' for c in text)
    if isinstance(value, Uncut) and not set(text).isdisjoint(",'[]"):  # In a list, it could pass for other names.
        plain = False
    if text and plain:
        return text
    # Like repr(), but without doubled backslashes, so that a command can be copied into a shell.
    quotes = [quote for quote in "'\"" if text.isprintable() and quote not in text]
    return f"{quotes[0]}{text}{quotes[0]}" if quotes else repr(text)


def _to_utf8_text(value: Any) -> str:
    """Convert a value to text that can be encoded as UTF-8. File names can be other bytes."""
    return str(value).encode(errors="backslashreplace").decode()


def _truncate(value: Any) -> str:
    text = str(value)
    if len(text) <= MAX_VALUE_LENGTH or isinstance(value, Uncut):
        return text
    return f"{text[:MAX_VALUE_LENGTH]}..."
