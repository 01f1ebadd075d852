"""Logging with structlog: to the journal with fields, or to the terminal as readable lines."""

import contextlib
import json
import logging
import os
import sys
from collections.abc import Callable, Mapping, MutableMapping
from contextvars import Context, ContextVar
from functools import partial
from pathlib import Path
from typing import Any, override

import structlog

from agent.base.probe import Probe
from agent.base.text.advice import Command, Worded
from agent.log import journald
from agent.log.facts import WORDING, sanitize_facts
from agent.log.head_names import HEAD_NAMES
from agent.log.sanitize import sanitize_lines
from agent.log.throttle import SUBJECT_QUOTA, LogLine, Quota, subject_of
from agent.log.writer import SYSLOG_IDENTIFIER, JournalWriter

REQUEST_ID: ContextVar[str | None] = ContextVar("request_id", default=None)
"""The id of the present request. All lines have it."""
CALLER: ContextVar[Mapping[str, Any]] = ContextVar("caller", default={})  # noqa: B039  The dictionary is never modified.
"""The caller of the present request. Audit lines have all its fields, other lines only `peer`."""


_NOT_FACTS = ("event", "level", "timestamp", "exception")
_EVENT_QUOTAS: dict[str, Quota | None] = {
    "Request forwarded between heads": Quota(1, 600.0),  # The option --watch of cw-headctl repeats a request.
    # No later line would repeat these.
    "Finding raised": None,
    "Finding changed": None,
    "Finding cleared": None,
    # These name what is destroyed.
    "Files moved to the trash": None,
    "Files moved out of the trash": None,
    "Deleting files": None,
    "Files deleted permanently": None,
    "Unfinished upload removed": None,
    "Old backup removed": None,
    "Image pruned": None,
}
"""The events that have another quota, or none."""


def flush_journal() -> None:
    """Block until the lines so far have left the process. Those for standard error are never queued."""
    for processor in structlog.get_config()["processors"]:
        if isinstance(processor, _JournalRenderer):
            processor.flush()


def run_outside_request[**P, R](work: Callable[P, R], *args: P.args, **kwargs: P.kwargs) -> R:
    """Call a function whose log lines do not belong to the present request. This includes tasks that it starts."""
    return Context().run(work, *args, **kwargs)


