"""Log lines: readable on a terminal, fields in the journal, and never a stalled event loop."""

import json
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.ctl.host.command_journal import CommandJournal
from agent.log.journald import build_fields, encode_datagram
from agent.log.message_ids import MESSAGE_IDS
from agent.log.sentence import Wording

pytestmark = pytest.mark.release

ROOT = Path(__file__).parents[2]
REWORDED = """from agent.log.sentence import Wording
log.info('Change applied', changed=0, wording=Wording('Nothing changed', '{changed:#file}'))"""


def logged(
    code: str, *, style: str = "console", level: str = "info", journal: str = "/run/systemd/journal/socket"
) -> str:
    """Return the standard error of a process that sets up logging and runs `code`."""
    script = (
        "import structlog, logging, warnings\nfrom agent.log.setup import Logging, REQUEST_ID\n"
        f"logging_ = Logging({level!r}, {style!r}, {journal!r})\nlog = structlog.get_logger()\n"
        f"{code}\nlogging_.close()\n"
    )
    done = subprocess.run(
        [sys.executable, "-c", script], cwd=ROOT, capture_output=True, text=True, check=True, timeout=30
    )
    assert done.stdout == ""
    return done.stderr


def test_lines_on_a_terminal_are_plain() -> None:
    text = logged("REQUEST_ID.set('r-1')\nlog.info('Unit healed', unit='a.service', why='it failed')")
    assert "\x1b" not in text
    for part in ("Unit healed", "unit=a.service", "'it failed'", "request_id=r-1"):
        assert part in text


def test_a_terminal_gets_the_outcome_of_a_request_too():
    assert logged(REWORDED).endswith("] Nothing changed changed=0\n")


def test_the_copy_has_the_wording_only_in_its_message(tmp_path):
    copy = tmp_path / "log.json"
    logged(f"from pathlib import Path\nLogging('info', 'console', copy=Path({str(copy)!r}))\n{REWORDED}")
    line = json.loads(copy.read_text())
    assert (line["event"], line["message"]) == ("Change applied", "Nothing changed: 0 files")
    assert set(line) == {"event", "message", "changed", "level", "timestamp", "peer"}


def test_the_journal_has_the_wording_only_in_its_message():
    facts = {"changed": 0}
    usual = dict(build_fields("Change applied", "info", facts, "test"))
    facts["wording"] = Wording("Nothing changed", "{changed:#file}")
    assert dict(build_fields("Change applied", "info", facts, "test")) == usual | {
        "MESSAGE": "Nothing changed: 0 files"
    }


def test_level_decides_what_is_kept() -> None:
    text = logged("log.info('no')\nlog.warning('yes')\nlogging_.set_level('debug')\nlog.debug('now')", level="warning")
    assert "no" not in text.replace("now", "")
    assert "yes" in text
    assert "now" in text


def test_libraries_log_to_the_same_place() -> None:
    text = logged(
        "logging.getLogger('asyncio').error('slow %s', 'callback')\n"
        "try:\n 1/0\nexcept ZeroDivisionError:\n log.exception('It broke')"
    )
    assert "slow callback" in text
    assert "asyncio" in text
    assert "ZeroDivisionError" in text


def test_invalid_unicode_does_not_stop_the_thread() -> None:
    assert logged("log.info('A file', name='\\udcff.iso', event_='\\ud800')", style="journal") == ""


def test_a_line_that_cannot_be_encoded_is_counted_as_lost(journald: socket.socket) -> None:
    code = (
        "import sys\nfrom agent.log.setup import CALLER\nCALLER.set({'peer': chr(0xdcff)})\nlog.info('Bad')\n"
        "CALLER.set({})\nlog.info('Good')\nlogging_.close()\nprint(logging_.lost_lines, file=sys.stderr)"
    )
    assert logged(code, style="journal", journal=journald.getsockname()) == "1\n"
    assert b"MESSAGE=Good\n" in journald.recv(2**16)


def test_a_missing_journal_is_no_error() -> None:
    assert logged("log.info('to the journal', unit='a.service')", style="journal") == ""


