"""The journal catalogs explain all events of the agent."""

import re
from collections import Counter
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

import pytest

from agent.log.message_ids import EVENTS, MESSAGE_IDS
from agent.log.sentence import PLACEHOLDER
from tests.log.log_calls import AGENT, LogCall, lent_loggers, log_calls

pytestmark = pytest.mark.release

CATALOGS = sorted((AGENT.parent / "systemd").glob("*.catalog"))
ALWAYS = frozenset({"head_uid"})
"""Fields that every line in the journal has."""
BY_COMMAND = frozenset({"local_uid", "local_user"})
"""Fields that every line of cw-headctl has."""
INDIRECT = frozenset({"caller", "head_name"})
"""Facts of a sentence that no log call gives."""
BY_MODULE = {
    "agent/web/access/request_log.py": {"name", "unit"},
    "agent/log/writer.py": {"unit", "filename", "head_uid", "peer"},
}
"""Facts that a module passes on: from the handler of a request, and from a suppressed line."""
WIDEST = 100
"""Columns."""
SECTIONS = ("Cause: ", "Do: ")


class Entry(NamedTuple):
    """One entry of a catalog."""

    message_id: str
    header: dict[str, str]
    text: str

    @property
    def subject(self) -> str:
        return self.header["Subject"]


def entries(catalog: Path) -> list[Entry]:
    """Parse a catalog: header lines, an empty line, and the text for each entry."""
    bare = "\n".join(line for line in catalog.read_text().splitlines() if not line.startswith("#"))
    found = []
    for block in re.split(r"^-- ", bare, flags=re.MULTILINE)[1:]:
        first, _, rest = block.partition("\n")
        head, _, text = rest.partition("\n\n")
        header = dict(line.split(": ", 1) for line in head.splitlines())
        found.append(Entry(first.strip(), header, text.strip()))
    return found


ENTRIES = [entry for catalog in CATALOGS for entry in entries(catalog)]


@pytest.fixture(scope="module")
def calls() -> list[LogCall]:
    return [call for call in log_calls() if call.level != "debug"]


@pytest.fixture
def events(calls: list[LogCall]) -> set[str]:
    return {event for call in calls for event in call.events}


def fields_of(event: str, calls: list[LogCall]) -> frozenset[str]:
    """Return the fields that every line of an event has."""
    lines = [call for call in calls if event in call.events]
    return frozenset.intersection(
        *(call.fields | (BY_COMMAND if call.where.startswith("agent/ctl/") else ALWAYS) for call in lines)
    )


def test_events_are_constants_in_the_source(calls: list[LogCall], events: set[str]) -> None:
    assert lent_loggers() == []
    assert [call.where for call in calls if not call.events] == []
    assert len(events) > 100


def test_every_event_has_an_entry(events: set[str]) -> None:
    assert events - {entry.subject for entry in ENTRIES} == set()


def test_every_entry_has_an_event(events: set[str]) -> None:
    assert {entry.subject for entry in ENTRIES} - events == set()


def test_no_event_has_two_entries() -> None:
    assert [subject for subject, times in Counter(entry.subject for entry in ENTRIES).items() if times > 1] == []


def test_each_event_has_one_id() -> None:
    assert {entry.subject: entry.message_id for entry in ENTRIES} == MESSAGE_IDS
    assert len(set(MESSAGE_IDS.values())) == len(MESSAGE_IDS)


def test_every_header_is_complete() -> None:
    for entry in ENTRIES:
        assert set(entry.header) == {"Subject", "Defined-By", "Documentation"}, entry.subject
        assert entry.header["Defined-By"] == "ClusterWare head agent", entry.subject
        assert re.fullmatch(r"man:[\w.-]+\([58]\)", entry.header["Documentation"]), entry.subject


def test_every_entry_has_a_cause_and_an_action() -> None:
    for entry in ENTRIES:
        places = [0, *(entry.text.find(f"\n{section}") for section in SECTIONS)]
        assert all(before < after for before, after in pairwise(places)), entry.subject
        assert max(map(len, entry.text.splitlines())) <= WIDEST, entry.subject


def test_fields_in_an_entry_exist_in_the_event(calls: list[LogCall]) -> None:
    for entry in ENTRIES:
        shown = set(re.findall(r"@([^@\s]+)@", entry.text))
        assert shown <= {name.upper() for name in fields_of(entry.subject, calls)}, entry.subject


def test_facts_in_a_sentence_exist_in_the_event(calls: list[LogCall]) -> None:
    for text, event in EVENTS.items():
        given = set(INDIRECT)
        for call in calls:
            if text in call.events:
                given |= call.fields | BY_MODULE.get(call.where.partition(":")[0], set())
        assert {fact for template in event.templates for fact, _ in re.findall(PLACEHOLDER, template)} <= given, text
