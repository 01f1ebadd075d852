"""The record collections of the objects, with the further writes that go into the commit of each change."""

import asyncio
from collections.abc import Mapping
from datetime import UTC, datetime
from functools import partial

from agent.files.objects.links import LINK_FIELDS, pin_links
from agent.files.references.roots.released_names import build_change_releases
from agent.images.objects.schemas import SCHEMAS
from agent.images.references.use_marks import build_change_traces
from agent.images.rollback.timeline_store import list_version_writes
from agent.records.record import Kind, Record
from agent.records.record_collection import RecordCollection, build_put
from agent.records.record_schema import Body
from agent.records.record_store import Put, RecordStore


def object_records(store: RecordStore, *, for_rollbacks: bool = False) -> Mapping[Kind, RecordCollection]:
    """Return the record collection of each kind of object. `for_rollbacks` marks each change as a rollback."""
    related_writes = partial(_list_related_writes, store)
    version_writes = partial(list_version_writes, store, is_rollback=for_rollbacks)
    return {
        schema.kind: RecordCollection(
            store,
            schema,
            implied=build_change_traces,
            related_writes=related_writes,
            trailing_writes=version_writes if schema.kind is Kind.BOOTCONFIG else None,
        )
        for schema in SCHEMAS
    }


async def _list_related_writes(store: RecordStore, before: Record, after: Body) -> list[Put]:
    """Return the writes that keep links valid after a rename."""
    return await _pin_links_to(store, before) if after.get("name") != before.name else []


async def _pin_links_to(store: RecordStore, renamed: Record) -> list[Put]:
    """Return the writes that replace the object's name by its uid in all links, also in those of frozen objects."""
    uids = {(str(renamed.kind), renamed.name or ""): renamed.uid}
    linking = [(schema, await store.list_records(schema.kind)) for schema in SCHEMAS if schema.kind in LINK_FIELDS]
    if not renamed.name:
        return []

    def build_writes() -> list[Put]:
        writes: list[Put] = []
        for schema, records in linking:
            for record in records:
                body = pin_links(record.kind, record.body, uids)
                # The commit already has a write of the renamed object.
                is_renamed = (record.kind, record.uid) == (renamed.kind, renamed.uid)
                if body != record.body and not is_renamed:
                    writes += build_change_releases(record, body, datetime.now(UTC))
                    writes.append(build_put(schema, record.uid, body, record.revision))
        return writes

    return await asyncio.to_thread(build_writes)