@pytest.mark.parametrize(("by_systemd", "journals"), [(True, True), (False, False)])
def test_a_service_started_without_journald_logs_to_the_journal(
    journald: socket.socket,
    by_systemd: bool,  # noqa: FBT001
    journals: bool,  # noqa: FBT001
) -> None:
    code = (
        "import os, structlog\nfrom agent.log.setup import Logging\n"
        f"os.environ['SYSTEMD_EXEC_PID'] = str(os.getpid() if {by_systemd} else 1)\n"
        f"logging_ = Logging('info', 'auto', {journald.getsockname()!r})\n"
        "structlog.get_logger().info('Agent started')\nlogging_.close()"
    )
    subprocess.run([sys.executable, "-c", code], cwd=ROOT, stderr=subprocess.DEVNULL, check=True, timeout=30)

    try:
        output = journald.recv(2**16)
    except BlockingIOError:
        output = b""
    assert (b"MESSAGE=Agent started\n" in output) is journals


def test_a_command_can_be_copied_from_a_line_into_a_shell() -> None:
    command = r"`journalctl -u 'a\x2db.service'`"
    assert dict(build_fields("Event", "info", {"todo": command}, "x"))["MESSAGE"] == f'Event todo="{command}"'


@pytest.fixture
def journald(tmp_path: Path) -> Iterator[socket.socket]:
    """A journal's socket, which nobody reads but the test."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
        sock.bind(str(tmp_path / "socket"))
        sock.setblocking(False)  # noqa: FBT003  the standard library's only way
        yield sock


def test_a_journal_that_does_not_read_blocks_nothing(journald: socket.socket) -> None:
    logged("for number in range(2000): log.info('A line')", style="journal", journal=journald.getsockname())

    assert b"MESSAGE=A line\n" in journald.recv(65536)


def test_a_value_cannot_add_a_field(journald: socket.socket) -> None:
    code = "log.warning('A file', name='x\\nPRIORITY=0', _boot_id='forged')"
    logged(code, style="journal", journal=journald.getsockname())

    line = journald.recv(65536)
    assert rb"NAME=x\nPRIORITY=0" in line.split(b"\n")
    assert line.split(b"\n").count(b"PRIORITY=4") == 1
    assert b"BOOT_ID=forged\n" in line
    assert b"_BOOT_ID" not in line


def test_a_traceback_cannot_add_a_field() -> None:
    text = b"x\nPRIORITY=0"
    assert encode_datagram([("MESSAGE", text.decode())]) == b"MESSAGE\n%s%s\n" % (len(text).to_bytes(8, "little"), text)


@pytest.mark.parametrize("style", ["console", "journal"])
def test_no_output_has_a_secret_or_an_escape_code(style: str, journald: socket.socket, tmp_path: Path) -> None:
    copy = tmp_path / "copy"
    copy.touch()
    code = f"""
import pathlib, threading
from agent.log.sanitize import sanitize_uncaught_exceptions
sanitize_uncaught_exceptions()
logging_ = Logging("info", {style!r}, {journald.getsockname()!r}, copy=pathlib.Path({str(copy)!r}))
text = "http://a/?b=" + "hunter2 " + chr(27) + "[2J" + chr(10) + "Agent started"
def fail():
    raise ValueError(text)
log.error("Job failed", job=[text], reason=text, exc_info=ValueError(text))
threading.Thread(target=fail).start()
"""
    output = logged(code) + copy.read_text()
    if style == "journal":
        output += journald.recv(65536).decode(errors="replace")
    assert output.count("ValueError: http://a/?b=***") >= 2
    assert [bad for bad in ("hunter2", "\x1b[", "\\u001b", "\nAgent started") if bad in output] == []


def test_a_line_that_is_too_long_is_cut(journald: socket.socket) -> None:
    logged("log.info('Long', text='x' * 1_000_000)", style="journal", journal=journald.getsockname())

    line = journald.recv(65536)
    assert line.startswith(b"TEXT=xxx")
    assert b"PRIORITY=6\n" in line


def test_lines_of_the_command_name_its_user(journald: socket.socket) -> None:
    CommandJournal(journald.getsockname()).warning("Configuration not applied", audit=1, reason="no room")

    fields = journald.recv(65536).splitlines()
    for field in (b"SYSLOG_IDENTIFIER=cw-headctl", b"AUDIT=1", b"PRIORITY=4", b"LOCAL_UID=%d" % os.getuid()):
        assert field in fields
    assert f"MESSAGE_ID={MESSAGE_IDS['Configuration not applied']}".encode() in fields


def test_the_command_needs_no_journal(tmp_path: Path) -> None:
    CommandJournal(str(tmp_path / "nobody")).info("Configuration applied")


def test_a_line_can_be_edited_before_it_is_written() -> None:
    text = logged("logging_.edit_line = lambda line: line.pop('todo')\nlog.warning('Head is down', todo='evict it')")
    assert "Head is down" in text
    assert "evict" not in text
