"""Builds the maintenance of the database: check, clean, backups, and saved records."""

from functools import partial

from agent.database.backups import BackupManager
from agent.database.checker import DatabaseChecker
from agent.database.cleaner import DatabaseCleaner
from agent.database.findings import database_checks
from agent.database.metrics import database_metrics
from agent.database.record_transfer import RecordTransfer
from agent.database.routes import routes
from agent.database.state_directory import StateDirectory
from agent.feature import Core, Feature, Periodic, Runtime
from agent.files.build import Files
from agent.files.unused.leftovers import LeftoverCleaner
from agent.heads.build import Heads
from agent.images.build import Images
from agent.peers.head_record import HEADS
from agent.records.record import Kind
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


def build_maintenance(runtime: Runtime, core: Core, heads: Heads, files: Files, images: Images) -> DatabaseMaintenance:
    """Build the check, the clean, the backups and the transfer of records, with their routes and their loops."""
    live = runtime.live
    clock = runtime.clock
    state = live.config.state.directory
    state_disk = StateDirectory(runtime.disks, state)
    schemas = {Kind.HEAD: HEADS, **images.schemas}
    backups = BackupManager(
        runtime.disks, core.records, state / "backups", live, clock, core.registry.load, files.service.missing
    )
    leftovers = LeftoverCleaner(files.service, files.references)
    cleaner = DatabaseCleaner(core.records, leftovers, backups, heads.lock, live, clock, core.is_witness)
    transfer = RecordTransfer(
        core.records,
        schemas,
        backups,
        core.registry.self_uid,
        clock,
        files.service.missing,
        lambda: live.config.boot_url,
    )

    periodic = [Periodic("backups", BACKUP_INTERVAL, backups.create_daily, delay=FIRST_BACKUP_DELAY)]
    if isinstance(core.records, SqliteStore):
        periodic.append(Periodic("database", REOPEN_INTERVAL, core.records.reopen_if_needed))
    return DatabaseMaintenance(
        backups=backups,
        state_disk=state_disk,
        routes=routes(
            cleaner, DatabaseChecker(core.records, cleaner, schemas), backups, transfer, heads.searching_peers
        ),
        checks=database_checks(backups, state_disk, clock),
        metrics=[partial(database_metrics, core.records, core.records.gate, backups)],
        periodic=periodic,
    )
