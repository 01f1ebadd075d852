"""cw-headctl logs: the command line of journalctl."""

from __future__ import annotations

import pytest

from agent.ctl.commands.logs import journalctl_command
from agent.ctl.parser import parse_arguments


def command(*words: str, units: tuple[str, ...] = ()) -> str:
    return " ".join(journalctl_command(parse_arguments(["logs", *words]), units))


@pytest.mark.parametrize(
    ("words", "options"),
    [
        ("", "--lines=100 --no-pager"),
        ("-f -n 5", "--lines=5 --no-pager --follow"),
        ("--since -1h", "--since=-1h"),
        ("-p warning -x --json", "--lines=100 --no-pager --priority=warning --catalog --output=json --quiet"),
    ],
)
def test_logs_passes_its_options_to_journalctl(words: str, options: str) -> None:
    expected = f"journalctl --no-hostname {options} _SYSTEMD_UNIT=clusterware-head-agent.service +"
    assert command(*words.split()).startswith(expected)


def test_logs_trusts_only_lines_of_the_agent_systemd_and_root() -> None:
    unit = "clusterware-head-agent"
    assert command("--engine").partition("--no-pager ")[2].split(" + ") == [
        f"_SYSTEMD_UNIT={unit}.service",
        "SYSLOG_IDENTIFIER=cw-headctl _UID=0",
        f"_PID=1 UNIT={unit}.service",
        f"_PID=1 UNIT={unit}-etcd.service",
        f"_SYSTEMD_UNIT={unit}-etcd.service",
    ]
    assert command("--peer", "p", units=("dhcpd.service",)).partition("--no-pager ")[2].split(" + ") == [
        f"_SYSTEMD_UNIT={unit}.service UNIT=dhcpd.service PEER=p",
        "SYSLOG_IDENTIFIER=cw-headctl _UID=0 UNIT=dhcpd.service PEER=p",
    ]
