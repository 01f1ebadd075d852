"""The maintenance lock of a head in a test."""

from collections.abc import Collection

from agent.base.clock import SystemClock
from agent.records.maintenance_lock import MaintenanceLock
from agent.records.record_store import RecordStore


def make_lock(store: RecordStore, gone: Collection[str] = ()) -> MaintenanceLock:
    """Return the lock. The heads in `gone` are down."""
    return MaintenanceLock(store, "a" * 32, SystemClock(), gone.__contains__)
