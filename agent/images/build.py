"""Builds the records of images, boot configurations and repositories."""

from __future__ import annotations

from collections.abc import Mapping

from agent.feature import Feature, Runtime
from agent.files.file_service import FileService
from agent.images.object_types import object_records
from agent.images.routes import routes
from agent.records.record import Kind
from agent.records.record_schema import RecordSchema
from agent.records.record_store import RecordStore


class Images(Feature, frozen=True, kw_only=True):
    """The objects that refer to files."""

    schemas: Mapping[Kind, RecordSchema]


def build_images(runtime: Runtime, store: RecordStore, files: FileService) -> Images:
    """`files` tells whether the files of a changed object exist."""
    objects = object_records(store)
    return Images(
        schemas={kind: records.schema for kind, records in objects.items()},
        routes=routes(objects, files, runtime.live),
    )
