"""Builds the file store: its references, the search for unused files, and the trash."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from agent.base.state_file import JsonStateFile
from agent.doctor.doctor import DoctorCheck
from agent.feature import Feature, Runtime
from agent.files import boot_needs, failures
from agent.files.disk.dev_store import TrustingFileStore
from agent.files.disk.local_store import LocalFileStore
from agent.files.failures import FileFailures
from agent.files.file_store import FileStore, ObjectSource
from agent.files.findings import file_checks
from agent.files.metrics import file_metrics
from agent.files.platform import objects as platform_objects
from agent.files.platform.client import PlatformClient
from agent.files.platform.objects import PlatformObjects, references_unknown_reason
from agent.files.references.roots.record_objects import RecordObjects
from agent.files.references.service import References
from agent.files.references.texts import memory as text_memory
from agent.files.references.texts.other_heads import OtherHeads
from agent.files.routes import routes
from agent.files.trash.service import SelectSpares
from agent.files.unused.file_service import FileService
from agent.heads.build import Heads
from agent.peers.head_registry import HeadRegistry
from agent.peers.messages import PeerClient
from agent.records.record_store import RecordStore


class Files(Feature, frozen=True, kw_only=True):
    """The files of this head."""

    store: FileStore
    service: FileService
    references: References


def build_file_store(runtime: Runtime) -> FileStore:
    """Build the access to the files. The spare copies need it, and the trash needs those."""
    store_type = TrustingFileStore if runtime.live.mode.trusts_every_filesystem else LocalFileStore
    file_store = store_type(runtime.disks, runtime.live.config.files.root)
    runtime.stack.callback(file_store.close)
    return file_store


def build_files(
    runtime: Runtime,
    store: RecordStore,
    registry: HeadRegistry,
    peers: PeerClient,
    heads: Heads,
    file_store: FileStore,
    other_sources: Sequence[ObjectSource],
    select_spares: SelectSpares,
    clock_is_synchronized: Callable[[], Awaitable[bool]],
) -> Files:
    """`other_sources` keep files, as the records and the platform do."""
    live, clock, state = runtime.live, runtime.clock, runtime.live.config.state.directory
    client = PlatformClient(runtime.disks, live, clock)

    def has_reliable_leases() -> bool:
        return file_store.has_reliable_leases

    platform_state = JsonStateFile(runtime.disks, state / platform_objects.STATE_FILE)
    platform = PlatformObjects(
        client.fetch_objects, file_store.stat_files, platform_state, live, clock, has_reliable_leases
    )
    references = References(
        runtime.disks,
        [RecordObjects(store, live, clock, clock_is_synchronized, has_reliable_leases), platform, *other_sources],
        lambda: references_unknown_reason(live.config),
        file_store,
        JsonStateFile(runtime.disks, state / text_memory.STATE_FILE),
        live,
        clock,
        OtherHeads(peers, lambda: registry.members, heads.peer_status),
    )
    service = FileService(
        file_store,
        references,
        heads.lock,
        live,
        runtime.loops,
        clock,
        clock_is_synchronized,
        select_spares,
        failures=FileFailures(file_store, JsonStateFile(runtime.disks, state / failures.STATE_FILE)),
    )
    store.on_change(references.on_change)
    store.on_change(service.on_change)
    needs = boot_needs.BootNeeds(file_store, references, live.config.files.root, lambda: registry.is_witness)
    return Files(
        store=file_store,
        service=service,
        references=references,
        routes=routes(runtime.disks, service, references, platform, live),
        checks=[
            *file_checks(runtime.disks, service, client, platform, lambda: registry.is_witness, live, clock),
            DoctorCheck(boot_needs.CHECK, needs.examine),
        ],
        metrics=[partial(file_metrics, service, live, clock)],
        tasks=[service.run_scans, service.run_trash, partial(service.failures.run, runtime.loops)],
    )
