"""The thread that writes to the journal. Neither a slow journald nor many lines can block the event loop."""

import contextlib
import errno
import queue
import socket
import threading
from time import monotonic, sleep

from agent.base.probe import Probe
from agent.base.waiting import wait_until
from agent.log import journald
from agent.log.journald import Fields
from agent.log.throttle import LogLine, SuppressedLines, Throttle

SYSLOG_IDENTIFIER = "clusterware-head-agent"
LOST_EVENT = "Log lines were lost: the journal did not keep up"
SUPPRESSED_EVENT = "Log lines suppressed: too many of one kind"
_QUEUE_SIZE = 10_000
_RESERVE_SIZE = 15_000
"""Further places for lines that are never throttled, so that a flood of others does not displace them."""
_RETRY_DELAY = 1.0
"""Seconds between two attempts while journald does not read its socket."""
_FLUSH_TIMEOUT = 2.0
_PROBE_PAUSE = 0.2
"""Seconds between two checks whether journald has read the probe."""
_REPORT_INTERVAL = 5.0
"""Seconds between two checks for suppressed lines."""
_SHORT_VALUE_LENGTH = 256
"""Characters of each field that are kept if the line is too long for the journal's socket."""


class JournalWriter:
    """Sends lines to the journal from its own thread.

    It uses the journal's native protocol, because systemd-python holds the interpreter's lock while it waits for
    journald. If the queue is full, lines are lost and counted.
    """

    def __init__(self, journal: str) -> None:
        self._journal = journal
        self._queue: queue.Queue[LogLine | threading.Event | None] = queue.Queue(_QUEUE_SIZE + _RESERVE_SIZE)
        self._throttle = Throttle()
        self.lost = 0
        """The number of lines that did not reach the journal."""
        self.probe = Probe(self._wait_until_read)
        self._reported_lost = 0
        self._flushed = threading.Event()
        """Clear while a flush that has timed out is still in the queue."""
        self._flushed.set()
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="journal", daemon=True)
        self._thread.start()

    def put(self, line: LogLine) -> None:
        """Queue a line. Never blocks."""
        may_use_reserve = line.quota is None and line.level != "debug"
        if not may_use_reserve and self._queue.qsize() >= _QUEUE_SIZE:
            self.lost += 1
            return
        try:
            self._queue.put_nowait(line)
        except queue.Full:
            self.lost += 1

    def flush(self) -> None:
        """Wait until the queued lines are sent. A journald that hangs delays only the first caller, and briefly."""
        if not self._flushed.is_set():
            return
        flushed = threading.Event()
        with contextlib.suppress(queue.Full):
            self._queue.put_nowait(flushed)
            if not wait_until(flushed.is_set, _FLUSH_TIMEOUT):
                self._flushed = flushed

    def close(self) -> None:
        """Write the queued lines. Takes a few seconds at most."""
        wait_until(lambda: not self._queue.full(), 1.0)
        with contextlib.suppress(queue.Full):
            self._queue.put_nowait(None)
        wait_until(lambda: not self._thread.is_alive(), 2.0)
        self._closing.set()
        wait_until(lambda: not self._thread.is_alive(), 2.0)

    def _pause(self, seconds: float) -> bool:
        """Sleep. Returns whether the writer is closing."""
        sleep(seconds)
        return self._closing.is_set()

    def _wait_until_read(self) -> None:
        """Return when journald has read an empty line, which it ignores. Its socket takes lines while it hangs."""
        with journald.open_socket(_RETRY_DELAY) as sock:
            while not self._send(sock, []) and not self._pause(_RETRY_DELAY):
                pass
            while journald.has_unread(sock) and not self._pause(_PROBE_PAUSE):
                pass

    def _run(self) -> None:
        next_report = 0.0
        with journald.open_socket(_RETRY_DELAY) as sock:
            while True:
                line: LogLine | threading.Event | None = None
                with contextlib.suppress(queue.Empty):
                    line = self._queue.get(timeout=_REPORT_INTERVAL if self._throttle else None)
                    if line is None:
                        break
                if (now := monotonic()) >= next_report:
                    next_report = now + _REPORT_INTERVAL
                    self._report_suppressed(sock, now)
                try:
                    if isinstance(line, threading.Event):
                        line.set()
                    elif line is not None and self._throttle.allow(line, now):
                        self._write(sock, line.fields)
                except Exception:  # noqa: BLE001  A bug in one line must not stop the thread.
                    self.lost += 1
            self._report_suppressed(sock, float("inf"))

    def _report_suppressed(self, sock: socket.socket, now: float) -> None:
        for suppressed in self._throttle.pop_suppressed(now):
            self._write(sock, _suppressed_fields(suppressed))

    def _write(self, sock: socket.socket, fields: Fields) -> None:
        if not self._send(sock, fields):
            self.lost += 1
        elif self.lost > self._reported_lost and self._queue.empty():
            count, self._reported_lost = self.lost - self._reported_lost, self.lost
            self._send(sock, journald.build_fields(LOST_EVENT, "warning", {"count": count}, SYSLOG_IDENTIFIER))

    def _send(self, sock: socket.socket, fields: Fields) -> bool:
        """Send one line, and wait while journald does not read. Returns False if the line is lost."""
        while not self._closing.is_set():
            try:
                sock.sendto(journald.encode_datagram(fields), self._journal)
            except BlockingIOError:
                continue
            except ConnectionRefusedError:
                self._pause(_RETRY_DELAY)
            except OSError as err:
                shorter = [(name, value[:_SHORT_VALUE_LENGTH]) for name, value in fields]
                if err.errno != errno.EMSGSIZE or shorter == fields:
                    return False
                fields = shorter
            else:
                return True
        return False


def _suppressed_fields(suppressed: SuppressedLines) -> Fields:
    facts = {"suppressed": suppressed.last.event, "count": suppressed.count, **suppressed.subject}
    if "audit" in suppressed.last.subject:
        facts["audit"] = suppressed.last.subject["audit"]
    return journald.build_fields(SUPPRESSED_EVENT, suppressed.last.level, facts, SYSLOG_IDENTIFIER)
