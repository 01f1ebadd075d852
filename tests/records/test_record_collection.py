"""Records are validated, created, changed and deleted."""

import asyncio
from typing import Annotated, Any, Literal, override

import pytest
from msgspec import UNSET, Meta, Struct, UnsetType

from agent.base.errors import AgentError, Conflict, InvalidValue, NotFound, PreconditionFailed, Unavailable
from agent.images.references.use_marks import build_change_traces
from agent.records.record import Kind, Record
from agent.records.record_collection import RecordCollection
from agent.records.record_schema import RecordSchema
from agent.records.record_store import ABSENT, Change, Put
from tests.support.fakes.memory_store import MemoryStore

A, B = "a" * 32, "b" * 32


class Inner(Struct, forbid_unknown_fields=True):
    """A field with fields."""

    filename: str
    size: int = 0


class Fields(Struct):
    """A field of each sort."""

    name: Annotated[str, Meta(min_length=1)]
    text: str = ""
    count: int = 7
    flag: bool = False
    style: Literal["plain", "fancy"] = "plain"
    tags: tuple[str, ...] = ()
    inner: Inner | None = None


class Kept(Struct):
    """Fields that the agent keeps."""

    made: str | None = None
    seen: str | UnsetType = UNSET


class Told(Struct):
    """A field that is only shown."""

    state: str


def even(count: int) -> int:
    if count % 2:
        raise ValueError("must be even")
    return count


SPEC = RecordSchema(
    Kind.IMAGE, "a thing", Fields, name="name", managed_fields=Kept, computed_fields=Told, checks={"count": even}
)


@pytest.fixture
def store() -> MemoryStore:
    return MemoryStore()


@pytest.fixture
def things(store: MemoryStore) -> RecordCollection:
    return RecordCollection(store, SPEC, implied=build_change_traces)


def faults(err: AgentError) -> dict[str, str]:
    return {fault.field: fault.reason for fault in err.field_errors}


async def test_a_new_record_is_shown_with_uid_and_defaults(things: RecordCollection) -> None:
    record = await things.create({"name": "n", "count": 2})
    assert SPEC.view(record) == {
        "uid": record.uid,
        "name": "n",
        "text": "",
        "count": 2,
        "flag": False,
        "style": "plain",
        "tags": [],
        "inner": None,
        "made": None,
    }
    assert await things.get(record.uid) == record
    assert await things.get("n") == record
    assert await things.list_all() == {record.uid: SPEC.view(record)}


async def test_a_missing_uid_is_generated(things: RecordCollection) -> None:
    made = await things.create({"name": "n"})
    given = await things.create({"name": "m", "uid": A})
    assert len(made.uid) == 32
    assert given.uid == A


@pytest.mark.parametrize(
    "uid", ["", "\u00e4" * 32, "a" * 31, "a" * 33, "a" * 31 + "-", "a" * 31 + "\n", 5, ["a" * 32], True]
)
async def test_an_invalid_uid_is_refused(things: RecordCollection, uid: object) -> None:
    with pytest.raises(InvalidValue) as refused:
        await things.create({"name": "n", "uid": uid})
    assert faults(refused.value) == {"uid": "must be 32 lower-case letters and digits"}


async def test_a_used_uid_or_name_is_a_conflict(things: RecordCollection) -> None:
    await things.create({"name": "n", "uid": A})
    for body, code in (({"name": "m", "uid": A}, "exists"), ({"name": "n"}, "name-taken")):
        with pytest.raises(Conflict) as refused:
            await things.create(body)
        assert refused.value.code == code


