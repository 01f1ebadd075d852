"""Metrics of the database and its backups."""

import asyncio
from collections.abc import AsyncIterator
from datetime import datetime

from prometheus_client.metrics_core import Metric

from agent.database.backups import BackupManager
from agent.records.commit_gate import CommitGate
from agent.records.record_store import RecordStore
from agent.web.metrics.exposition import await_or_none, counter, gauge, histogram


async def database_metrics(store: RecordStore, gate: CommitGate, manager: BackupManager) -> AsyncIterator[Metric]:
    """Yield the state of the database, its commits, and the backups on this head."""
    size, backups = await asyncio.gather(await_or_none(store.size()), await_or_none(manager.list_backups()))
    age = store.staleness
    yield gauge("database_info", "Always 1. The label is sqlite or etcd.", {store.backend: 1}, "engine")
    yield gauge("database_usable", "1 if the database accepts writes.", store.problem is None)
    yield gauge("database_size_bytes", "Size on disk. For etcd, the size of one member.", size)
    yield gauge("database_revision", "Newest revision that this head knows.", store.revision)
    yield gauge("database_stale_seconds", "Age of the data that reads return. 0 if it is current.", age or 0.0)
    yield gauge(
        "database_quorum",
        "1 if etcd has a quorum. SQLite has no series.",
        age is None if store.backend == "etcd" else None,
    )
    yield histogram(
        "database_commit_duration_seconds",
        "Duration of commits, until they are on disk. For etcd, on the disks of a quorum.",
        {(): gate.durations},
    )
    yield counter(
        "database_commit_failures_total",
        "Commits that failed because the database was not available.",
        gate.failures,
    )
    yield gauge("database_backups", "Number of backups on this head.", None if backups is None else len(backups))
    yield gauge(
        "database_backup_bytes",
        "Size of the backups on this head.",
        None if backups is None else sum(backup.bytes for backup in backups),
    )
    yield gauge(
        "database_last_backup_timestamp_seconds",
        "Time of the newest backup on this head.",
        datetime.fromisoformat(backups[0].made).timestamp() if backups else None,
    )
