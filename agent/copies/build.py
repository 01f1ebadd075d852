"""Builds the transfers between heads, and the checks of this head's copies."""

from __future__ import annotations

from functools import partial
from typing import NamedTuple

from agent.base.state_file import JsonStateFile
from agent.copies.background.replicator import Replicator
from agent.copies.background.scrubber import Reader
from agent.copies.fetch import kept_files
from agent.copies.fetch.fetcher import Fetcher
from agent.copies.fetch.kept_files import KeptFiles
from agent.copies.fetch.partial_files import Parts
from agent.copies.fetch.sources import Sources
from agent.copies.fetch.spare_copies import Spares
from agent.copies.holders import routes as holder_routes
from agent.copies.holders.findings import holder_checks
from agent.copies.holders.inventory import OwnFiles
from agent.copies.holders.surveyor import STATE_FILE, CopyInventory
from agent.copies.jobs import Jobs
from agent.copies.local import checker
from agent.copies.local.catalog import Catalog
from agent.copies.local.checker import Checker
from agent.copies.local.own_copies import OwnCopies
from agent.copies.metrics import copy_metrics
from agent.copies.routes import routes
from agent.copies.service import CopyService
from agent.feature import Feature, Runtime
from agent.files.build import Files
from agent.files.file_store import FileStore
from agent.heads.build import Heads
from agent.peers.client import HttpPeerClient
from agent.peers.head_registry import HeadRegistry
from agent.records.record_store import RecordStore


class CopyRecords(NamedTuple):
    """What this head knows about its copies. The files need `kept` and `spares`, so this is built before them."""

    catalog: Catalog
    checker: Checker
    parts: Parts
    kept: KeptFiles
    spares: Spares


class Copies(Feature, frozen=True, kw_only=True):
    """This head's copies of the files, and what it knows about those of the others."""

    own: OwnCopies
    reader: Reader
    transfers: Replicator
    jobs: Jobs
    inventory: CopyInventory


def build_copy_records(runtime: Runtime, store: RecordStore, file_store: FileStore) -> CopyRecords:
    """Build what needs only the records and the disk."""
    config = runtime.live.config
    root, state = config.files.root, config.state.directory
    catalog, parts = Catalog(store, root), Parts(runtime.disks, root, config.head.uid)
    checks = Checker(runtime.disks, root, JsonStateFile(runtime.disks, state / checker.STATE_FILE), runtime.clock)
    kept = KeptFiles(
        catalog, checks, parts, JsonStateFile(runtime.disks, state / kept_files.STATE_FILE), runtime.live, runtime.clock
    )
    return CopyRecords(catalog, checks, parts, kept, Spares(runtime.disks, catalog, checks, file_store, root))


def build_copies(
    runtime: Runtime,
    store: RecordStore,
    registry: HeadRegistry,
    peers: HttpPeerClient,
    heads: Heads,
    files: Files,
    records: CopyRecords,
) -> Copies:
    """Build the checks, the transfers and the inventory, with their routes and their loops."""
    live, clock, (catalog, checks, parts, kept, spares) = runtime.live, runtime.clock, records
    members, is_witness = lambda: registry.members, lambda: registry.is_witness
    own = OwnCopies(runtime.disks, catalog, checks, files.store, files.references, live)
    reader = Reader(own, catalog, checks, kept, live, clock)
    sources = Sources(peers, members, heads.service.observed_view)
    fetcher = Fetcher(runtime.disks, sources, spares, catalog, parts, live)
    service = CopyService(
        runtime.disks, catalog, checks, fetcher, parts, files.store, files.service.trash, own, is_witness, live
    )
    replicator = Replicator(service, catalog, checks, fetcher, kept, sources, runtime.loops)
    jobs = Jobs(service.progress, runtime.loops.jobs)
    own_files = OwnFiles(own.named_files, reader.look, replicator)
    state = JsonStateFile(runtime.disks, live.config.state.directory / STATE_FILE)
    inventory = CopyInventory(own_files, members, heads.service.observed_view, peers, state, live, clock)
    for follower in (reader, replicator, inventory):
        store.on_change(follower.on_change)
    return Copies(
        own=own,
        reader=reader,
        transfers=replicator,
        jobs=jobs,
        inventory=inventory,
        routes=[
            *routes(service, jobs, own, spares),
            *holder_routes.routes(own_files, inventory, files.service.missing),
        ],
        checks=holder_checks(inventory, files.service.missing, catalog, is_witness, clock),
        metrics=[partial(copy_metrics, fetcher, reader, inventory, files.service.missing)],
        tasks=[
            partial(reader.run_first_readings, runtime.loops),
            partial(reader.run_verifications, runtime.loops),
            replicator.run_fetches,
            jobs.run,
            partial(inventory.run_surveys, runtime.loops),
            partial(inventory.run_saving, runtime.loops),
        ],
    )