async def test_the_error_names_all_invalid_fields(things: RecordCollection, store: MemoryStore) -> None:
    body = {
        "text": 5,
        "count": "7",
        "flag": "yes",
        "style": "gaudy",
        "tags": ["a", 3],
        "inner": {"filename": 1},
        "colour": "red",
        "made": "now",
        "state": "up",
    }
    with pytest.raises(InvalidValue) as refused:
        await things.create(body)
    found = faults(refused.value)
    assert set(found) == {
        *("name", "text", "count", "flag", "style", "tags[1]", "inner.filename", "colour", "made", "state"),
    }
    assert found["name"] == "is required"
    assert found["text"] == "expected `str`, got `int`"
    assert "not a field of a thing, which has name, text, count" in found["colour"]
    assert "set by the agent" in found["made"]
    assert "set by the agent" in found["state"]
    assert store.revision == 0


@pytest.mark.parametrize("field", ["seen", "of_a_later_version"])
async def test_a_stored_field_without_a_default_can_be_sent_back(things, store, field):
    await store.commit(Put(Kind.IMAGE, A, {"name": "one", "count": 4, field: "stored"}))
    shown = SPEC.view(await store.get(Kind.IMAGE, A))

    assert SPEC.view(await things.replace(A, shown | {"text": "new"})) == shown | {"text": "new"}
    with pytest.raises(InvalidValue) as refused:
        await things.replace(A, shown | {field: "changed"})
    assert ("set by the agent" in faults(refused.value)[field]) == (field == "seen")


async def test_a_client_can_send_back_a_response(things: RecordCollection) -> None:
    record = await things.create({"name": "one", "count": 4})
    shown = {**SPEC.view(record), "state": "up"}
    for send in (things.replace, things.patch):
        again = await send(record.uid, shown, None)
        assert SPEC.view(again) == SPEC.view(record)
        assert "state" not in again.body


@pytest.mark.parametrize(
    ("body", "field"),
    [
        ({"name": ""}, "name"),
        ({"name": None}, "name"),
        ({"name": ["n"]}, "name"),
        ({"name": {"n": 1}}, "name"),
        ({"name": True}, "name"),
        ({"name": "n", "count": 3}, "count"),
        ({"name": "n", "count": 2.5}, "count"),
        ({"name": "n", "count": True}, "count"),
        ({"name": "n", "inner": {}}, "inner"),
        ({"name": "n", "inner": {"filename": "f", "extra": 1}}, "inner"),
        ({"name": "n", "inner": "f"}, "inner"),
        ({"name": "n", "tags": "abc"}, "tags"),
        ({"name": "n", "": 1}, ""),
        ({"name": "n", "x" * 5000: 1}, "x" * 100),
    ],
)
async def test_the_error_names_the_invalid_field(things: RecordCollection, body: dict[str, Any], field: str) -> None:
    with pytest.raises(InvalidValue) as refused:
        await things.create(body)
    assert list(faults(refused.value)) == [field]
    assert field in refused.value.reason


async def test_patch_changes_the_given_fields_and_null_resets(things: RecordCollection) -> None:
    record = await things.create({"name": "n", "text": "t", "count": 2, "inner": {"filename": "f"}})
    patched = await things.patch(record.uid, {"text": "u", "inner": None})
    assert patched.body == {"name": "n", "text": "u", "count": 2}
    assert patched.revision > record.revision
    assert await things.get(record.uid) == patched


async def test_a_required_field_cannot_be_reset(things: RecordCollection) -> None:
    await things.create({"name": "n"})
    with pytest.raises(InvalidValue) as refused:
        await things.patch("n", {"name": None})
    assert faults(refused.value) == {"name": "is required and cannot be null"}


async def test_put_resets_missing_fields(things: RecordCollection) -> None:
    await things.create({"name": "n", "text": "t", "count": 2})
    replaced = await things.replace("n", {"name": "m", "flag": True})
    assert replaced.body == {"name": "m", "flag": True}
    assert replaced.name == "m"
    with pytest.raises(NotFound):
        await things.get("n")
    with pytest.raises(InvalidValue) as refused:
        await things.replace("m", {"text": "t"})
    assert faults(refused.value) == {"name": "is required"}


