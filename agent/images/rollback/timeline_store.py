"""Reads the timelines of boot configurations, and writes their versions. Each function raises Unavailable."""

import asyncio
from collections.abc import Callable, Sequence
from datetime import UTC, datetime

from msgspec.structs import replace

from agent.base.errors import Conflict, NotFound, PreconditionFailed
from agent.images.history.stored_form import build_history_put, history_uid, parse_history
from agent.images.history.values import list_changed
from agent.images.rollback.points import point_uid
from agent.images.rollback.timeline import Timeline, build_first_version, find_obstacle
from agent.log.sentence import format_caller
from agent.log.setup import CALLER
from agent.records.record import Kind, Record
from agent.records.record_collection import find_record, retry_on_stale_revision
from agent.records.record_schema import Body
from agent.records.record_store import ABSENT, Change, Delete, Put, RecordStore, split_into_commits


async def find_image(store: RecordStore, fields: Body) -> Record | None:
    """Return the image that a boot configuration or a version names."""
    key = fields.get("image")
    return await find_record(store, Kind.IMAGE, key) if isinstance(key, str) else None


def name_author() -> str | None:
    """Return who has sent the present request, as the audit line says it."""
    caller = CALLER.get()
    return format_caller(caller) if caller else None


async def read_timeline(store: RecordStore, uid: str) -> Timeline:
    """Return the timeline of a boot configuration. Raises NotFound."""
    # The boot configuration comes last. If it were older than its history, its values would pass for a new version.
    history = await store.get(Kind.RELEASE, history_uid(uid))
    point = await store.get(Kind.RELEASE, point_uid(uid))
    bootconfig = await store.get(Kind.BOOTCONFIG, uid)
    if bootconfig is None:
        raise NotFound(f"no bootconfig has the uid {uid!r}")
    timeline = Timeline.of(bootconfig, await find_image(store, bootconfig.body), history, point)
    refused = filter(timeline.find_refusal, timeline.earlier)
    repaired = [one for one in refused if find_obstacle(one, await find_image(store, one.fields)) == "image-changed"]
    return replace(timeline, repaired=repaired)


async def update_timeline(store: RecordStore, uid: str, edit: Callable[[Timeline], Timeline] | None = None) -> Timeline:
    """Store the versions that no change has recorded, and the result of `edit`. It writes only if something is new.

    Raises NotFound, and Conflict (`busy`).
    """

    async def attempt() -> Timeline:
        timeline = await read_timeline(store, uid)
        if edit:
            timeline = edit(timeline)
        try:
            for batch in split_into_commits(timeline.build_update(datetime.now(UTC))):
                await store.commit(*batch)
        except (Conflict, NotFound) as err:  # Another write has created or deleted one of the records.
            raise PreconditionFailed(err.message) from err
        return timeline

    return await retry_on_stale_revision(attempt)


async def record_replaced(store: RecordStore, backup: Sequence[Record]) -> None:
    """Store the present versions that the restore of these records would replace without a trace."""
    wanted = {record.uid: record.body for record in backup if record.kind is Kind.BOOTCONFIG}
    for bootconfig in await store.list_records(Kind.BOOTCONFIG):
        if bootconfig.uid in wanted and list_changed(bootconfig.body, wanted[bootconfig.uid]):
            await update_timeline(store, bootconfig.uid)


def build_restored_histories(backup: Sequence[Record], now: datetime) -> list[Put]:
    """Return the histories of the boot configurations in a backup. Each yields to one that exists."""
    marks = {record.uid: record for record in backup if record.kind is Kind.RELEASE}
    histories = {
        one.uid: parse_history(marks.get(history_uid(one.uid))) for one in backup if one.kind is Kind.BOOTCONFIG
    }
    return [build_history_put(uid, history, now, ABSENT) for uid, history in histories.items() if history.versions]


async def list_version_writes(
    store: RecordStore, uid: str, before: Body | None, after: Body | None, *, is_rollback: bool = False
) -> Sequence[Change]:
    """Return the point and the history for the creation, the change or the deletion of a boot configuration."""
    now = datetime.now(UTC)
    if after is None:
        marks = [await store.get(Kind.RELEASE, mark) for mark in (point_uid(uid), history_uid(uid))]
        return [Delete(mark.kind, mark.uid) for mark in marks if mark]
    if before is not None and not list_changed(before, after):
        return []
    image = await find_image(store, after)
    if before is None:
        stale_point = await store.get(Kind.RELEASE, point_uid(uid))
        return [build_first_version(uid, after, image, stale_point, now, name_author())]
    timeline = await read_timeline(store, uid)
    return await asyncio.to_thread(timeline.build_change, after, image, now, name_author(), is_rollback=is_rollback)
