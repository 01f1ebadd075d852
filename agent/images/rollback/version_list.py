"""The history of a boot configuration as the API shows it."""

from collections.abc import Sequence

from msgspec.structs import replace

from agent.base.errors import Conflict, Unavailable
from agent.images.history.stored_form import Version, parse_history
from agent.images.history.values import list_changed
from agent.images.rollback.timeline import Timeline, find_obstacle
from agent.images.rollback.timeline_store import find_image, read_timeline, update_timeline
from agent.images.wire import BootVersion
from agent.records.record import Record
from agent.records.record_store import RecordStore


async def list_versions(store: RecordStore, uid: str) -> list[BootVersion]:
    """Return the versions, the oldest first. It reads no file, and asks no head. Raises NotFound and Unavailable.

    A number that somebody has seen must keep its meaning. So it is stored first, or else it is left out.
    """
    try:
        timeline = await update_timeline(store, uid)
        last_stored = timeline.present.number
    except Conflict, Unavailable:
        timeline = await read_timeline(store, uid)
        last_stored = max((version.number for version in parse_history(timeline.history_record).versions), default=0)
    listed = []
    previous = None
    for version in timeline.history.versions:
        entry = _describe(timeline, version, previous, await find_image(store, version.fields))
        listed.append(entry if version.number <= last_stored else replace(entry, number=None))
        previous = version
    return listed


def hide_secrets(versions: Sequence[BootVersion]) -> list[BootVersion]:
    """Leave out the authors and the former command lines, from which a secret may have been removed on purpose."""
    return [replace(one, by=None, cmdline=one.cmdline if one.current else None) for one in versions]


def _describe(timeline: Timeline, version: Version, previous: Version | None, image: Record | None) -> BootVersion:
    fields = version.fields
    refusal = timeline.find_refusal(version)
    return BootVersion(
        number=version.number,
        at=version.at,
        by=version.by,
        current=version is timeline.present,
        changed=list_changed(previous.fields if previous else {}, fields),
        kernel=fields["kernel"],
        initramfs=fields["initramfs"],
        image=fields["image"],
        image_name=image.name if image else version.image_name,
        cmdline=fields["cmdline"] or "",
        refused=refusal.reason if refusal else None,
        obstacle=find_obstacle(version, image),
    )
