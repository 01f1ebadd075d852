"""cw-headctl status and doctor: the lines for a report."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from agent.ctl.commands.shared.findings import format_findings, summarize
from agent.ctl.commands.status.results import Status
from agent.ctl.commands.status.views import row_for_pipe, status_for_pipe, status_for_terminal
from agent.ctl.display.blocks import Table, in_pipe
from agent.ctl.display.errors import ExitStatus
from agent.ctl.display.pipe import format_for_pipe
from agent.ctl.display.terminal import Terminal
from agent.doctor.finding import Finding, Level, failed, ok, warning
from agent.doctor.wire import (
    BackupLine,
    CertificateLine,
    DatabaseLine,
    DatabaseMember,
    HeadLine,
    MembersLine,
    Report,
    ScanLine,
    ServicesLine,
    StoreLine,
)
from tests.support.ctl import scripted_agent
from tests.support.ctl.running import ctl, doctor_report
from tests.support.ctl.scripted_agent import scripted

NOW = 1_795_478_400.0  # 2026-11-24T00:00:00Z
FAILED = failed("services", "dhcpd", "it is enabled and down", "start it", cause="odd")
WARNING = warning("clock", "b", "its clock is off", "set it", cause="odd")
FINE = ok("disk", "file store", "10 % used")
IGNORED = replace(FAILED, id="3f9a21", ignored=True)


def head(name: str, state: str = "up") -> HeadLine:
    return HeadLine((name + "0" * 32)[:32], name, state, 2, 2, "0.2.0", name)


def report(*findings: Finding, **more: Any) -> Report:
    fields = {
        "uid": head("head1").uid,
        "description": "head1",
        "version": "0.2.0",
        "cluster": "c" * 32,
        "standing": "majority",
        "heads": (head("head1"), head("head2"), head("head3")),
        "database": DatabaseLine("etcd", 2**20, None, adopted=False),
        "members": MembersLine(3, 3),
        "services": ServicesLine(14, 16, ready=14, expected=16),
        "store": StoreLine(34.2, 12 * 2**30, 2, 2**30, None),
        "certificate": CertificateLine("2027-11-24T00:00:00.000Z", 365),
        "backup": BackupLine("a.db", "/backups/a.db", "2026-11-21T00:00:00.000Z", 70000),
    }
    return doctor_report(*findings or [FINE], **fields | more)


def shown(given: Report) -> list[str]:
    return format_for_pipe(status_for_pipe(Status(given, NOW)))


def exit_status(directory: Path, given: Report) -> int:
    with scripted(directory, {"GET /head/doctor": scripted_agent.ok(given)}) as agent:
        return ctl(agent.socket, "status").returncode


def test_a_healthy_cluster_fits_a_terminal(tmp_path: Path) -> None:
    given = report()
    lines = shown(given)
    assert len(lines) <= 24
    assert max(map(len, lines)) <= 80
    assert {"Everything is well.", "services     14 of 16 up"} <= {*lines}
    assert "database     etcd, 1.0 MiB, 3 of 3 voters, 1 may fail" in lines
    assert "last backup  68.4 KiB, 3 days ago" in lines
    assert exit_status(tmp_path, given) == ExitStatus.OK


def test_the_worst_finding_comes_first(tmp_path: Path) -> None:
    given = report(FINE, WARNING, FAILED)
    lines = shown(given)
    order = ["2 things to act on:", "failed   services, dhcpd", "warning  clock, b", "HEAD ", "services "]
    places = [next(n for n, line in enumerate(lines) if line.startswith(start)) for start in order]
    assert places == sorted(places)
    assert exit_status(tmp_path, given) == ExitStatus.DEGRADED


def test_an_ignored_finding_is_shown_and_does_not_count(tmp_path: Path) -> None:
    given = report(IGNORED, FINE)
    assert exit_status(tmp_path, given) == ExitStatus.OK
    assert "ignored  services, dhcpd: it is enabled and down [3f9a21]" in shown(given)


@pytest.mark.parametrize("width", [60, 80, 200])
def test_an_ignored_finding_takes_one_line_with_its_id(width):
    detail = "it keeps failing: systemd restarted it three times, and then it gave up on it"
    finding = Finding(
        "services", Level.FAILED, "dhcpd", detail, "start it", journal=("bad",), id="3f9a21", ignored=True
    )
    lines = format_findings([finding])
    (on_screen,) = Terminal(width, now=0).render(lines)
    assert on_screen.startswith("ignored  services, dhcpd [3f9a21]: it keeps")
    assert len(on_screen) <= width
    assert on_screen.endswith(detail if width == 200 else "...")
    assert len(list(in_pipe(lines))) == 1


def test_unknown_parts_are_left_out() -> None:
    unknown = dict.fromkeys(("heads", "database", "members", "services", "store", "certificate", "backup", "cluster"))
    lines = shown(report(FAILED, **unknown))
    assert not any(line.startswith(("services ", "database ", "file store ", "certificate ")) for line in lines)
    assert "last backup  none yet" in lines


def test_on_all_heads_each_head_is_a_row() -> None:
    table, *lines = row_for_pipe(Status(report(FAILED), NOW))
    assert [tuple(map(str, row)) for row in table.rows] == [
        ("failed", "14 of 16 up", "etcd, 3 of 3", "34 %", "365 days", "3 days ago")
    ]
    assert lines == format_findings([FAILED])


def test_the_doctor_counts_findings() -> None:
    assert summarize([FAILED, WARNING, FINE]) == "3 checks, 1 failed, 1 warning."
    assert summarize([FINE, IGNORED]) == "2 checks, all well, 1 ignored."


def test_the_heads_that_hold_the_database_are_named() -> None:
    roles = {"head1": (True, True), "head2": (True, False), "head3": (False, True)}
    members = tuple(
        DatabaseMember(head(name).uid, votes, leader=False, answers=well) for name, (votes, well) in roles.items()
    )
    lines = shown(report(members=MembersLine(2, 1, members)))
    assert "voters       head1, head2 (no answer)" in lines


def test_a_head_has_the_name_that_its_agent_reports() -> None:
    north = HeadLine("a" * 32, "Rack 4, upper", "up", 0, 0, "0.6.0", "north")
    members = MembersLine(1, 1, (DatabaseMember(north.uid, voter=True, leader=True, answers=True),))
    assert "voters       north" in shown(report(heads=(north,), members=members))


def test_a_terminal_shows_the_age_of_the_scan():
    given = report(store=StoreLine(34.2, 2**30, 0, 0, ScanLine(9, 8, 0, 300.0)))
    lines = Terminal(100, NOW).render(status_for_terminal(Status(given, NOW)))
    assert "file store   34 % used, 1.0 GiB free; scan 5 minutes ago: 9 files, 8 unused (0 B)" in lines


def test_a_terminal_sorts_the_heads_of_one_state_by_name_and_a_pipe_by_uid():
    listed = [("a", "head10", "up"), ("b", "Head2", "up"), ("c", "head1", "up"), ("d", "head3", "down")]
    heads = tuple(HeadLine(letter * 32, name, state, 2, 2, "0.2.0", name) for letter, name, state in listed)
    given = report(heads=heads)
    (screen,) = (block for block in status_for_terminal(Status(given, NOW)) if isinstance(block, Table))
    (pipe,) = (block for block in status_for_pipe(Status(given, NOW)) if isinstance(block, Table))
    assert [row[0][0] for row in screen.rows] == list("dcba")
    assert [row[-1][0] for row in pipe.rows] == list("dabc")
