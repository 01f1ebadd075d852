"""Builds the work that an upgrade from an earlier release leaves."""

from __future__ import annotations

from agent.cluster.lifecycle.database_manager import DatabaseManager
from agent.compat.upgraded_records import UpgradedRecords
from agent.doctor.doctor import DoctorCheck
from agent.feature import Feature, Periodic, Runtime
from agent.peers.head_registry import HeadRegistry

UPGRADE_INTERVAL = 60.0
"""Seconds. What an upgrade waits for runs the loop at once."""


class Upgrade(Feature, frozen=True, kw_only=True):
    """What remains of an earlier release."""

    records: UpgradedRecords


async def build_upgrade(runtime: Runtime, database: DatabaseManager, registry: HeadRegistry) -> Upgrade:
    """Look for old databases, and add their objects if that is possible at once."""
    records = UpgradedRecords(
        runtime.disks,
        runtime.live.config,
        database.store,
        database.membership_directory,
        lambda: registry.members,
        database.identity,
        runtime.clock,
    )
    await records.start()
    return Upgrade(
        records=records,
        checks=[DoctorCheck("upgrade", records.check)],
        periodic=[Periodic("upgrade", UPGRADE_INTERVAL, records.reconcile, wake=records.changed)],
    )
