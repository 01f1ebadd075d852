"""The journal: floods are limited and counted, changes are always logged."""

import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from threading import Event, Thread

import pytest

pytestmark = pytest.mark.release

ROOT = Path(__file__).parents[2]
Logged = Callable[[str], list[bytes]]


@pytest.fixture
def logged(tmp_path: Path) -> Iterator[Logged]:
    """Runs code in a process that logs to a journal of the test's; gives the lines, as they came."""
    path = str(tmp_path / "socket")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as journald:
        journald.bind(path)
        journald.settimeout(0.05)

        def run(code: str) -> list[bytes]:
            lines: list[bytes] = []
            ended = Event()

            def read() -> None:
                while True:
                    has_ended = ended.is_set()  # First: the process may write and end just after a timeout.
                    try:
                        lines.append(journald.recv(65536))
                    except TimeoutError:
                        if has_ended:
                            return

            reader = Thread(target=read)
            reader.start()
            script = (
                "import structlog\nfrom agent.log.setup import CALLER, Logging\n"
                f"logging_ = Logging('info', 'journal', {path!r}, head_uid='me')\n"
                f"CALLER.set({{'peer': '192.0.2.9'}})\nlog = structlog.get_logger()\n{code}\nlogging_.close()\n"
            )
            try:
                subprocess.run([sys.executable, "-c", script], cwd=ROOT, check=True, timeout=30)
            finally:
                ended.set()
                reader.join()
            return lines

        yield run


def test_a_flood_from_one_caller_is_limited_and_counted(logged: Logged) -> None:
    lines = logged(
        "for _ in range(50): log.warning('Request refused', peer='192.0.2.1', result='denied', audit=1)\n"
        "log.warning('Request refused', peer='192.0.2.2')\nlog.info('Agent started')"
    )

    assert sum(b"PEER=192.0.2.1\n" in line and b"MESSAGE=Request refused" in line for line in lines) == 10
    assert sum(b"PEER=192.0.2.2\n" in line for line in lines) == 1
    assert sum(b"MESSAGE=Agent started\n" in line for line in lines) == 1
    (report,) = [line for line in lines if b"MESSAGE=Log lines suppressed" in line]
    for field in (b"COUNT=40\n", b"SUPPRESSED=Request refused\n", b"PEER=192.0.2.1\n", b"AUDIT=1\n", b"PRIORITY=4\n"):
        assert field in report


def test_a_flood_from_many_addresses_is_limited_and_counted(logged: Logged) -> None:
    lines = logged("for number in range(3000): log.warning('Request refused', peer=f'2001:db8::{number:x}')")

    assert sum(b"MESSAGE=Request refused" in line for line in lines) == 200
    (report,) = [line for line in lines if b"MESSAGE=Log lines suppressed" in line]
    assert b"COUNT=2800\n" in report
    assert b"2001:db8" not in report  # The lines have different subjects.


def test_reports_about_suppressed_lines_are_limited(logged: Logged) -> None:
    lines = logged(
        "for number in range(1500):\n"
        "    for _ in range(2): log.info('Request forwarded between heads', peer=f'2001:db8::{number:x}')"
    )

    reports = [line for line in lines if b"MESSAGE=Log lines suppressed" in line]
    assert len(reports) <= 201


def test_changes_are_always_logged(logged: Logged) -> None:
    lines = logged(
        "for _ in range(30): log.warning('Head key changed', head_uid='you', audit=1)\n"
        "for number in range(300): log.info('Token issued', token_id=str(number), audit=1)"
    )

    assert sum(b"MESSAGE=Head key changed" in line for line in lines) == 30
    assert sum(b"MESSAGE=Token issued" in line for line in lines) == 300


def test_lines_have_this_head_and_the_caller_by_default(logged: Logged) -> None:
    own, others = logged("log.info('One')\nlog.info('Other', head_uid='you', peer='they')")

    assert b"HEAD_UID=me\n" in own
    assert b"PEER=192.0.2.9\n" in own
    assert b"MESSAGE=One\n" in own
    assert others.count(b"HEAD_UID=") == 1
    assert b"HEAD_UID=you\n" in others
    assert others.count(b"PEER=") == 1
    assert b"PEER=they\n" in others


def test_a_list_becomes_repeated_fields(logged: Logged) -> None:
    (line,) = logged("log.info('Acted', unit=['a.service', 'b.service'], none=[], odd=['x y'] * 100)")

    assert b"UNIT=a.service\nUNIT=b.service\n" in line
    assert b"unit=[a.service,b.service] none=[]" in line
    assert line.count(b"ODD=x y\n") == 64
    assert b"'x y',... (100)]" in line
