"""cw-headctl logs for other heads, and for an operator who may not read the journal: the agents send the lines."""

import heapq
import json
import math
import queue
import re
import subprocess
import threading
import time
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import closing, suppress
from dataclasses import replace
from functools import cache, partial
from itertools import takewhile
from typing import NamedTuple

from agent.base.text.head_names import name_heads
from agent.ctl.client.api import decode
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.event_stream import read_events
from agent.ctl.client.head_lookup import request_roster
from agent.ctl.client.service_lookup import UnknownServiceError, get_services
from agent.ctl.commands.shared.journal_entries import JournalEntry, format_entry
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.formats import sanitize
from agent.ctl.display.output import print_error
from agent.log.journal_query import DEFAULT_LINES, is_line_count, resolve_time, without_time_zone
from agent.services.wire import READ_JOURNAL

_DOING = "read the journal"
_QUEUED_LINES = 1000
"""The most lines of one reader that wait to be printed."""
_RETRY_DELAY = 3.0
"""Seconds after which --follow asks a head again."""
_LOOKUP_TIMEOUT = 5.0
"""Seconds for the services of a head."""


class _Line(NamedTuple):
    """`fields` are journald's."""

    head: str
    fields: dict[str, str]

    @property
    def time(self) -> float:
        """In seconds since 1970."""
        return int(self.fields["__REALTIME_TIMESTAMP"]) / 1e6


def show_through_agents(arguments: Arguments) -> bool:
    """Print the lines of the heads, merged by time. Returns whether all have answered.

    Raises CliError. With --all-heads, the error of one head is only printed.
    """
    readers = _Readers(arguments)
    past: Iterable[_Line] = heapq.merge(
        *(_in_threads(partial(readers.read_past, uid)) for uid in readers.uids),
        key=lambda line: line.time,
    )
    if readers.lines != "all" and is_line_count(readers.lines):  # Each head sends so many.
        past = deque(past, maxlen=int(readers.lines))
    is_empty = True
    for line in past:
        is_empty = False
        readers.print_line(line)
    if is_empty and arguments.unit is not None:
        readers.check_service(arguments.unit)
    if arguments.follow:
        for line in _in_threads(*(partial(readers.follow, uid) for uid in readers.uids)):
            readers.print_line(line)
    elif is_empty and not arguments.json:
        print("-- No entries --")
    return not readers.failures


