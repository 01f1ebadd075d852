"""A supervisor without systemd, for tests that send the events of services themselves."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

from agent.base.errors import NotFound
from agent.base.text.service_names import describe_unknown
from agent.services.table.events import ServiceEvents


def supervisor_with(events: ServiceEvents) -> SimpleNamespace:
    """Return the part of a supervisor that GET /head/services/events uses. It knows no aliases."""

    async def find_unit(name: str) -> str:
        raise NotFound(describe_unknown(name, ()))

    return SimpleNamespace(events=events, table=SimpleNamespace(find_unit=find_unit, wait_until_current=AsyncMock()))
