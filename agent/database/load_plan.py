"""The document of `database save`, and what loading it would write. Pure."""

import hashlib
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from itertools import islice

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from agent.base.errors import Conflict, FieldError, InvalidValue
from agent.base.text.advice import Message, ctl
from agent.base.text.formatting import join_some
from agent.base.text.forms import normalize_uid
from agent.database.load_order import group_boot_sets, order_by_names
from agent.database.object_changes import compare_objects
from agent.database.sent_records import (
    MAX_OBJECT_BYTES,
    OBJECT_TOO_LARGE,
    SentRecord,
    SentRecords,
    check_depth,
    refuse_recursion,
)
from agent.database.wire import FORMAT, LoadPlan, SavedRecord
from agent.files.objects.filename_fields import parse_mtime
from agent.files.objects.links import Target, pin_links
from agent.images.history.stored_form import history_uid
from agent.images.history.values import list_changed
from agent.images.references.use_marks import build_change_traces
from agent.images.rollback.points import point_uid
from agent.images.rollback.timeline import Timeline, build_first_version
from agent.images.validation.change_warnings import RelatedObjects, warn_about_change
from agent.images.validation.file_fields import FILE_FIELDS
from agent.records.change_checks import check_objects_size, object_size
from agent.records.record import OBJECT_KINDS, Kind, Record
from agent.records.record_collection import build_put
from agent.records.record_schema import Body, RecordSchema, summarize_faults
from agent.records.record_store import ABSENT, Put, pack_into_commits

VERSION = 1

_MAX_ERRORS = 1000
_MAX_NAMED_FILES = 50

Schemas = Mapping[Kind, RecordSchema]
Objects = Mapping[tuple[Kind, str], Record]
Change = tuple[Record | None, Record]
"""An object before and after a load."""


class _EncodedObject(Struct, frozen=True, gc=False):
    """A valid object whose body is JSON. Decoded, it can take 25 times the memory, so a wrong load never gets there."""

    kind: Kind
    uid: str
    name: str | None
    body: bytes

    @classmethod
    def of(cls, record: Record) -> _EncodedObject:
        return cls(record.kind, record.uid, record.name, msgspec.json.encode(record.body))

    def decode(self) -> Record:
        return Record(self.kind, self.uid, 0, msgspec.json.decode(self.body), self.name)


def measure_objects(records: Iterable[Record]) -> int:
    """Return the size of objects as `check_objects_size` counts it."""
    return sum(object_size(record.kind, msgspec.json.encode(record.body)) for record in records)


def plan_load(
    saved: SentRecords,
    present: Sequence[Record],
    schemas: Schemas,
    now: datetime,
    boot_url: str | None = None,
    marks: Sequence[Record] = (),
    author: str | None = None,
) -> tuple[LoadPlan, list[list[Put]], list[Change]]:
    """Return the plan, the commits that perform it, and its changes.

    `marks` are the records of `Kind.RELEASE`. Raises InvalidValue with all faults, and ContentTooLarge.
    """
    if (saved.format, saved.version) != (FORMAT, VERSION):
        sent_format = f"{saved.format[:60]!r}"
        own_format = f"{FORMAT!r}"
        raise InvalidValue(
            Message(
                t"cannot load the records: the document is {sent_format} of version {saved.version}, and this "
                t"agent reads {own_format} of version {VERSION}. To write such a document: "
                t"{ctl('database', 'save', 'FILE')}"
            ),
            code="format",
        )
    before = {(record.kind, record.uid): record for record in present}
    with refuse_recursion():
        wanted = _read_load(saved.records, before, schemas)
    after = before | wanted
    comparison = compare_objects(present, wanted.values())
    puts, releases = [], dict[str, Put]()
    changes = [
        (before.get((Kind(step.kind), step.uid)), wanted[Kind(step.kind), step.uid]) for step in comparison.steps
    ]
    for old, new in changes:
        put = build_put(schemas[new.kind], new.uid, new.body, old.revision if old else ABSENT)
        puts.append(replace(put, is_size_checked=True))
        if old:
            releases |= {put.uid: put for put in build_change_traces(old, new.body, now)}
    content = msgspec.json.encode([(put.kind, put.uid, put.expect, put.body) for put in puts], order="deterministic")
    plan = LoadPlan(
        hashlib.sha256(content).hexdigest()[:16],
        comparison.steps,
        comparison.same,
        len(comparison.removals),
        dict(Counter(record.kind[:60] for record in saved.records if record.kind not in OBJECT_KINDS)),
        list(islice(_warnings(changes, RelatedObjects(after.values(), boot_url), schemas), _MAX_ERRORS)),
    )
    # Renames come last, so that a load that fails halfway has broken no link.
    puts.sort(key=lambda put: put.expect != ABSENT and put.name != before[put.kind, put.uid].name)
    line, rings = order_by_names(puts, present)
    versions = _build_versions(changes, before, after, marks, now, author)
    # A version is in the commit of its boot configuration, so that a load that fails halfway records only what it did.
    groups = [[put] for put in releases.values()]
    for together in group_boot_sets(line, before):
        groups.append([one for put in together for one in (put, *versions.pop((put.kind, put.uid), ()))])
    return plan, [*pack_into_commits(groups), *rings, *pack_into_commits(versions.values())], changes


