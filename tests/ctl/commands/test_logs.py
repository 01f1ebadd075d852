"""cw-headctl logs: the command line of journalctl."""

from pathlib import Path

import pytest

from agent.ctl.cli.parser import parse_arguments
from agent.ctl.commands.logs.journal import journalctl_command
from agent.log.journal_query import is_start_time, without_time_zone
from tests.support.ctl.running import TWO, ctl
from tests.support.ctl.scripted_agent import scripted


def command(*words: str, units: tuple[str, ...] = ()) -> str:
    return " ".join(journalctl_command(parse_arguments(["logs", *words]), units))


@pytest.mark.parametrize(
    ("words", "options"),
    [
        ("", "--lines=100 --no-pager"),
        ("-f -n 5", "--lines=5 --no-pager --follow"),
        ("-p Error..warn", "--lines=100 --no-pager --priority=err..warning"),
        ("--since -1h", "--since=-1h"),
        ("--since 1h", "--since=-3600s"),
        ("--since 1h30min -n 5", "--lines=5 --since=-5400s"),
        ("--since 2026-11-24T10:00:00.5Z", "--since=@1795514400.5"),
        ("--since 2026-11-24T11:00+01:00", "--since=@1795514400.0"),
        ("--since 2h --until 1h", "--since=-7200s --until=-3600s"),
        ("--since -2h --since -1h", "--since=-1h"),
        ("-p warning -x --json", "--lines=100 --no-pager --priority=warning --catalog --output=json --quiet --all"),
    ],
)
def test_logs_passes_its_options_to_journalctl(words: str, options: str) -> None:
    expected = f"journalctl --no-hostname {options} _SYSTEMD_UNIT=clusterware-head-agent.service +"
    assert command(*words.split()).startswith(expected)


@pytest.mark.parametrize("since", ["today", "2026-11-24", "10:00", "10:00 UTC", "1h ago", "+1h", "-1M", "@1700000000"])
def test_a_time_of_journalctl_stays_as_it_is(since: str) -> None:
    assert f" --since={since} _SYSTEMD_UNIT" in command("--since", since)


@pytest.mark.programs("journalctl")
@pytest.mark.parametrize(
    ("since", "is_valid"),
    [("1h", True), ("2 days", True), ("today", True), *((text, False) for text in ("soon", "inf", "nan", " ", "a\0"))],
)
def test_journalctl_says_whether_it_can_read_a_time(since: str, *, is_valid: bool) -> None:
    assert is_start_time(since) is is_valid


@pytest.mark.parametrize(
    ("words", "query"), [([], "lines=100&follow=0"), (["--since", "1h"], "lines=all&follow=0&since=1h")]
)
def test_another_head_gets_the_start_only_if_there_is_one(tmp_path: Path, words: list[str], query: str) -> None:
    with scripted(tmp_path, {}) as agent:
        ctl(agent.socket, "--head", TWO, "services", "logs", "dns", *words)
    assert agent.routes == [f"GET /head/services/journal?services=dns&{query}"]


@pytest.mark.programs("systemd-analyze")
def test_a_start_is_in_the_time_zone_of_the_command(monkeypatch):
    monkeypatch.setenv("TZ", "JST-9")
    assert without_time_zone("2026-11-24 19:00") == "@1795514400.000000"


def test_logs_trusts_only_lines_of_the_agent_systemd_and_root() -> None:
    unit = "clusterware-head-agent"
    assert command("--engine").partition("--no-pager ")[2].split(" + ") == [
        f"_SYSTEMD_UNIT={unit}.service",
        "SYSLOG_IDENTIFIER=cw-headctl _UID=0",
        f"_PID=1 UNIT={unit}.service",
        f"_PID=1 UNIT={unit}-etcd.service",
        f"_SYSTEMD_UNIT={unit}-etcd.service",
    ]
    assert command("--peer", "local", units=("dhcpd.service",)).partition("--no-pager ")[2].split(" + ") == [
        f"_SYSTEMD_UNIT={unit}.service UNIT=dhcpd.service PEER=local",
        "SYSLOG_IDENTIFIER=cw-headctl _UID=0 UNIT=dhcpd.service PEER=local",
    ]


def test_a_head_without_a_record_is_found_by_its_name() -> None:
    assert " PEER_NAME=head2 HEAD_NAME=head3 " in command("--head-uid", "head3", "--peer", "head2")
