"""The journal of services as Server-Sent Events, for callers who cannot read it themselves."""

import asyncio
from collections.abc import Sequence

from agent.base.errors import InvalidValue, Unavailable
from agent.base.threads import JOURNAL_READER
from agent.log.journal_query import (
    is_start_time,
    select_newest,
    unit_journal_command,
)
from agent.services.journal.reader import check_readable, next_entry, run_journalctl
from agent.web.connections.event_streams import KEEP_ALIVE_COMMENT, KEEP_ALIVE_INTERVAL, Chunks, encode_event

MAX_READERS = 8
"""Streams at the same time. Each has a process."""


class JournalStreams:
    """The open streams of the journal. Each has a journalctl process."""

    def __init__(self, *, user_units: bool) -> None:
        self._user_units = user_units
        self._slots = asyncio.Semaphore(MAX_READERS)

    async def open(self, units: Sequence[str], lines: str, since: str, *, follow: bool) -> Chunks:
        """Return a `line` event for each line, then `done`. Raises Unavailable, InvalidValue."""
        if self._slots.locked():
            raise Unavailable(f"{MAX_READERS} readers of the journal are open. Close some", code="readers")
        async with self._slots:
            await check_readable(user_units=self._user_units)
            if since and not await JOURNAL_READER.run(is_start_time, since):
                raise InvalidValue("since must be a duration or a time, such as 1h, today or 2026-11-24")
            command = unit_journal_command(units, lines, since, follow=follow, user_units=self._user_units)
            return self._stream(await JOURNAL_READER.run(select_newest, command))

    async def _stream(self, command: Sequence[str]) -> Chunks:
        async with self._slots, run_journalctl(command) as output:
            while event := await _next_event(output):
                yield event
        yield encode_event("done", {})


async def _next_event(output: asyncio.StreamReader) -> bytes:
    """The event for the next line, or a comment if none comes for some time. Empty at the end."""
    try:
        entry = await next_entry(output, KEEP_ALIVE_INTERVAL)
    except TimeoutError:
        return KEEP_ALIVE_COMMENT
    return encode_event("line", entry) if entry else b""
