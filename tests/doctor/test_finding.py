"""Findings: order, duplicates, redacted paths, durations."""

import pytest

from agent.base.text.advice import command, ctl
from agent.base.text.formatting import format_bytes, format_duration
from agent.doctor.finding import failed, ok, redact_paths, sort_findings, warning

FINE, ODD, BAD = (
    ok("disk", "file store", "10 % used"),
    warning("clock", "this head", "it is off", "set it", cause="odd"),
    failed("services", "dhcpd", "it is down", "start it", cause="odd"),
)


def test_the_worst_comes_first_and_the_rest_keeps_its_order() -> None:
    other = ok("trash", "file store", "empty")
    assert sort_findings([FINE, ODD, other, BAD]) == [BAD, ODD, FINE, other]


@pytest.mark.parametrize(
    ("seconds", "text"),
    [(0, "0 s"), (59, "59 s"), (60, "1 minute"), (7199, "1 hour"), (86400, "1 day"), (31 * 86400, "31 days")],
)
def test_durations_use_the_largest_unit_that_fits(seconds: float, text: str) -> None:
    assert format_duration(seconds) == text


@pytest.mark.parametrize(
    ("size", "text"), [(0, "0 B"), (1023, "1023 B"), (1024, "1.0 KiB"), (3 * 2**30, "3.0 GiB"), (2**41, "2.0 TiB")]
)
def test_sizes_use_the_largest_unit_that_fits(size: int, text: str) -> None:
    assert format_bytes(size) == text


@pytest.mark.parametrize(
    ("line", "shown"), [(command("chmod", "g+rx", "/srv/a b"), False), (ctl("database", "clean"), True)]
)
def test_callers_on_the_network_get_no_command_with_a_path(line, shown):
    finding = redact_paths(warning("a", "b", "it is odd", "mend it", cause="odd", command=line), "u")
    assert finding.command == (str(line) if shown else None)
