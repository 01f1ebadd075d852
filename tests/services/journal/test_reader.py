"""The lines of a service's journal, as the agent sends them and cw-headctl prints them."""

import json
from typing import Any

import pytest

from agent.ctl.client.api import decode
from agent.ctl.commands.services.results import JournalEntry
from agent.ctl.commands.services.views import format_entry
from agent.services.journal.reader import parse_entry


@pytest.mark.parametrize(
    ("message", "printed"),
    [
        ("listening", ["listening"]),
        ("login with password=hunter2", ["login with password=***"]),
        (list(b"\x1b[2Jred \xff"), ["?[2Jred \ufffd"]),
        (list(b"\x1b[1;31mALARM\x1b[0m\x1b[K password\x1b[0m=hunter2"), ["ALARM password=***"]),
        (["one", list(b"two")], ["one", "two"]),
        (None, ["[more than 4096 bytes; journalctl on that head shows them]"]),
        ("", [""]),
    ],
)
def test_every_form_of_a_message_is_printed_as_text(message: Any, printed: list[str]) -> None:
    entry = {"__REALTIME_TIMESTAMP": "1798302641623990", "SYSLOG_IDENTIFIER": "dhcpd", "_PID": "7", "MESSAGE": message}
    lines = format_entry(decode(parse_entry(json.dumps(entry).encode()), JournalEntry))
    start = lines[0].index("dhcpd[7]: ") + len("dhcpd[7]: ")
    assert [line[start:] for line in lines] == printed


@pytest.mark.parametrize(
    ("fields", "is_masked"),
    [
        ({"_SYSTEMD_UNIT": "clusterware-head-agent.service", "_TRANSPORT": "journal"}, False),
        ({"_SYSTEMD_UNIT": "clusterware-head-agent.service", "_TRANSPORT": "stdout"}, True),
        ({"_SYSTEMD_UNIT": "dhcpd.service", "_TRANSPORT": "journal"}, True),
    ],
)
def test_only_the_lines_of_the_agents_log_are_not_masked_again(fields, is_masked):
    entry = parse_entry(json.dumps({"MESSAGE": "changed image turnkey: description", **fields}).encode())
    assert ("***" in entry["MESSAGE"]) is is_masked
