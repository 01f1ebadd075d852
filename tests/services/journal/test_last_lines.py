"""The lines that a finding shows while the journal is slow."""

import asyncio
import json

import pytest

from agent.services.journal.excerpt import Excerpt
from agent.services.journal.last_lines import LastLines
from agent.systemd.units import Unit

NAME = "dhcpd.service"
LINES = Excerpt(("semicolon expected",))


class SlowJournal(LastLines):
    """Only the first run of a unit can be read in time."""

    def __init__(self):
        super().__init__(None, user_units=False)
        self.is_reading = asyncio.Event()

    async def of_last_run(self, unit):
        if unit.since > 1:
            self.is_reading.set()
            await asyncio.Event().wait()
        return LINES


@pytest.mark.parametrize(("restarts", "is_kept"), [(5, True), (0, False)])
async def test_only_a_crash_loop_keeps_the_lines_of_its_last_run(restarts, is_kept):
    journal = SlowJournal()
    assert await journal.of_last_runs([Unit(NAME, since=1)]) == {NAME: LINES}
    assert (await ask_while_reading(journal, Unit(NAME, since=2, restarts=restarts)) == LINES) == is_kept


async def ask_while_reading(journal, unit):
    waiting = asyncio.create_task(journal.of_last_runs([unit]))
    await journal.is_reading.wait()
    await journal.of_last_runs([])  # This cancels the read, but must not cancel the caller that waits for it.
    return (await waiting)[NAME]


@pytest.mark.parametrize("logged_run", ["last", "earlier"])
async def test_a_failed_service_has_the_logged_lines_of_its_last_run_or_none(logged_run):
    journal = SlowJournal()
    await journal.of_last_runs([Unit(NAME, since=1)])
    logged = Excerpt(("no subnet",))
    journal.note_logged(Unit(NAME, since=2, invocation_id=logged_run), logged)
    failed = Unit(NAME, active_state="failed", since=3, restarts=3, invocation_id="last")
    shown = await ask_while_reading(journal, failed)
    assert shown == logged if logged_run == "last" else not shown.is_read


@pytest.mark.release
async def test_the_reason_of_a_failed_program_is_awaited_on_a_busy_head(tmp_path, monkeypatch):
    """journald has the line only after the reads that suffice for a service."""
    began = {"__REALTIME_TIMESTAMP": "2000000", "MESSAGE": "Starting", "_PID": "1", "INVOCATION_ID": "a"}
    reason = {"__REALTIME_TIMESTAMP": "3000000", "MESSAGE": "no such unit", "_PID": "7", "_SYSTEMD_INVOCATION_ID": "a"}
    (tmp_path / "journalctl").write_text(f"""#!/bin/sh
        echo >> {tmp_path}/reads
        echo '{json.dumps(began)}'
        [ $(wc -l < {tmp_path}/reads) -le 2 ] || echo '{json.dumps(reason)}'
    """)
    (tmp_path / "journalctl").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")

    assert await LastLines(None, user_units=False).read_last_line(NAME, since=1) == "no such unit"
