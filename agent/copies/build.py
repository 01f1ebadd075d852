"""Builds the transfers between heads, and the checks of this head's copies."""

from __future__ import annotations

from functools import partial
from typing import NamedTuple

from agent.base.state_file import JsonStateFile
from agent.copies.background.replicator import Replicator
from agent.copies.background.scrubber import Scrubber
from agent.copies.fetch import kept_files
from agent.copies.fetch.fetcher import Fetcher
from agent.copies.fetch.kept_files import KeptFiles
from agent.copies.fetch.partial_files import PartialFiles
from agent.copies.fetch.sources import PeerSources
from agent.copies.fetch.spare_copies import SpareFinder
from agent.copies.holders import routes as holder_routes
from agent.copies.holders.findings import holder_checks
from agent.copies.holders.inventory import OwnInventory
from agent.copies.holders.surveyor import STATE_FILE, HolderSurveyor
from agent.copies.jobs import CopyJobs
from agent.copies.local import checker
from agent.copies.local.catalog import FileCatalog
from agent.copies.local.checker import CopyChecker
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


class CopyTracking(NamedTuple):
    """What this head knows about its copies. The files need `kept` and `spares`, so this is built before them."""

    catalog: FileCatalog
    checker: CopyChecker
    parts: PartialFiles
    kept: KeptFiles
    spares: SpareFinder


class Copies(Feature, frozen=True, kw_only=True):
    """This head's copies of the files, and what it knows about those of the others."""

    own: OwnCopies
    scrubber: Scrubber
    replicator: Replicator
    jobs: CopyJobs
    surveyor: HolderSurveyor


def build_copy_tracking(runtime: Runtime, store: RecordStore, file_store: FileStore) -> CopyTracking:
    """Build what needs only the records and the disk."""
    config = runtime.live.config
    root, state = config.files.root, config.state.directory
    catalog, parts = FileCatalog(store, root), PartialFiles(runtime.disks, root, config.head.uid)
    checks = CopyChecker(runtime.disks, root, JsonStateFile(runtime.disks, state / checker.STATE_FILE), runtime.clock)
    kept = KeptFiles(
        catalog, checks, parts, JsonStateFile(runtime.disks, state / kept_files.STATE_FILE), runtime.live, runtime.clock
    )
    return CopyTracking(catalog, checks, parts, kept, SpareFinder(runtime.disks, catalog, checks, file_store, root))


def build_copies(
    runtime: Runtime,
    store: RecordStore,
    registry: HeadRegistry,
    peers: HttpPeerClient,
    heads: Heads,
    files: Files,
    records: CopyTracking,
) -> Copies:
    """Build the checks, the transfers and the inventory, with their routes and their loops."""
    live, clock, (catalog, checks, parts, kept, spares) = runtime.live, runtime.clock, records
    members, is_witness = lambda: registry.members, lambda: registry.is_witness
    own = OwnCopies(runtime.disks, catalog, checks, files.store, files.references, live)
    scrubber = Scrubber(own, catalog, checks, kept, live, clock)
    sources = PeerSources(peers, members, heads.service.observed_view)
    fetcher = Fetcher(runtime.disks, sources, spares, catalog, parts, live)
    service = CopyService(
        runtime.disks, catalog, checks, fetcher, parts, files.store, files.service.trash, own, is_witness, live
    )
    replicator = Replicator(service, catalog, checks, fetcher, kept, sources, runtime.loops)
    jobs = CopyJobs(service.progress, runtime.loops.jobs)
    own_files = OwnInventory(own.named_files, scrubber.inspect, replicator)
    state = JsonStateFile(runtime.disks, live.config.state.directory / STATE_FILE)
    inventory = HolderSurveyor(own_files, members, heads.service.observed_view, peers, state, live, clock)
    for follower in (scrubber, replicator, inventory):
        store.on_change(follower.on_change)
    return Copies(
        own=own,
        scrubber=scrubber,
        replicator=replicator,
        jobs=jobs,
        surveyor=inventory,
        routes=[
            *routes(service, jobs, own, spares),
            *holder_routes.routes(own_files, inventory, files.service.missing),
        ],
        checks=holder_checks(inventory, files.service.missing, catalog, is_witness, clock),
        metrics=[partial(copy_metrics, fetcher, scrubber, inventory, files.service.missing)],
        tasks=[
            partial(scrubber.run_first_readings, runtime.loops),
            partial(scrubber.run_verifications, runtime.loops),
            replicator.run_fetches,
            jobs.run,
            partial(inventory.run_surveys, runtime.loops),
            partial(inventory.run_saving, runtime.loops),
        ],
    )
