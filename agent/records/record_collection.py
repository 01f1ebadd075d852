"""Lists, gets, creates, replaces, patches and deletes the records of one kind. No concurrent change is lost."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from uuid import uuid4

from agent.base.errors import AgentError, Conflict, NotFound, PreconditionFailed
from agent.base.text.forms import normalize_uid
from agent.records.file_references import find_record_references
from agent.records.record import Kind, Record
from agent.records.record_schema import Body, Guard, RecordSchema, allow_change, is_uid
from agent.records.record_store import ABSENT, Change, Delete, Put, RecordStore, pack_into_commits

ChangeCallback = Callable[[Record, Record], None]
"""Gets a record before and after a change, once the change is committed."""
ImpliedChanges = Callable[[Record, Body | None, datetime], Sequence[Put]]
"""Gets a record, its new body (None to delete it) and the time. Returns further records to write. Runs in a thread."""
RelatedWrites = Callable[[Record, Body], Awaitable[Sequence[Put]]]
"""Gets a record and its new body. Returns further writes that depend on other records, such as their links to it."""
TrailingWrites = Callable[[str, Body | None, Body | None], Awaitable[Sequence[Change]]]
"""Gets a record's uid, and its body before and after: None if it does not exist. Returns what records that event."""

_ATTEMPTS = 50
"""Attempts of one change. Each failed attempt means that another change succeeded."""


class FieldChanged(PreconditionFailed):
    """A guard finds that the client's precondition about a field is false. Another attempt would not help."""


class _StaleLink(PreconditionFailed):
    """A record that links to a renamed one may have changed. The client's precondition is not about that record."""


async def retry_on_stale_revision[T](attempt: Callable[[], Awaitable[T]], expect: int | None = None) -> T:
    """Repeat a read and a write if another change comes in between. Raises Conflict (`busy`) after many attempts.

    With `expect`, the revision that the client requires, PreconditionFailed is raised instead.
    """
    for _ in range(_ATTEMPTS):
        try:
            return await attempt()
        except _StaleLink:
            continue
        except FieldChanged:
            raise
        except PreconditionFailed:
            if expect is not None:
                raise
    raise Conflict("cannot change it: other requests change it all the time. Try again", code="busy")


async def find_record(store: RecordStore, kind: Kind, key: str, *, has_names: bool = True) -> Record | None:
    """Return the record with this uid or name. A name wins over a uid in capitals or with dashes."""
    if has_names and not is_uid(key) and _is_utf8(key) and (record := await store.get_by_name(kind, key)):
        return record
    return await store.get(kind, uid) if is_uid(uid := normalize_uid(key)) else None


def build_put(spec: RecordSchema, uid: str, body: Body, expect: int) -> Put:
    """Return the change that writes a record, with its name and the names of files in it."""
    name = body.get(spec.name) if spec.name else None
    return Put(spec.kind, uid, body, name, expect, find_record_references(spec.kind, body))


async def commit_with_implied(
    store: RecordStore, change: Change, implied: Sequence[Put], trailing: Sequence[Change] = ()
) -> int:
    """Commit a change together with the records that it implies, and those that trail it. Returns the revision.

    If one commit is too small, the implied records are written first, so that the change is never there without them.
    The trailing ones are written last, so that they are never there without the change. It succeeds even if they fail.
    """
    groups: list[Sequence[Change]] = [[put] for put in implied]
    batches = pack_into_commits([*groups, [change, *trailing]])
    while change not in (batch := next(batches)):
        await store.commit(*batch)
    revision = await store.commit(*batch)
    with suppress(AgentError):
        for batch in batches:
            await store.commit(*batch)
    return revision


