"""Who may read the journal of services through the agent."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.base.errors import Forbidden, Unavailable
from agent.services.journal.reader import check_readable
from agent.services.routes import read_journal
from agent.web.request.context import Caller


async def test_the_address_of_a_head_does_not_open_the_journal() -> None:
    request = SimpleNamespace(caller=Caller(local=False, address="::1", authenticated_by="address"))
    with pytest.raises(Forbidden, match="needs the certificate of a head"):
        await read_journal.bind(None, None).handler(request)


async def test_an_agent_that_sees_no_journal_points_at_its_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(Unavailable, match=r"journalctl -n 5.*namei -l /var/log/journal"):
        await check_readable(user_units=False)