def check_no_newer_files(changes: Sequence[Change]) -> None:
    """Raise Conflict if an object would get an older file, or none: somebody may have uploaded one since the save."""
    newer = [
        f"the {field} of {new.kind} {new.name}"
        for old, new in changes
        for field in FILE_FIELDS
        if old and _is_newer(old.body.get(field), new.body.get(field))
    ]
    if newer:
        reason = Message(
            t"cannot load the records: they have an older file, or none, for {join_some(newer, _MAX_NAMED_FILES)}. "
            t"Nothing was changed. If that is what you want, add --force (HTTP: ?force=1). To keep the present files, "
            t"edit a new copy: {ctl('database', 'save', 'FILE', root=True)}"
        )
        raise Conflict(reason, code="older-file")


def _is_newer(present: Body | None, loaded: Body | None) -> bool:
    if not present or not loaded:
        return bool(present)
    has, gets = parse_mtime(present.get("mtime")), parse_mtime(loaded.get("mtime"))
    return present.get("filename") != loaded.get("filename") and bool(has and gets and has > gets)


def _build_versions(
    changes: Sequence[Change], before: Objects, after: Objects, marks: Sequence[Record], now: datetime, by: str | None
) -> dict[tuple[Kind, str], list[Put]]:
    """Return the point and the history of each boot configuration that gets a new version."""
    by_uid = {mark.uid: mark for mark in marks}
    versions: dict[tuple[Kind, str], list[Put]] = {}
    for old, new in changes:
        if new.kind is not Kind.BOOTCONFIG:
            continue
        image = after.get((Kind.IMAGE, str(new.body.get("image"))))
        point = by_uid.get(point_uid(new.uid))
        if old is None:
            versions[new.kind, new.uid] = [build_first_version(new.uid, new.body, image, point, now, by)]
        elif list_changed(old.body, new.body):
            old_image = before.get((Kind.IMAGE, str(old.body.get("image"))))
            timeline = Timeline.of(old, old_image, by_uid.get(history_uid(old.uid)), point)
            versions[new.kind, new.uid] = timeline.build_change(new.body, image, now, by)
    return versions


def _read_load(records: Sequence[SentRecord], before: Objects, schemas: Schemas) -> dict[tuple[Kind, str], Record]:
    """Return the objects of the document, and those whose links must follow. Makes every check of a load."""
    wanted = _read_objects(records, before, schemas)
    wanted |= _keep_links(before, wanted)
    after: dict[tuple[Kind, str], Record | _EncodedObject] = {**before, **wanted}
    if errors := list(_name_errors(after.values())):
        raise _refusal(errors)
    replaced_size = measure_objects(before[key] for key in wanted if key in before)
    growth = sum(object_size(one.kind, one.body) for one in wanted.values()) - replaced_size
    check_objects_size("load the records", measure_objects(before.values()), growth)
    return {key: _share_unchanged(one.decode(), before.get(key)) for key, one in wanted.items()}


def _share_unchanged(record: Record, old: Record | None) -> Record:
    """Save memory: a document usually repeats most stored objects."""
    return old if old and old.body == record.body else record


def _read_objects(
    records: Sequence[SentRecord], before: Objects, schemas: Schemas
) -> dict[tuple[Kind, str], _EncodedObject]:
    objects: dict[tuple[Kind, str], _EncodedObject] = {}
    errors: list[FieldError] = []
    uids = {(str(one.kind), one.name): one.uid for one in before.values() if one.name}
    uids |= {(one.kind, name): normalize_uid(one.uid) for one in records if (name := one.read_name()) is not None}
    for kind in OBJECT_KINDS:
        for index, sent in enumerate(records):
            if sent.kind != kind:
                continue
            if len(errors) >= _MAX_ERRORS:
                raise _refusal(errors)
            try:
                old = before.get((kind, sent.uid))
                record = _read_object(_resolve_links(sent.parse(), old, uids), before, schemas[kind])
            except InvalidValue as err:
                errors += [FieldError(f"records[{index}].{fault.field}", fault.reason) for fault in err.field_errors]
                continue
            if objects.setdefault((record.kind, record.uid), record) is not record:
                errors.append(FieldError(f"records[{index}].uid", "is in the document twice"))
    if errors:
        raise _refusal(errors)
    return objects