@pytest.mark.parametrize("verb", ["patch", "replace"])
async def test_unknown_fields_survive_a_change(things: RecordCollection, store: MemoryStore, verb: str) -> None:
    body = {"name": "n", "novel": {"filename": "kept/alive.img"}, "nothing": None}
    await store.commit(Put(Kind.IMAGE, A, body, "n", references=["kept/alive.img"]))
    changed = await getattr(things, verb)(A, {"name": "n", "text": "t"})
    assert changed.body == {**body, "text": "t"}
    assert await store.list_references() == {"kept/alive.img", "kept/alive.img/.", "n", "t"}
    assert SPEC.view(changed)["novel"] == {"filename": "kept/alive.img"}


@pytest.mark.parametrize("verb", ["patch", "replace"])
async def test_read_only_fields_can_be_sent_back_unchanged(things: RecordCollection, verb: str) -> None:
    record = await things.create({"name": "n"})
    change = getattr(things, verb)
    await change("n", {"name": "n", "uid": record.uid, "made": None, "text": "t"})
    for body in ({"name": "n", "uid": B}, {"name": "n", "made": "yesterday"}):
        with pytest.raises(InvalidValue):
            await change("n", body)


async def test_a_change_without_effect_is_not_written(things: RecordCollection, store: MemoryStore) -> None:
    body = {"name": "n", "text": "t", "tags": ["a"], "inner": {"filename": "f"}}
    record = await things.create(body)
    assert await things.patch("n", {}) == record
    assert await things.patch("n", body) == record
    assert store.revision == record.revision


@pytest.mark.parametrize("verb", ["patch", "replace"])
async def test_a_change_with_an_old_revision_fails(things: RecordCollection, verb: str) -> None:
    record = await things.create({"name": "n"})
    changed = await getattr(things, verb)("n", {"name": "n", "text": "1"}, record.revision)
    for body in ({"name": "n", "text": "2"}, {"name": "n", "text": "1"}):
        with pytest.raises(PreconditionFailed):
            await getattr(things, verb)("n", body, record.revision)
    with pytest.raises(PreconditionFailed):
        await things.delete("n", record.revision)
    assert await things.get("n") == changed
    await things.delete("n", changed.revision)


async def test_a_deleted_record_is_not_found(things: RecordCollection, store: MemoryStore) -> None:
    record = await things.create({"name": "n", "inner": {"filename": "f"}})
    assert (await things.delete("n")).uid == record.uid
    assert await things.list_all() == {}
    for attempt in (
        things.get(record.uid),
        things.delete("n"),
        things.patch("n", {}),
        things.replace("n", {"name": "n"}),
    ):
        with pytest.raises(NotFound):
            await attempt


@pytest.mark.parametrize("key", [A, "nobody", "", "self", "../etc", "\udcff", "n\0", "x" * 100_000, "ä"])
async def test_unknown_keys_of_any_form_are_not_found(things: RecordCollection, key: str) -> None:
    with pytest.raises(NotFound) as missed:
        await things.get(key)
    assert len(missed.value.reason) < 500


async def test_a_change_releases_the_removed_filenames(things: RecordCollection, store: MemoryStore) -> None:
    await things.create({"name": "n", "inner": {"filename": "a/b.img"}})
    await things.patch("n", {"inner": {"filename": "c.img"}})
    assert await store.list_references() == {"n", "c.img", "c.img/."}
    await things.delete("n")
    assert store.revision == 3
    names = [record.body["names"] for record in await store.list_records(Kind.RELEASE)]
    assert sorted(names) == [["a/b.img", "a/b.img/."], ["c.img", "c.img/.", "n"]]


class Busy(MemoryStore):
    """A store in which somebody else always writes between a read and the write that follows it."""

    rivals = 0

    @override
    async def get(self, kind: Kind, uid: str) -> Record | None:
        """The record, which is not the newest any more when this returns."""
        found = await super().get(kind, uid)
        if found and self.rivals:
            self.rivals -= 1
            await self.commit(Put(kind, uid, {**found.body, "count": found.body.get("count", 0) + 2}, found.name))
        return found


