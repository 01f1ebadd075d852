"""What 0.17.0 has stored: a rollback point without a history."""

from datetime import UTC, datetime
from typing import Any

from agent.images.history.values import compute_digest, select_boot_fields
from agent.images.rollback.points import RollbackPoint, build_point
from agent.images.rollback.timeline_store import find_image
from agent.records.record import Kind
from agent.records.record_store import Put, RecordStore


async def change_as_0_17_0(store: RecordStore, name: str, **fields: Any) -> None:
    """Change a boot configuration with a point that names the values before, and without a version."""
    before = await store.get_by_name(Kind.BOOTCONFIG, name)
    assert before is not None
    after = before.body | fields
    image = await find_image(store, before.body)
    content = image.body.get("content") if image else None
    point = RollbackPoint(select_boot_fields(before.body), content, compute_digest(after))
    await store.commit(Put(before.kind, before.uid, after, name), build_point(before.uid, point, datetime.now(UTC)))
