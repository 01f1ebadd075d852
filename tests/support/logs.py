"""The log lines that something writes, as dictionaries."""

import contextlib
from collections.abc import Iterator, MutableMapping
from typing import Any

import structlog

from agent.log.head_names import HEAD_NAMES
from agent.log.setup import add_request_fields
from tests.support.bugs import note_event


@contextlib.contextmanager
def log_lines() -> Iterator[list[MutableMapping[str, Any]]]:
    """Collect every line that is logged in the meantime, whatever its level."""
    before = structlog.get_config()
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger("debug"))
    try:
        with structlog.testing.capture_logs(processors=[add_request_fields, note_event, HEAD_NAMES]) as lines:
            yield lines
    finally:
        structlog.configure(**before)
