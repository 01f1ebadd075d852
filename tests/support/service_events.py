"""A supervisor without systemd, for tests that send the events of services themselves."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import AsyncMock

from agent.services.service_events import ServiceEvents


def supervisor_with(events: ServiceEvents) -> SimpleNamespace:
    """Return the part of a supervisor that GET /head/services/events uses."""
    return SimpleNamespace(events=events, wait_until_current=AsyncMock())
