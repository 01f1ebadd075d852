"""A restore brings no record that another head cannot read."""

from __future__ import annotations

from pathlib import Path

import pytest

from agent.base.errors import Conflict
from agent.records.record import Kind
from agent.records.record_store import Delete, Put
from tests.database.database_services import DatabaseServices, uid


async def test_a_backup_with_a_new_form_of_a_repository_waits_for_the_last_head(tmp_path: Path) -> None:
    services = DatabaseServices(tmp_path)
    await services.store.commit(Put(Kind.REPO, uid(1), {"name": "r", "disable": [True]}, "r"))
    backup = await services.backups.create()
    await services.store.commit(Delete(Kind.REPO, uid(1)), Put(Kind.HEAD, uid(2), {"version": "0.3.0"}))
    for attempt in (services.backups.plan_restore, services.backups.restore):
        with pytest.raises(Conflict) as refused:
            await attempt(backup.name)
        assert refused.value.code == "version"
    assert await services.store.list_records(Kind.REPO) == []
