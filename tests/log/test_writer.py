"""The queue of the journal's writer."""

import socket
import time
from contextlib import closing, suppress
from pathlib import Path

from agent.log import journald
from agent.log.throttle import LogLine, Quota
from agent.log.writer import JournalWriter


def test_a_flood_does_not_displace_lines_that_are_never_throttled(tmp_path: Path) -> None:
    path = str(tmp_path / "socket")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as journal:
        journal.bind(path)
        journal.settimeout(30)
        writer = JournalWriter(path)
        for _ in range(30_000):
            writer.put(LogLine("Flood", "debug", {}, [("MESSAGE", "flood")], None))
            writer.put(LogLine("Flood", "info", {}, [("MESSAGE", "flood")], Quota(1, 60.0)))
        lost = writer.lost
        for _ in range(2000):
            writer.put(LogLine("Names", "info", {}, [("MESSAGE", "names")], None))
        assert writer.lost == lost > 0
        received = 0
        while received < 2000:
            received += journal.recv(4096) == b"MESSAGE=names\n"
        writer.close()


def test_a_flush_returns_when_the_lines_are_in_the_socket(tmp_path) -> None:
    path = str(tmp_path / "journal")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as journal:
        journal.bind(path)
        with closing(JournalWriter(path)) as writer:
            for number in map(str, range(100)):
                writer.put(LogLine("Deleting files", "info", {}, [("FILENAME", number)], None))
                writer.flush()
                assert journal.recv(100, socket.MSG_DONTWAIT) == f"FILENAME={number}\n".encode()


def test_a_queue_that_other_programs_have_filled_costs_no_cpu_and_no_line(tmp_path) -> None:
    path = str(tmp_path / "journal")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as journal:
        journal.bind(path)
        journal.settimeout(30)
        with suppress(BlockingIOError):
            for _ in range(100_000):
                with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as other:
                    other.sendto(b"MESSAGE=other\n", path)
        with closing(JournalWriter(path)) as writer:
            before = time.process_time()
            writer.put(LogLine("Names", "info", {}, [("MESSAGE", "ours")], None))
            writer.flush()
            journald.send([("MESSAGE", "lost")], path)
            assert time.process_time() - before < 0.1
            while journal.recv(100) != b"MESSAGE=ours\n":
                pass
