"""The SQLite store passes the tests of every record store."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from agent.records.sqlite.store import SqliteStore
from tests.contracts.store import StoreContract, StoreEngineContract
from tests.support.machine.disks import DISKS


@pytest.fixture
async def store(tmp_path: Path) -> AsyncIterator[SqliteStore]:
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as opened:
        yield opened


class TestStore(StoreContract):
    """Records."""


class TestEngine(StoreEngineContract):
    """Checks, backups, restores."""
