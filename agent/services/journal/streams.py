"""The journal of services and of the agent as Server-Sent Events, for callers who cannot read it themselves."""

import asyncio
from collections.abc import Sequence

from agent.base.errors import InvalidValue, Unavailable
from agent.base.threads import JOURNAL_READER
from agent.log.agent_lines import LineFilter
from agent.log.journal_query import (
    accepts_options,
    agent_journal_command,
    is_start_time,
    range_options,
    select_newest,
    unit_journal_command,
)
from agent.services.journal.reader import LINE_FIELDS, check_readable, next_entries, run_journalctl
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
        command = unit_journal_command(units, lines, since, follow=follow, user_units=self._user_units)
        return self._stream(await self._prepare(command, since), LINE_FIELDS)

    async def open_agent(
        self, wanted: LineFilter, lines: str, since: str, *, follow: bool, priority: str, cursor: str
    ) -> Chunks:
        """Like `open`, for the agent's own lines with all their fields. They begin after the line with `cursor`."""
        if cursor and since:
            raise InvalidValue("cursor and since are mutually exclusive")
        options = [f"--priority={priority}"] if priority else []
        if options and not await JOURNAL_READER.run(accepts_options, options):
            raise InvalidValue("priority must be a level such as warning, or a range such as err..warning")
        limit = None
        if cursor:  # If that line is gone, --after-cursor of systemd 252 skips the next one.
            options.append(f"--cursor={cursor}")
            if lines.isdecimal() and not follow:
                limit = int(lines)
                lines = str(limit + 1)  # journalctl counts that line too, if it finds it.
        command = agent_journal_command(wanted, [*range_options(lines, since), *options], follow=follow)
        return self._stream(await self._prepare(command, since), None, cursor, limit)

    async def _prepare(self, command: Sequence[str], since: str) -> list[str]:
        if self._slots.locked():
            raise Unavailable(f"{MAX_READERS} readers of the journal are open. Close some", code="readers")
        async with self._slots:
            await check_readable(user_units=self._user_units)
            if since and not await JOURNAL_READER.run(is_start_time, since):
                raise InvalidValue("since must be a duration or a time, such as 1h, today or 2026-11-24")
            return await JOURNAL_READER.run(select_newest, command)

    async def _stream(
        self, command: Sequence[str], fields: Sequence[str] | None, sent_cursor: str = "", limit: int | None = None
    ) -> Chunks:
        async with self._slots, run_journalctl(command, fields) as output:
            while (entries := await _wait_for_entries(output)) != []:
                unsent = [entry for entry in entries or () if not _is_same_line(entry["__CURSOR"], sent_cursor)]
                if limit is not None:
                    unsent = unsent[:limit]
                    limit -= len(unsent)
                yield b"".join(encode_event("line", entry) for entry in unsent) or KEEP_ALIVE_COMMENT
        yield encode_event("done", {})


async def _wait_for_entries(output: asyncio.StreamReader) -> list[dict[str, str]] | None:
    """Return the next lines, or None if none comes for some time. Empty at the end."""
    try:
        return await next_entries(output, KEEP_ALIVE_INTERVAL)
    except TimeoutError:
        return None


def _is_same_line(cursor: str, other: str) -> bool:
    """A cursor begins with a sequence number, which changes when journald moves the line to the disk."""
    return bool(other) and cursor.partition(";b=")[2] == other.partition(";b=")[2]
