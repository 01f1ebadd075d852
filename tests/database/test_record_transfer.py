"""Records are saved as JSON, and loaded again."""

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.base.clock import SystemClock
from agent.base.errors import Conflict, InvalidValue
from agent.config import Config, LiveConfig
from agent.database.backups import BackupManager
from agent.database.record_transfer import RecordTransfer
from agent.database.sent_records import decode_load
from agent.database.wire import FORMAT, SavedRecord, SavedRecords
from agent.files.references.roots.released_names import list_releases
from agent.images.objects.schemas import BOOTCONFIGS, IMAGES, REPOS
from agent.records.record import Kind
from agent.records.record_collection import build_put
from agent.records.record_store import ABSENT
from agent.records.sqlite.store import SqliteStore
from tests.database.database_services import DatabaseServices, as_sent, uid
from tests.support.examples import scale_examples
from tests.support.machine.disks import DISKS

SCHEMAS = {schema.kind: schema for schema in (IMAGES, BOOTCONFIGS, REPOS)}


def image(number, name, **fields):
    return SavedRecord("image", uid(number), {"name": name, **fields})


def document(*records):
    return as_sent(SavedRecords(format=FORMAT, version=1, records=list(records)))


@pytest.fixture
async def store(tmp_path):
    async with SqliteStore.open(DISKS, tmp_path / "records.db") as opened:
        yield opened


@pytest.fixture
def backups(store, tmp_path):
    async def nothing():
        pass

    return BackupManager(DISKS, store, tmp_path / "backups", LiveConfig(Config()), SystemClock(), nothing)


@pytest.fixture
def transfer(store, backups):
    return RecordTransfer(store, SCHEMAS, backups, uid(9), SystemClock())


async def test_a_load_adds_and_changes_objects_behind_a_backup_and_removes_none(transfer, store, backups):
    await transfer.load(document(image(1, "a", content={"filename": "old.img"}), image(2, "b")))
    saved = document(
        image(1, "a", content={"filename": "new.img"}),
        image(3, "c"),
        SavedRecord("head", uid(5), {}),
        SavedRecord("tombstone", uid(6), {}),
    )
    done = await transfer.load(saved, (await transfer.plan(saved)).plan)
    assert [(step.action, step.name, step.fields) for step in done.plan.steps] == [
        ("change", "a", ["content"]),
        ("add", "c", []),
    ]
    assert (done.written, done.plan.kept, done.plan.ignored) == (2, 1, {"head": 1, "tombstone": 1})
    assert await store.list_records(Kind.HEAD) == []
    assert "new.img" in await store.list_references()
    assert ["old.img" in release.names for release in await list_releases(store)] == [True]
    again = await transfer.load(saved)
    assert (again.written, again.backup, again.plan.same) == (0, None, 2)
    await backups.restore(done.backup.name)
    assert [record.name for record in await store.list_records(Kind.IMAGE)] == ["a", "b"]


async def test_what_was_saved_loads_on_another_head(transfer, tmp_path):
    await transfer.load(document(*(image(n, f"i{n}", frozen=True, description="ü") for n in range(100))))
    saved = msgspec.json.decode(msgspec.json.encode(await transfer.save()), type=SavedRecords)
    other = DatabaseServices(tmp_path / "other")
    there = RecordTransfer(other.store, SCHEMAS, other.backups, uid(8), other.clock)
    assert (await there.load(as_sent(saved))).written == 100
    assert (await there.save()).records == saved.records


@pytest.mark.parametrize(
    ("records", "fault"),
    [
        ([image(2, "a")], "the name 'a' is taken"),
        ([image(1, "a", frozen=True, description="x")], "frozen"),
        ([image(2, "b"), image(2, "c")], r"records\[1\].uid: is in the document twice"),
        ([image(2, "b"), image(3, "c", content={"filename": "../x"})], r"records\[1\].body.content"),
        ([SavedRecord("image", "no uid", {"name": "b"})], r"records\[0\].uid"),
        ([image(2, "b", other="x" * 2**20)], "larger than"),
    ],
)
async def test_a_faulty_document_changes_nothing(transfer, store, records, fault):
    await transfer.load(document(image(1, "a", frozen=True)))
    revision = store.revision
    with pytest.raises(InvalidValue, match=fault):
        await transfer.load(document(*records))
    assert store.revision == revision


