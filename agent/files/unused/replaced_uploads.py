"""Finds the uploads that a newer upload has replaced. Pure.

Routine work leaves such files behind, so they say nothing about whether the database is the right one. The name of an
upload tells its object only roughly, and its age decides: a database that knows a newer upload is not stale.
"""

from collections.abc import Iterable
from typing import NamedTuple

from agent.files.file_entries import FileStat
from agent.files.objects.filename_fields import parse_mtime
from agent.files.objects.links import StoredObject
from agent.files.upload_names import is_upload_name, name_prefix, prefix_in_name


class CurrentUpload(NamedTuple):
    """The upload that a field of an object has now."""

    filename: str
    prefixes: frozenset[str]
    """How the names of the field's earlier uploads begin. They differ after a rename, or for a shared kernel."""
    recorded_mtime: int | None
    """Nanoseconds. A copy that was fetched or repaired has a later mtime than the upload."""


def list_current_uploads(objects: Iterable[StoredObject]) -> list[CurrentUpload]:
    """Return the uploads that the objects have in their fields."""
    uploads = []
    for stored_object in objects:
        for field, file in stored_object.body.items():
            filename = file.get("filename") if isinstance(file, dict) else None
            if isinstance(filename, str) and is_upload_name(filename):
                prefixes = frozenset((name_prefix(stored_object.name or "", field), prefix_in_name(filename)))
                uploads.append(CurrentUpload(filename, prefixes, _parse_nanoseconds(file.get("mtime"))))
    return uploads


def select_replaced(
    unused: Iterable[FileStat], current: Iterable[CurrentUpload], present: Iterable[FileStat]
) -> set[str]:
    """Return those `unused` uploads that are older than a `current` one of their field, if that is `present`."""
    mtimes = {file.filename: file.mtime for file in present if file.is_regular}
    newest: dict[str, int] = {}
    for upload in current:
        uploaded = mtimes.get(upload.filename)
        if uploaded is None:
            continue
        if upload.recorded_mtime is not None:
            uploaded = min(uploaded, upload.recorded_mtime)
        for prefix in upload.prefixes:
            newest[prefix] = max(uploaded, newest.get(prefix, uploaded))
    return {file.filename for file in unused if file.mtime < newest.get(prefix_in_name(file.filename), file.mtime)}


def _parse_nanoseconds(mtime: object) -> int | None:
    moment = parse_mtime(mtime)
    return int(moment.timestamp() * 10**9) if moment else None
