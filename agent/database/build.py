"""Builds the maintenance of the database: check, clean, backups, and saved records."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from agent.base.state_directory import StateDirectory
from agent.database.backups import BackupManager
from agent.database.checker import DatabaseChecker
from agent.database.cleaner import DatabaseCleaner
from agent.database.findings import database_checks
from agent.database.metrics import database_metrics
from agent.database.record_transfer import RecordTransfer
from agent.database.routes import routes
from agent.feature import Feature, Periodic, Runtime
from agent.files.build import Files
from agent.files.unused.leftovers import LeftoverCleaner
from agent.peers.head_record import HEADS
from agent.peers.head_registry import HeadRegistry
from agent.records.etcd.store import EtcdStore
from agent.records.maintenance_lock import MaintenanceLock
from agent.records.record import Kind
from agent.records.record_schema import RecordSchema
from agent.records.sqlite.store import SqliteStore

BACKUP_INTERVAL = 3600.0
"""Seconds between two checks whether the daily backup is due."""
FIRST_BACKUP_DELAY = 60.0
"""Seconds after the start. A machine that boots is busy, and its clock may not be synchronized yet."""
REOPEN_INTERVAL = 5.0
"""Seconds. No event reports that a disk has space again."""


class DatabaseMaintenance(Feature, frozen=True, kw_only=True):
    """The maintenance of the database."""

    backups: BackupManager
    state_disk: StateDirectory


def build_maintenance(
    runtime: Runtime,
    store: SqliteStore | EtcdStore,
    registry: HeadRegistry,
    lock: MaintenanceLock,
    files: Files,
    object_schemas: Mapping[Kind, RecordSchema],
) -> DatabaseMaintenance:
    """`object_schemas` are those of images, boot configurations and repositories."""
    live, clock, state = runtime.live, runtime.clock, runtime.live.config.state.directory
    state_disk = StateDirectory(runtime.disks, state)
    schemas = {Kind.HEAD: HEADS, **object_schemas}
    backups = BackupManager(runtime.disks, store, state / "backups", live, clock, registry.load)
    leftovers = LeftoverCleaner(files.service, files.references)
    cleaner = DatabaseCleaner(store, leftovers, backups, lock, live, clock, lambda: registry.is_witness)
    transfer = RecordTransfer(
        store, schemas, backups, registry.self_uid, clock, files.service.missing, lambda: live.config.boot_url
    )

    periodic = [Periodic("backups", BACKUP_INTERVAL, backups.create_daily, delay=FIRST_BACKUP_DELAY)]
    if isinstance(store, SqliteStore):
        periodic.append(Periodic("database", REOPEN_INTERVAL, store.reopen_if_needed))
    return DatabaseMaintenance(
        backups=backups,
        state_disk=state_disk,
        routes=routes(cleaner, DatabaseChecker(store, cleaner, schemas), backups, transfer),
        checks=database_checks(backups, state_disk, clock),
        metrics=[partial(database_metrics, store, store.gate, backups)],
        periodic=periodic,
    )