def add_request_fields(_: Any, __: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
    """Add the id of the request, and the caller to audit lines. Without a request, a line is no audit line."""
    if (request_id := REQUEST_ID.get()) is not None:
        event.setdefault("request_id", request_id)
    if "audit" in event:
        caller = CALLER.get()
        if not caller:
            del event["audit"]
        for name, value in caller.items():
            event.setdefault(name, value)
    return event


def _sanitize(_: Any, __: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
    """Do for standard error and its copy what `journald.build_fields` does for the journal."""
    trace = event.pop("exception", None)
    event.update(sanitize_facts(event))
    if trace:
        event["exception"] = sanitize_lines(trace)
    return event


def _adapt_advice(
    adapt: Callable[[Command], object], _: Any, __: str, event: MutableMapping[str, Any]
) -> MutableMapping[str, Any]:
    for key, value in event.items():
        if isinstance(value, Worded) and (adapted := value.message.map_commands(adapt)) != value.message:
            event[key] = Worded(adapted)
    return event


def _append_json(path: Path, _: Any, __: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
    line = dict(event)
    wording = line.pop(WORDING, None)
    facts = {key: value for key, value in line.items() if value is not None and key not in _NOT_FACTS}
    message = journald.build_message(line["event"], facts, wording)
    with contextlib.suppress(OSError), path.open("a", encoding="ascii") as file:
        file.write(json.dumps({"peer": CALLER.get().get("peer"), **line, "message": message}, default=str) + "\n")
    return event


def _reword_event(_: Any, __: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
    """Begin a line of the terminal with the same words as that of the journal."""
    if wording := event.pop(WORDING, None):
        event["event"] = wording.opening
    return event


class _JournalRenderer:
    """Converts an event to fields of the journal, and adds this head and the caller."""

    def __init__(self, writer: JournalWriter, head_uid: str | None) -> None:
        self._writer = writer
        self._head_uid = head_uid

    def __call__(self, _: Any, method: str, event: MutableMapping[str, Any]) -> str:
        text = str(event.pop("event", ""))
        level = str(event.pop("level", method))
        trace = event.pop("exception", None)
        fields = journald.build_fields(text, level, event, SYSLOG_IDENTIFIER, trace)
        if event.get("head_uid") is None and self._head_uid is not None:
            fields += _identify_head("HEAD_UID", "HEAD_NAME", self._head_uid)
        if event.get("peer") is None and (peer := CALLER.get().get("peer")) is not None:
            fields += _identify_head("PEER", "PEER_NAME", str(peer))
        is_change = event.get("audit") and event.get("result") not in ("denied", "refused")
        quota = None if is_change or level == "debug" else _EVENT_QUOTAS.get(text, SUBJECT_QUOTA)
        self._writer.put(LogLine(text, level, subject_of(event), fields, quota))
        raise structlog.DropEvent

    def flush(self) -> None:
        self._writer.flush()


def _identify_head(uid_field: str, name_field: str, uid: str) -> journald.Fields:
    name = HEAD_NAMES.by_uid.get(uid)
    return [(uid_field, uid), (name_field, name)] if name else [(uid_field, uid)]


class _StructlogHandler(logging.Handler):
    """Logs the lines of libraries, for example the warnings of asyncio."""

    @override
    def emit(self, record: logging.LogRecord) -> None:
        exc_info = record.exc_info if record.exc_info and record.exc_info[0] else None
        structlog.get_logger().log(
            record.levelno, "Library message", library=record.name, text=record.getMessage(), exc_info=exc_info
        )


class Logging:
    """The logging of the process. Create it once."""

    def __init__(
        self,
        level: str,
        style: str,
        journal: str = journald.SOCKET,
        *,
        head_uid: str | None = None,
        copy: Path | None = None,
        adapt_command: Callable[[Command], object] | None = None,
    ) -> None:
        """Lines without a `head_uid` get this one. The file `copy` also gets the lines of the terminal.

        `adapt_command` replaces each command in the advice of a line.
        """
        self._adapt_command = adapt_command
        self.edit_line: Callable[[MutableMapping[str, Any]], None] = lambda _: None
        """May change each line before it is written, and log another one before it."""
        self._copy = copy
        self._head_uid = head_uid
        self._writer: JournalWriter | None = None
        if style == "journal" or (style == "auto" and journald.stderr_is_journal()):
            self._writer = JournalWriter(journal)
        handler = _StructlogHandler()
        logging.root.handlers[:] = [handler]
        logging.root.setLevel(logging.WARNING)
        logging.captureWarnings(capture=True)
        self.set_level(level)

    def set_level(self, level: str) -> None:
        """Log lines of this level and above."""
        shared: list[structlog.typing.Processor] = [
            structlog.processors.add_log_level,
            self._edit,
            add_request_fields,
            HEAD_NAMES,
            structlog.processors.format_exc_info,
        ]
        if self._adapt_command is not None:
            shared.insert(0, partial(_adapt_advice, self._adapt_command))
        if self._writer is not None:
            output: list[structlog.typing.Processor] = [_JournalRenderer(self._writer, self._head_uid)]
        else:
            colors = sys.stderr.isatty() and "NO_COLOR" not in os.environ
            stamp = structlog.processors.TimeStamper(fmt="%H:%M:%S", utc=False)
            copies = [partial(_append_json, self._copy)] if self._copy else []
            console = structlog.dev.ConsoleRenderer(colors=colors, pad_event_to=0)
            output = [_sanitize, stamp, *copies, _reword_event, console]
        structlog.configure(
            processors=[*shared, *output],
            wrapper_class=structlog.make_filtering_bound_logger(level),
            logger_factory=structlog.PrintLoggerFactory(sys.stderr),
            cache_logger_on_first_use=False,
        )

    def _edit(self, _: Any, __: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
        self.edit_line(event)
        return event

    @property
    def lost_lines(self) -> int:
        """The number of lines that did not reach the journal."""
        return self._writer.lost if self._writer is not None else 0

    @property
    def probe(self) -> Probe | None:
        """The probe of the journal. None if the lines go elsewhere."""
        return self._writer.probe if self._writer is not None else None

    def close(self) -> None:
        """Write the queued lines."""
        if self._writer is not None:
            self._writer.close()
