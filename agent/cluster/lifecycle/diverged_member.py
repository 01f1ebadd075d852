"""Replaces this head's etcd member if it has other records than the majority."""

import structlog

from agent.base.text.advice import Message, Worded, ctl
from agent.cluster.etcd_member.divergence_check import DivergenceCheck
from agent.cluster.lifecycle.database_manager import DatabaseManager
from agent.database.backups import BackupManager
from agent.feature import Runtime
from agent.peers.head_registry import HeadRegistry
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.store import EtcdStore
from agent.records.wire import Backup

log = structlog.get_logger()


async def restart_if_diverged(
    runtime: Runtime, database: DatabaseManager, registry: HeadRegistry, check: DivergenceCheck, backups: BackupManager
) -> None:
    """Back up and discard this head's etcd member if it differs from the majority. Raises Conflict or Unavailable.

    After the restart the agent reads the records from the other heads, and they replace the member.
    """
    assert database.etcd is not None
    url = await check.find_diverged_url(database.etcd.cluster.listed)
    if url is None:
        return
    # The claim also covers the removal, because a recovery or a leave would read the member's data.
    async with backups.exclusive("replace an etcd member") as claim:
        backup = await _back_up_member(runtime, database, registry, url)
        await backups.mark_overwritten(backup)
        log.error(
            "Database member differs from the majority: it is replaced by a new one",
            backup=backup.name,
            todo=Worded(
                Message(
                    t"if this head had the right records, and later changes may be discarded, run here: "
                    t"{ctl('database', 'restore', backup.name, root=True)}"
                )
            ),
        )
        await database.etcd_unit.shut_down(database.membership_directory.remove_member_data)
        claim.keep()
    runtime.restart()


async def _back_up_member(runtime: Runtime, database: DatabaseManager, registry: HeadRegistry, url: str) -> Backup:
    """Back up the member at `url`. The agent's own cache may have the records of another member."""
    clock = runtime.clock
    client = EtcdClient([url], database.tls, clock)
    try:
        async with EtcdStore.open(runtime.disks, client, registry.self_uid, clock) as store:
            directory = runtime.live.config.state.directory / "backups"
            return await BackupManager(runtime.disks, store, directory, runtime.live, clock, registry.load).write()
    finally:
        await client.close()
