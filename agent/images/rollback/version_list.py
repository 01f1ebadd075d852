"""The history of a boot configuration as the API shows it."""

from collections.abc import Sequence
from itertools import chain

from msgspec.structs import replace

from agent.base.errors import Conflict, Unavailable
from agent.images.history.stored_form import Version, parse_history
from agent.images.history.values import list_changed
from agent.images.rollback.former_files import FormerFileFinder
from agent.images.rollback.points import list_former_files
from agent.images.rollback.timeline import Timeline, find_obstacle
from agent.images.rollback.timeline_store import find_image, read_timeline, update_timeline
from agent.images.wire import BootVersion
from agent.records.record import Record
from agent.records.record_store import RecordStore


async def list_versions(store: RecordStore, uid: str, former: FormerFileFinder) -> list[BootVersion]:
    """Return the versions, the oldest first. It reads no file. Raises NotFound and Unavailable.

    A number that somebody has seen must keep its meaning. So it is stored first, or else it is left out.
    """
    try:
        timeline = await update_timeline(store, uid)
        last_stored = timeline.present.number
    except Conflict, Unavailable:
        timeline = await read_timeline(store, uid)
        last_stored = max((version.number for version in parse_history(timeline.history_record).versions), default=0)
    versions = timeline.history.versions
    listed = {one.number: _describe(timeline, one, await find_image(store, one.fields)) for one in versions}
    needed = {one.number: _list_filenames(timeline, one) for one in timeline.earlier if not listed[one.number].obstacle}
    gone = await former.list_gone(list(dict.fromkeys(chain(*needed.values()))))
    for number, filenames in needed.items():
        if not gone.isdisjoint(filenames):
            listed[number] = replace(listed[number], obstacle="file-gone")
    return [entry if number <= last_stored else replace(entry, number=None) for number, entry in listed.items()]


def hide_secrets(versions: Sequence[BootVersion]) -> list[BootVersion]:
    """Leave out the authors and the former command lines, from which a secret may have been removed on purpose."""
    return [replace(one, by=None, cmdline=one.cmdline if one.current else None) for one in versions]


def _list_filenames(timeline: Timeline, version: Version) -> list[str]:
    files = list_former_files(timeline.bootconfig.body, version.fields, version.content)
    return [file["filename"] for file in files.values()]


def _describe(timeline: Timeline, version: Version, image: Record | None) -> BootVersion:
    fields = version.fields
    previous = timeline.find(version.number - 1)  # After a gap, a comparison would blame its author for other changes.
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