async def test_a_load_does_not_overwrite_a_change_that_came_after_its_plan(transfer):
    await transfer.load(document(image(1, "a")))
    saved = document(image(1, "a", description="mine"))
    plan = await transfer.plan(saved)
    await transfer.load(document(image(1, "a", description="theirs")))
    with pytest.raises(Conflict) as refused:
        await transfer.load(saved, plan.plan)
    assert refused.value.code == "plan-changed"


async def test_the_plan_warns_of_a_mistyped_field_and_of_a_missing_image(transfer):
    boot = SavedRecord("bootconfig", uid(2), {"name": "b", "image": uid(7)})
    mistyped, missing = (await transfer.plan(document(image(1, "a", contnet="x"), boot))).warnings
    assert "contnet" in mistyped
    assert uid(7) in missing


@settings(derandomize=True, max_examples=scale_examples(30))
@given(names=st.permutations("abcdefg"))
async def test_objects_can_take_each_others_names(tmp_path_factory, names):
    head = DatabaseServices(tmp_path_factory.mktemp("head") / "backups")
    transfer = RecordTransfer(head.store, SCHEMAS, head.backups, uid(8), head.clock)
    for order in ("abcde", names[:6]):
        await transfer.load(document(*(image(number, name) for number, name in enumerate(order))))
        assert [record.name for record in await head.store.list_records(Kind.IMAGE)] == list(order)


async def test_a_document_of_another_version_is_not_loaded(transfer):
    with pytest.raises(InvalidValue, match="version 2"):
        await transfer.load(as_sent(SavedRecords(format=FORMAT, version=2, records=[image(1, "a")])))


def content(filename, day):
    return {"content": {"filename": filename, "mtime": f"2026-11-{day}T00:00:00Z"}}


@pytest.mark.parametrize("fields", [content("old.img", 23), {}], ids=["older file", "no file"])
async def test_only_a_forced_load_undoes_an_upload(transfer, store, fields):
    await transfer.load(document(image(1, "gpu", **content("upload.img", 24))))
    revision = (await store.get(Kind.IMAGE, uid(1))).revision
    for step in (transfer.plan, transfer.load):
        with pytest.raises(Conflict, match=r"the content of image gpu\b.*--force"):
            await step(document(image(2, "other"), image(1, "gpu", **fields)))
    assert [one.revision for one in await store.list_records(Kind.IMAGE)] == [revision]
    assert (await transfer.load(document(image(1, "gpu", **fields)), force=True)).written == 1


@pytest.mark.parametrize(
    "fields",
    [content("new.img", 25), content("upload.img", 23), {"content": {"filename": "old.img"}}],
    ids=["newer", "same name", "no time"],
)
async def test_a_load_that_is_not_known_to_go_back_needs_no_force(transfer, fields):
    await transfer.load(document(image(1, "gpu", **content("upload.img", 24))))
    assert (await transfer.load(document(image(1, "gpu", **fields)))).written == 1


def nested(depth):
    """A load with a record of so many levels."""
    text = msgspec.json.encode({"saved": SavedRecords(format=FORMAT, version=1, records=[image(1, "a", extra="@")])})
    return text.replace(b'"@"', b"[" * (depth - 1) + b"]" * (depth - 1))


@pytest.mark.parametrize("depth", [65, 1500, 20_000, 30_000, 400_000])
async def test_a_record_that_is_nested_too_deeply_is_refused(transfer, depth):
    assert (await transfer.load(decode_load(nested(64)).saved)).written == 1
    with pytest.raises(InvalidValue, match="nested more than 64"):
        await transfer.load((await transfer.decode(nested(depth))).saved)


async def test_a_deep_record_that_is_stored_can_be_saved_and_loaded(transfer, store):
    (deep,) = decode_load(nested(200)).saved.records
    await store.commit(build_put(IMAGES, uid(1), deep.parse().body, ABSENT))
    assert (await transfer.plan(as_sent(await transfer.save()))).same == 1