async def test_concurrent_changes_are_merged() -> None:
    store = Busy()
    things = RecordCollection(store, SPEC, implied=build_change_traces)
    await things.create({"name": "n", "uid": A, "count": 0})
    store.rivals = 10
    changed = await things.patch(A, {"text": "mine"})
    assert changed.body == {"name": "n", "text": "mine", "count": 20}


async def test_a_change_with_a_precondition_is_not_repeated() -> None:
    store = Busy()
    things = RecordCollection(store, SPEC, implied=build_change_traces)
    record = await things.create({"name": "n", "uid": A, "count": 0})
    store.rivals = 1
    with pytest.raises(PreconditionFailed):
        await things.patch(A, {"text": "mine"}, record.revision)


async def test_endless_concurrent_changes_end_in_a_conflict() -> None:
    store = Busy()
    things = RecordCollection(store, SPEC, implied=build_change_traces)
    await things.create({"name": "n", "uid": A, "count": 0})
    store.rivals = 1000
    with pytest.raises(Conflict) as refused:
        await things.delete(A)
    assert refused.value.code == "busy"


class Slow(MemoryStore):
    """A store that lets others go first."""

    @override
    async def commit(self, *changes: Change) -> int:
        """Apply all changes or none, after everybody else had a turn."""
        await asyncio.sleep(0)
        return await super().commit(*changes)


async def test_concurrent_changes_wait_for_each_other() -> None:
    things = RecordCollection(Slow(), SPEC, implied=build_change_traces)
    await things.create({"name": "n", "uid": A})
    await asyncio.gather(*(things.patch(A, {"text": str(number)}) for number in range(200)))
    assert (await things.get(A)).revision == 201


async def test_many_at_once_lose_nothing(things: RecordCollection) -> None:
    await things.create({"name": "n", "uid": A})
    fields: list[dict[str, Any]] = [{"text": "t"}, {"count": 4}, {"flag": True}, {"style": "fancy"}, {"tags": ["x"]}]
    await asyncio.gather(*(things.patch(A, body) for body in fields))
    record = await things.get(A)
    assert record.body == {"name": "n", **{k: v for body in fields for k, v in body.items()}}


async def test_the_callback_gets_each_committed_change(store: MemoryStore) -> None:
    noted: list[tuple[dict[str, Any], dict[str, Any]]] = []
    things = RecordCollection(
        store, SPEC, lambda before, after: noted.append((before.body, after.body)), implied=build_change_traces
    )
    await things.create({"name": "n"})
    await things.patch("n", {"text": "t"})
    with pytest.raises(PreconditionFailed):
        await things.patch("n", {"text": "u"}, ABSENT + 1)
    assert noted == [({"name": "n"}, {"name": "n", "text": "t"})]


async def test_every_method_fails_without_the_database(things: RecordCollection, store: MemoryStore) -> None:
    store.problem = "gone"
    for attempt in (
        things.list_all(),
        things.get(A),
        things.create({"name": "n"}),
        things.patch(A, {}),
        things.delete(A),
    ):
        with pytest.raises(Unavailable):
            await attempt


def test_describe_fields_returns_types_and_defaults() -> None:
    described = SPEC.describe_fields()
    assert list(described) == [
        *("uid", "name", "text", "count", "flag", "style", "tags", "inner", "made", "seen", "state"),
    ]
    assert described["name"] == {"type": "string", "minLength": 1, "required": True, "read_only": False}
    assert described["count"] == {"type": "integer", "required": False, "read_only": False, "default": 7}
    assert described["made"]["read_only"]
    assert described["state"] == {"type": "string", "required": False, "read_only": True}
    assert described["inner"]["anyOf"][0]["properties"]["filename"] == {"type": "string"}
