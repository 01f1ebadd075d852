"""Builds the boot directory, and the view of the sets on all heads."""

from __future__ import annotations

from functools import partial

from agent.boot.findings import boot_checks
from agent.boot.keeper import BootDisk, BootKeeper, find_faults
from agent.boot.metrics import boot_metrics
from agent.boot.routes import routes
from agent.boot.survey import SetSurvey
from agent.copies.build import Copies
from agent.feature import Feature, Runtime
from agent.heads.build import Heads
from agent.peers.client import HttpPeerClient
from agent.peers.head_registry import HeadRegistry
from agent.records.record_store import RecordStore


def build_boot_disk(runtime: Runtime) -> BootDisk | None:
    """Build what needs only the disk. The search for unused files needs it, so this is built before that."""
    config = runtime.live.config
    return BootDisk(runtime.disks, config.boot_directory, config.files.root) if config.boot_directory else None


def build_boot(
    runtime: Runtime,
    store: RecordStore,
    registry: HeadRegistry,
    peers: HttpPeerClient,
    heads: Heads,
    copies: Copies,
    disk: BootDisk | None,
) -> Feature:
    """A head without a boot directory still answers about those of the others."""
    live, clock, keeper = runtime.live, runtime.clock, None
    if disk:
        runtime.stack.callback(disk.close)
        faults = partial(find_faults, copies.own, copies.replicator)
        keeper = BootKeeper(disk, store, faults, lambda: registry.is_witness, live, clock)
        store.on_change(keeper.on_change)
        copies.own.on_change(keeper.wake)
    return Feature(
        routes=routes(SetSurvey(keeper, store, lambda: registry.members, heads.service.observed_view, peers, live)),
        checks=boot_checks(keeper, live),
        metrics=[partial(boot_metrics, keeper, clock)],
        tasks=[partial(keeper.run, runtime.loops)] if keeper else [],
    )
