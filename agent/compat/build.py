"""Builds the work that an upgrade from an earlier release leaves."""

from agent.cluster.lifecycle.database_manager import DatabaseManager
from agent.compat.upgraded_records import UpgradedRecords
from agent.doctor.doctor import DoctorCheck
from agent.feature import Core, Feature, Periodic, Runtime

UPGRADE_INTERVAL = 60.0
"""Seconds. What an upgrade waits for runs the loop at once."""


class Upgrade(Feature, frozen=True, kw_only=True):
    """What remains of an earlier release."""

    records: UpgradedRecords


async def build_upgrade(runtime: Runtime, core: Core, database: DatabaseManager) -> Upgrade:
    """Look for old databases, and add their objects if that is possible at once."""
    upgraded = UpgradedRecords(
        runtime.disks,
        runtime.live.config,
        core.records,
        database.membership_directory,
        core.members,
        database.identity,
        runtime.clock,
    )
    await upgraded.start()
    return Upgrade(
        records=upgraded,
        checks=[DoctorCheck("upgrade", upgraded.check)],
        periodic=[Periodic("upgrade", UPGRADE_INTERVAL, upgraded.reconcile, wake=upgraded.changed)],
    )
