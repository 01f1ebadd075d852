"""The fake store keeps the contract of the real ones."""

import pytest

from tests.contracts.store import StoreContract, StoreEngineContract
from tests.support.fakes.memory_store import MemoryStore


@pytest.fixture
def store() -> MemoryStore:
    return MemoryStore()


class TestStore(StoreContract):
    """Records."""


class TestEngine(StoreEngineContract):
    """Checks, backups, restores."""
