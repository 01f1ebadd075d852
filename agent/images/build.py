"""Builds the records of images, boot configurations and repositories."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from agent.base.state_file import JsonStateFile
from agent.copies.build import Copies
from agent.doctor.doctor import DoctorCheck
from agent.feature import Feature, Periodic, Runtime
from agent.files.build import Files
from agent.heads.build import Heads
from agent.images import content_routes, image_watch, modification_dates, pruned_records, rollback, usage_routes
from agent.images.dead_uploads import DeadUploads
from agent.images.file_roles import CHECK, RoleCheck
from agent.images.former_files import FormerFiles
from agent.images.image_peers import ask_needed_images, list_other_stores
from agent.images.image_usage import UsageService
from agent.images.metrics import image_metrics
from agent.images.object_types import object_records
from agent.images.pruner import Pruner
from agent.images.registrations import Registrations
from agent.images.routes import routes
from agent.images.uploads import Uploads
from agent.peers.head_registry import HeadRegistry
from agent.peers.messages import PeerClient
from agent.records.record import Kind
from agent.records.record_schema import RecordSchema
from agent.records.record_store import RecordStore


class Images(Feature, frozen=True, kw_only=True):
    """The objects that refer to files."""

    schemas: Mapping[Kind, RecordSchema]
    watch: image_watch.ImageWatch


def build_images(
    runtime: Runtime,
    store: RecordStore,
    registry: HeadRegistry,
    peers: PeerClient,
    heads: Heads,
    files: Files,
    copies: Copies,
) -> Images:
    """Build the objects, their uploads and their prunes."""
    live, clock, state = runtime.live, runtime.clock, runtime.live.config.state.directory
    objects = object_records(store)
    dead_uploads = DeadUploads(
        runtime.disks, live.config.files.root, store, files.references.recently_released, registry.self_uid
    )
    uploads = Uploads(runtime.disks, store, dead_uploads, copies.own, lambda: registry.is_witness, live)
    registrations = Registrations(
        copies.own, lambda: sum(not one.witness for one in registry.members.heads.values()) > 1
    )
    dates = modification_dates.ModificationDates(
        JsonStateFile(runtime.disks, state / modification_dates.STATE_FILE), clock
    )
    ages = JsonStateFile(runtime.disks, state / image_watch.STATE_FILE)
    watch = image_watch.ImageWatch(
        store, files.references, files.service.totals, ages, lambda: registry.members, live, clock
    )
    usage = UsageService(watch, files.service, files.references, clock)
    files.service.on_scan(usage.measure_store)
    pruned = pruned_records.PrunedRecords(state / pruned_records.DIRECTORY)
    ask = partial(ask_needed_images, peers, lambda: registry.members, heads.peer_status)
    pruner = Pruner(
        runtime.disks,
        usage,
        objects[Kind.IMAGE],
        store,
        files.references,
        files.service,
        copies.surveyor,
        heads.lock,
        pruned,
        live,
        ask,
    )
    others = partial(list_other_stores, lambda: registry.members, heads.peer_status)
    former = FormerFiles(runtime.disks, live.config.files.root, files.service, peers, others)
    return Images(
        schemas={kind: records.schema for kind, records in objects.items()},
        watch=watch,
        routes=[
            *routes(runtime.disks, objects, files.service, registrations, live),
            *content_routes.routes(
                runtime.disks, objects, uploads, copies.own, registrations, dates, files.service, live
            ),
            *usage_routes.routes(usage, pruner),
            *rollback.routes(rollback.Rollbacks(runtime.disks, store, objects, files.service, former, live), former),
        ],
        checks=[DoctorCheck(CHECK, RoleCheck(runtime.disks, store, files.references, live.config.files.root).examine)],
        metrics=[partial(image_metrics, watch, usage)],
        periodic=[
            Periodic(
                "unused images",
                image_watch.INTERVAL,
                watch.keep_watching,
                watch.changed,
                image_watch.FIRST_DELAY,
                may_wait=True,
            )
        ],
        tasks=[partial(dead_uploads.run, runtime.loops)],
    )