class _Readers:
    """The journals of the chosen heads. Each is read by a thread of its own."""

    def __init__(self, arguments: Arguments) -> None:
        self._arguments = arguments
        self._own_agent = arguments.agent.on(None)
        self._roster = request_roster(self._own_agent, _DOING)
        self._names = name_heads(self._roster.members)
        self._cursors: dict[str, str] = {}
        """The last line of each head."""
        self._since = without_time_zone(arguments.since)
        self._until = _parse_until(arguments.until)
        self._start = f"@{time.time():.6f}"
        self.uids = (
            sorted(self._roster.heads) if arguments.all_heads else [arguments.agent.head or self._roster.own_uid]
        )
        self.lines: str = arguments.lines or ("all" if arguments.since else DEFAULT_LINES)
        self.failures: dict[str, CliError] = {}
        """The last error of each head that has not answered since."""

    def read_past(self, uid: str) -> Iterator[_Line]:
        """Yield the lines that a head has now."""
        lines = "1" if self.lines == "0" else self.lines  # That line is not printed, but gives a cursor.
        if self._arguments.until and is_line_count(lines):  # An agent counts from its newest line.
            lines = "all"
        try:
            with closing(self._read(uid, lines, self._since, follow=False)) as past:
                yield from takewhile(lambda line: line.time <= self._until, past)
        except CliError as err:
            if not self._arguments.all_heads or err.exit_status is ExitStatus.USAGE:
                raise
            self._note_failure(uid, err)

    def follow(self, uid: str) -> Iterator[_Line]:
        """Yield the further lines of a head. After an outage, go on where they ended."""
        while _may_pass(self.failures.get(uid)):
            if uid not in self.failures:
                with suppress(CliError):  # The agent may only restart. If not, the next request says why.
                    yield from self._read(uid, "all", self._start, follow=True)
            time.sleep(_RETRY_DELAY)
            if uid in self.failures and self._is_away(uid):  # Each failed request is a line in this head's journal.
                continue
            try:
                yield from self._read(uid, "all", self._start, follow=False)
            except CliError as err:
                self._note_failure(uid, err)
            else:
                if self.failures.pop(uid, None):
                    print_error(self._names.get(uid, uid), "it answers again")

    def check_service(self, name: str) -> None:
        """Raise CliError if none of the heads has a service of this name."""
        unknown = None
        for uid in self.uids:
            try:
                get_services(replace(self._choose_agent(uid), timeout=_LOOKUP_TIMEOUT), [name], "show the lines of")
            except UnknownServiceError as err:
                unknown = unknown or CliError(err.message, ExitStatus.USAGE, code=err.code)
            except CliError:  # That head may have it.
                return
            else:
                return
        if unknown:
            raise unknown

    def print_line(self, line: _Line) -> None:
        """Print a line as journalctl does. With --head or --all-heads, it names its head."""
        arguments = self._arguments
        name = self._names.get(line.head, line.head) if arguments.head or arguments.all_heads else ""
        if arguments.json:
            print(json.dumps(line.fields | ({"head": line.head, "head_name": name} if name else {})), flush=True)
        else:
            explanation = _explain(line.fields) if arguments.explain else []
            print("\n".join([*format_entry(decode(line.fields, JournalEntry), name), *explanation]), flush=True)

    def _read(self, uid: str, lines: str, since: str | None, *, follow: bool) -> Generator[_Line]:
        """Ask again as long as lines come. An agent ends a stream that waits, as for a pager or a busier head."""
        while True:
            cursor = self._cursors.get(uid)
            try:
                yield from self._request(uid, lines, since, follow=follow)
            except CliError:
                if self._cursors.get(uid) == cursor:
                    raise
            else:
                return

    def _request(self, uid: str, lines: str, since: str | None, *, follow: bool) -> Iterator[_Line]:
        """`lines` and `since` count only until a head has sent its first line."""
        arguments = self._arguments
        cursor = self._cursors.get(uid)
        endpoint = READ_JOURNAL.query(
            agent=True,
            follow=follow,
            cursor=cursor,
            lines="all" if cursor else lines,
            since=None if cursor else since or None,
            services=arguments.unit,
            priority=arguments.priority,
            request=arguments.request,
            peer=arguments.peer,
            head_uid=arguments.head_uid,
            audit=arguments.audit,
            engine=arguments.engine,
        )
        for event, fields in read_events(self._choose_agent(uid), endpoint, _DOING):
            if event == "done":
                return
            self._cursors[uid] = fields["__CURSOR"]
            yield _Line(uid, fields)

    def _choose_agent(self, uid: str) -> AgentEndpoint:
        return self._own_agent if uid == self._roster.own_uid else self._own_agent.on(uid)

    def _note_failure(self, uid: str, err: CliError) -> None:
        if uid not in self.failures:
            print_error(self._names.get(uid, uid), err)
        self.failures[uid] = err

    def _is_away(self, uid: str) -> bool:
        with suppress(CliError):
            return request_roster(self._own_agent).is_away(uid)
        return True


def _parse_until(text: str | None) -> float:
    seconds = resolve_time(text) if text else math.inf
    if seconds is None:
        raise CliError("--until must be a duration or a time, such as 1h, today or 2026-11-24", ExitStatus.USAGE)
    return seconds


def _may_pass(failure: CliError | None) -> bool:
    """Return whether a head may answer the next time. A refusal would be repeated."""
    return failure is None or not 400 <= (failure.http_status or 0) < 500


def _in_threads(*readers: Callable[[], Iterator[_Line]]) -> Iterator[_Line]:
    """Start a thread for each reader, and return their lines as they arrive. A reader's exception is raised there."""
    arrived = queue.Queue[_Line | Exception | None](_QUEUED_LINES)

    def run(read: Callable[[], Iterator[_Line]]) -> None:
        try:
            for line in read():
                arrived.put(line)
            arrived.put(None)
        except Exception as err:  # noqa: BLE001  # The caller's thread raises it.
            arrived.put(err)

    def receive() -> Iterator[_Line]:
        for _ in readers:  # Each ends with None.
            for item in iter(arrived.get, None):
                if isinstance(item, Exception):
                    raise item
                yield item

    for read in readers:
        threading.Thread(target=run, args=(read,), daemon=True).start()
    return receive()


def _explain(fields: dict[str, str]) -> list[str]:
    """Return the lines that `journalctl --catalog` adds, from this head's catalog."""
    text = re.sub(r"@(\w+)@", lambda match: fields.get(match[1], match[1]), _read_catalog(fields.get("MESSAGE_ID", "")))
    return [sanitize(f"-- {line}") for line in text.strip().splitlines()[1:]]  # The first line has only the ID.


@cache
def _read_catalog(message_id: str) -> str:
    if not re.fullmatch("[0-9a-f]{32}", message_id):
        return ""
    command = ["journalctl", "--dump-catalog", message_id]
    return subprocess.run(command, capture_output=True, text=True, errors="replace", check=False).stdout