class RecordCollection:
    """The records of one kind. Every method raises Unavailable if the database cannot be used."""

    def __init__(
        self,
        store: RecordStore,
        schema: RecordSchema,
        on_change: ChangeCallback | None = None,
        *,
        implied: ImpliedChanges,
        related_writes: RelatedWrites | None = None,
        trailing_writes: TrailingWrites | None = None,
    ) -> None:
        self.schema = schema
        self.store = store
        self._on_change = on_change
        self._implied = implied
        self._related_writes = related_writes
        self._trailing_writes = trailing_writes
        self._write_lock = asyncio.Lock()
        """Lets concurrent changes wait for each other. Without it they would have to repeat."""

    async def list_all(self) -> dict[str, Body]:
        """Return all records as the API shows them, by uid."""
        return {record.uid: self.schema.view(record) for record in await self.list_records()}

    async def list_records(self) -> Sequence[Record]:
        """Return all records."""
        return await self.store.list_records(self.schema.kind)

    async def has(self, key: str) -> bool:
        """Return whether a record has this uid or name."""
        try:
            await self.get(key)
        except NotFound:
            return False
        return True

    async def get(self, key: str) -> Record:
        """Return the record with this uid or name. Raises NotFound."""
        record = await find_record(self.store, self.schema.kind, key, has_names=self.schema.name is not None)
        if record is None:
            field = "uid or name" if self.schema.name else "uid"
            raise NotFound(f"no {self.schema.kind} has the {field} {key[:100]!r}")
        return record

    async def create(self, body: Body) -> Record:
        """Create a record. Raises InvalidValue, and Conflict if the uid or the name is in use."""
        uid, fields = self.schema.read_new(body)
        fields = await self.schema.normalize(self.store, {}, fields)
        put = await asyncio.to_thread(build_put, self.schema, uid or uuid4().hex, fields, ABSENT)
        trailing = await self._list_trailing(put.uid, None, fields)
        return _committed_record(put, await commit_with_implied(self.store, put, (), trailing))

    async def patch(self, key: str, body: Body, expect: int | None = None, guard: Guard = allow_change) -> Record:
        """Change the given fields.

        Raises NotFound, InvalidValue, Conflict, the errors of `guard`, and PreconditionFailed if the record does not
        have the revision `expect`.
        """
        return await self._change(key, expect, lambda record: self.schema.read_patch(body, record), guard)

    async def replace(self, key: str, body: Body, expect: int | None = None, guard: Guard = allow_change) -> Record:
        """Change all writable fields. Raises the errors of `patch`."""
        return await self._change(key, expect, lambda record: self.schema.read_replacement(body, record), guard)

    async def delete(self, key: str, expect: int | None = None) -> Record:
        """Delete a record, and return it. Raises the errors of `patch`."""

        async def attempt() -> Record:
            record = await self.get_at_revision(key, expect)
            self.schema.guard(record.body, None)
            implied = await asyncio.to_thread(self._implied, record, None, datetime.now(UTC))
            trailing = await self._list_trailing(record.uid, record.body, None)
            await commit_with_implied(self.store, Delete(record.kind, record.uid, record.revision), implied, trailing)
            return record

        async with self._write_lock:
            return await retry_on_stale_revision(attempt, expect)

    async def get_at_revision(self, key: str, expect: int | None) -> Record:
        """Return a record. Raises NotFound, and PreconditionFailed if it does not have the revision `expect`."""
        record = await self.get(key)
        if expect is not None and record.revision != expect:
            raise PreconditionFailed(
                f"the {self.schema.kind} has changed: its revision is {record.revision}, not {expect}"
            )
        return record

    async def _list_trailing(self, uid: str, before: Body | None, after: Body | None) -> Sequence[Change]:
        return await self._trailing_writes(uid, before, after) if self._trailing_writes else ()

    async def _change(self, key: str, expect: int | None, edit: Callable[[Record], Body], guard: Guard) -> Record:
        async def attempt() -> Record:
            record = await self.get_at_revision(key, expect)
            body = await self.schema.normalize(self.store, record.body, edit(record))
            if body == record.body:
                return record
            self.schema.guard(record.body, body)
            guard(record.body, body)
            put, implied = await asyncio.to_thread(
                lambda: (
                    build_put(self.schema, record.uid, body, record.revision),
                    self._implied(record, body, datetime.now(UTC)),
                )
            )
            related = await self._related_writes(record, body) if self._related_writes else ()
            trailing = await self._list_trailing(record.uid, record.body, body)
            try:
                revision = await commit_with_implied(self.store, put, [*implied, *related], trailing)
            except (NotFound, PreconditionFailed) as err:
                if related:
                    raise _StaleLink(err.message) from err
                raise
            written = _committed_record(put, revision)
            if self._on_change is not None:
                self._on_change(record, written)
            return written

        async with self._write_lock:
            return await retry_on_stale_revision(attempt, expect)


def _committed_record(put: Put, revision: int) -> Record:
    return Record(put.kind, put.uid, revision, put.body, put.name)


def _is_utf8(key: str) -> bool:
    """Return whether the key is valid UTF-8. The path of a request can contain other bytes."""
    try:
        key.encode()
    except UnicodeEncodeError:
        return False
    return True