def _resolve_links(saved: SavedRecord, old: Record | None, uids: Mapping[Target, str]) -> SavedRecord:
    """Keep each stored link that the document only spells by name. Store a new `image` as a uid, as the API does."""
    stored = old.body if old else {}
    pinned = pin_links(saved.kind, saved.body, uids)
    body = saved.body | {field: value for field, value in pinned.items() if value == stored.get(field)}
    if saved.kind == Kind.BOOTCONFIG and isinstance(image := body.get("image"), str) and image != stored.get("image"):
        body["image"] = uids.get((Kind.IMAGE, image)) or normalize_uid(image)
    return replace(saved, body=body)


def _keep_links(
    before: Objects, wanted: Mapping[tuple[Kind, str], _EncodedObject]
) -> dict[tuple[Kind, str], _EncodedObject]:
    """Return the objects that link to a name that the load changes, with the uid in its place.

    If the document gives that name to another object, its own links mean that one.
    """
    renamed = {
        (str(old.kind), old.name): old.uid
        for key, old in before.items()
        if old.name and wanted.get(key, old).name != old.name
    }
    if not renamed:
        return {}
    taken = {(one.kind, one.name) for one in wanted.values()}
    vacated = {target: uid for target, uid in renamed.items() if target not in taken}
    changed = {}
    for key in {**before, **wanted}:
        record = wanted[key].decode() if key in wanted else before[key]
        body = pin_links(record.kind, record.body, vacated if key in wanted else renamed)
        if body != record.body:
            changed[key] = _EncodedObject.of(replace(record, body=body))
    return changed


def _read_object(saved: SavedRecord, before: Objects, schema: RecordSchema) -> _EncodedObject:
    """Validate an object as the API does. Unknown fields stay, because a newer agent may have written them."""
    if (old := before.get((schema.kind, saved.uid))) and old.body == saved.body:
        return _EncodedObject.of(old)
    check_depth(saved.body)
    known = {name: value for name, value in saved.body.items() if name in schema.fields}
    try:
        uid, fields = schema.read_new({**known, "uid": saved.uid})
    except InvalidValue as err:
        faults = [
            fault if fault.field == "uid" else FieldError(f"body.{fault.field}", fault.reason)
            for fault in err.field_errors
        ]
        raise InvalidValue(err.reason, fields=faults) from err
    body = {name: value for name, value in saved.body.items() if name not in known} | fields
    record = _EncodedObject(schema.kind, uid or saved.uid, body.get(schema.name or ""), msgspec.json.encode(body))
    try:
        if (old := before.get((record.kind, record.uid))) and old.body != body:
            schema.guard(old.body, body)
    except Conflict as err:
        raise InvalidValue(err.reason, fields=[FieldError("body", err.reason)]) from err
    if len(record.body) > MAX_OBJECT_BYTES:
        raise InvalidValue(OBJECT_TOO_LARGE, fields=[FieldError("body", OBJECT_TOO_LARGE)])
    return record


def _name_errors(objects: Iterable[Record | _EncodedObject]) -> Iterator[FieldError]:
    holders: dict[tuple[Kind, str], str] = {}
    for record in objects:
        if (
            record.name is not None
            and (holder := holders.setdefault((record.kind, record.name), record.uid)) != record.uid
        ):
            yield FieldError(f"{record.kind} {record.uid}", f"the name {record.name!r} is taken by {holder}")


def _warnings(changes: Sequence[Change], related: RelatedObjects, schemas: Schemas) -> Iterator[str]:
    for old, new in changes:
        if unknown := sorted(new.body.keys() - schemas[new.kind].fields.keys()):
            yield f"{new.kind} {new.name} has fields that this agent does not know: {', '.join(unknown)[:200]}"
        yield from (f"{new.kind} {new.name}: {warning}" for warning in warn_about_change(old, new, related))


def _refusal(errors: Sequence[FieldError]) -> InvalidValue:
    first = summarize_faults(errors)
    return InvalidValue(f"cannot load the records: {first}. Nothing was changed", fields=errors[:_MAX_ERRORS])
