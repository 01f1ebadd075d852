"""Who may read the journal of services through the agent."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from agent.base.errors import Forbidden
from agent.services.routes import read_journal
from agent.web.request.context import Caller


async def test_the_address_of_a_head_does_not_open_the_journal() -> None:
    request = SimpleNamespace(caller=Caller(local=False, address="::1", authenticated_by="address"))
    with pytest.raises(Forbidden, match="needs the certificate of a head"):
        await read_journal.bind(None, None).handler(request)
