"""Replaces this head's etcd member if it has other records than the majority."""

from __future__ import annotations

import structlog

from agent.base.advice import ctl
from agent.cluster.member.divergence_check import DivergenceCheck
from agent.cluster.membership.database_manager import DatabaseManager
from agent.database.backups import BackupManager
from agent.feature import Runtime
from agent.peers.head_registry import HeadRegistry
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.store import EtcdStore

log = structlog.get_logger()


async def restart_if_diverged(
    runtime: Runtime, database: DatabaseManager, registry: HeadRegistry, check: DivergenceCheck, backups: BackupManager
) -> None:
    """Back up and discard this head's etcd member if it differs from the majority. Raises Conflict or Unavailable.

    After the restart the agent reads the records from the other heads, and they replace the member.
    """
    live, clock, uid = runtime.live, runtime.clock, registry.self_uid
    assert database.etcd is not None
    url = await check.find_diverged_url(database.etcd.cluster.listed)
    if url is None:
        return
    # The agent's own cache may have the records of another member.
    client = EtcdClient([url], database.tls, clock)
    try:
        async with (
            EtcdStore.open(runtime.disks, client, uid, clock) as store,
            backups.exclusive("back up a member of the database"),
        ):
            directory = live.config.state.directory / "backups"
            backup = await BackupManager(runtime.disks, store, directory, live, clock, registry.load).write()
    finally:
        await client.close()
    log.error(
        "Database member differs from the majority: it is replaced by a new one",
        backup=backup.name,
        todo=f"if this head had the right records, run here: {ctl('database', 'restore', backup.name, root=True)}",
    )
    await database.etcd_unit.stop()
    await runtime.disks.state.run(database.membership_directory.remove_member_data)
    runtime.restart()
