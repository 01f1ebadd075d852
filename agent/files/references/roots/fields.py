"""Where the graph begins: the fields of the objects, and the names that they had. Pure."""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from agent.base.text.advice import Text
from agent.files.objects.filename_fields import is_free_text
from agent.files.objects.links import StoredObject, iter_links, targets_of
from agent.files.references.graph import Source
from agent.files.references.roots.field_scans import FieldScans
from agent.files.references.words.scanner import scan_names
from agent.files.wire import FileReferrer
from agent.records.file_references import iter_texts
from agent.records.record import Kind

ObjectKey = tuple[type, str, str]


def key_of(stored_object: StoredObject) -> ObjectKey:
    """Return what identifies an object. The platform's may have the uid of one of the agent's."""
    return type(stored_object), stored_object.kind, stored_object.uid


def scan_objects(
    objects: Iterable[StoredObject], scans: FieldScans, *, with_free_text: bool = True
) -> Iterator[tuple[StoredObject, Source, FileReferrer]]:
    """Yield each field of these objects as a root. A field `filename` has its value in the referrer."""
    for one in objects:
        for field, text, is_file in iter_texts(one.body):
            is_free = is_free_text(field)
            if with_free_text or not is_free:
                scan = scans.scan(text, is_file=is_file, is_free_text=is_free)
                yield one, Source(scan), FileReferrer(text if is_file else "", one.kind, one.uid, one.name, field)


def scan_released(reasons: Mapping[str, Text]) -> dict[Source, Text]:
    """Return a root for the names that count for each reason."""
    by_reason: dict[str, list[str]] = {}
    for name, reason in reasons.items():
        by_reason.setdefault(str(reason), []).append(name)
    return {Source(scan_names(names)): reasons[names[0]] for names in by_reason.values()}


def select_booted(objects: Sequence[StoredObject]) -> list[StoredObject]:
    """Return the boot configurations, and the images and repositories that they name."""
    targets = {link.target for link in iter_links(objects)}
    return [one for one in objects if one.kind == Kind.BOOTCONFIG or not targets.isdisjoint(targets_of(one))]
