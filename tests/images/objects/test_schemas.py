"""The fields of images, boot configurations and repositories, and when they can change."""

from collections.abc import Mapping
from typing import Any, override

import pytest

from agent.base.errors import Conflict, InvalidValue, NotFound
from agent.images.objects.record_collections import object_records
from agent.records.record import OBJECT_KINDS, Kind
from agent.records.record_collection import RecordCollection
from agent.records.record_store import Change, Delete, Put
from tests.support.fakes.memory_store import MemoryStore

A = "a" * 32
FILE = {"filename": "50a2cc42303f4bf98c71c09b9e0d2adf", "chksum": "sha1:b0b0", "size": 5, "mtime": "2024-08-02"}
Collections = Mapping[Kind, RecordCollection]


@pytest.fixture
def store() -> MemoryStore:
    return MemoryStore()


@pytest.fixture
def collections(store: MemoryStore) -> Collections:
    return object_records(store)


@pytest.mark.parametrize(
    ("kind", "body"),
    [
        (Kind.IMAGE, {"content": FILE, "description": "d", "frozen": True, "parent": "p", "distro": A}),
        (Kind.IMAGE, {"content": None}),
        (Kind.BOOTCONFIG, {"kernel": FILE, "initramfs": {"filename": "x"}, "cmdline": "quiet", "boot_style": "next"}),
        (Kind.REPO, {"iso": FILE, "urls": ["http://m/r"], "mirrors": [], "disable": True, "full_name": "R"}),
    ],
)
async def test_each_kind_holds_the_platforms_fields(collections: Collections, kind: Kind, body: dict[str, Any]) -> None:
    record = await collections[kind].create({"name": "n", **body})
    shown = collections[kind].schema.view(record)
    for name, value in body.items():
        full = {"chksum": None, "size": None, "mtime": None, **value} if isinstance(value, dict) else value
        assert shown[name] == full


def test_each_kind_of_object_has_a_collection(collections: Collections) -> None:
    assert tuple(collections) == OBJECT_KINDS


async def test_the_default_boot_style_is_rwram(collections: Collections) -> None:
    record = await collections[Kind.BOOTCONFIG].create({"name": "n"})
    assert collections[Kind.BOOTCONFIG].schema.view(record)["boot_style"] == "rwram"
    with pytest.raises(InvalidValue):
        await collections[Kind.BOOTCONFIG].patch("n", {"boot_style": "floppy"})


@pytest.mark.parametrize("kind", OBJECT_KINDS)
@pytest.mark.parametrize(
    "name", ["", " n", "n ", "a/b", "a\nb", "a\0b", "\u202ebad", "a" * 256, ".", "..", A, 5, None, ["n"]]
)
async def test_a_bad_name_is_refused(collections: Collections, kind: Kind, name: object) -> None:
    with pytest.raises(InvalidValue) as refused:
        await collections[kind].create({"name": name})
    assert [fault.field for fault in refused.value.field_errors] == ["name"]


async def test_only_a_repository_must_not_begin_with_a_number(collections: Collections) -> None:
    await collections[Kind.IMAGE].create({"name": "9rocky"})
    with pytest.raises(InvalidValue, match="number"):
        await collections[Kind.REPO].create({"name": "9rocky"})


@pytest.mark.parametrize("filename", ["a", "folder/name.iso", "x" * 255, "ä b", "a\nb", "/".join("abcdefgh")])
async def test_a_file_is_named_by_its_path_inside_the_store(
    collections: Collections, store: MemoryStore, filename: str
) -> None:
    await collections[Kind.REPO].create({"name": "n", "iso": {"filename": filename}})
    assert filename in await store.list_references()


@pytest.mark.parametrize(
    "filename",
    [
        *("", "/", "/etc/passwd", "a/", "a//b", ".", "..", "./a", "a/./b", "../a", "a/../b", "a/.."),
        *(".hidden", ".trash/1", "a/.b", "a\0b", "x" * 256, "a/" * 2100 + "a", 5, None, ["a"], {"filename": "a"}),
    ],
)
async def test_a_path_that_is_not_normalized_is_refused(collections: Collections, filename: object) -> None:
    with pytest.raises(InvalidValue) as refused:
        await collections[Kind.IMAGE].create({"name": "n", "content": {"filename": filename}})
    assert refused.value.field_errors[0].field.startswith("content")


@pytest.mark.parametrize(
    "reference",
    [{}, [], "file", 5, {"filename": "a", "size": -1}, {"filename": "a", "size": 2**63}, {"filename": "a", "x": 1}],
)
async def test_a_malformed_file_reference_is_refused(collections: Collections, reference: object) -> None:
    with pytest.raises(InvalidValue):
        await collections[Kind.BOOTCONFIG].create({"name": "n", "kernel": reference})


async def test_a_boot_configuration_keeps_its_image_by_uid(collections: Collections) -> None:
    image = await collections[Kind.IMAGE].create({"name": "rocky"})
    by_name = await collections[Kind.BOOTCONFIG].create({"name": "n", "image": "rocky"})
    by_uid = await collections[Kind.BOOTCONFIG].create({"name": "m", "image": image.uid})
    assert by_name.body["image"] == by_uid.body["image"] == image.uid
    assert "image" not in (await collections[Kind.BOOTCONFIG].patch("n", {"image": None})).body


@pytest.mark.parametrize(
    ("kind", "field", "target_kind"),
    [(Kind.IMAGE, "parent", Kind.IMAGE), (Kind.BOOTCONFIG, "image", Kind.IMAGE), (Kind.BOOTCONFIG, "repo", Kind.REPO)],
)
async def test_a_stored_link_by_name_survives_a_rename(
    store: MemoryStore, collections: Collections, kind: Kind, field: str, target_kind: Kind
) -> None:
    target = await collections[target_kind].create({"name": "base"})
    await collections[target_kind].create({"name": "taken"})
    body = {"name": "n", field: "base", "frozen": True}
    await store.commit(Put(kind, A, body, "n"))
    with pytest.raises(Conflict):
        await collections[target_kind].patch("base", {"name": "taken"})
    assert (await collections[kind].get(A)).body == body

    renamed = await collections[target_kind].patch("base", {"name": "rocky"})

    linked = await collections[kind].get(A)
    assert (linked.body, linked.revision) == (body | {field: target.uid}, renamed.revision)


async def test_a_rename_keeps_more_links_than_one_commit_holds(collections: Collections) -> None:
    images = collections[Kind.IMAGE]
    base = await images.create({"name": "base", "parent": "base"})
    children = [await images.create({"name": f"child{number}", "parent": " base"}) for number in range(100)]
    await images.patch("base", {"name": "rocky"})
    assert {(await images.get(child.uid)).body["parent"] for child in children} == {base.uid}


@pytest.mark.parametrize("change", [Delete(Kind.IMAGE, A), Put(Kind.IMAGE, A, {"name": "n", "parent": "other"}, "n")])
async def test_a_change_of_a_child_during_the_rename_is_kept(change: Change) -> None:
    pending: list[Change] = []

    class Raced(MemoryStore):
        @override
        async def commit(self, *changes: Change) -> int:
            if pending:
                await super().commit(pending.pop())
            return await super().commit(*changes)

    images = object_records(Raced())[Kind.IMAGE]
    base = await images.create({"name": "base"})
    await images.create({"uid": A, "name": "n", "parent": "base"})
    pending.append(change)

    assert (await images.patch("base", {"name": "rocky"}, base.revision)).name == "rocky"
    assert {record.body.get("parent") for record in await images.list_records()} <= {None, "other"}


@pytest.mark.parametrize("image", ["nobody", A, ""])
async def test_a_missing_image_is_refused(collections: Collections, image: str) -> None:
    await collections[Kind.BOOTCONFIG].create({"name": "n"})
    for attempt in (
        collections[Kind.BOOTCONFIG].create({"name": "m", "image": image}),
        collections[Kind.BOOTCONFIG].patch("n", {"image": image}),
        collections[Kind.BOOTCONFIG].replace("n", {"name": "n", "image": image}),
    ):
        with pytest.raises(InvalidValue) as refused:
            await attempt
        assert [fault.field for fault in refused.value.field_errors] == ["image"]


async def test_a_boot_configuration_with_a_deleted_image_can_change(collections: Collections) -> None:
    image = await collections[Kind.IMAGE].create({"name": "rocky"})
    await collections[Kind.BOOTCONFIG].create({"name": "n", "image": "rocky"})
    await collections[Kind.IMAGE].delete("rocky")
    changed = await collections[Kind.BOOTCONFIG].patch("n", {"cmdline": "quiet"})
    assert changed.body["image"] == image.uid


@pytest.mark.parametrize("kind", [Kind.IMAGE, Kind.BOOTCONFIG])
async def test_a_frozen_object_can_only_be_unfrozen(collections: Collections, kind: Kind) -> None:
    things = collections[kind]
    frozen = await things.create({"name": "n", "frozen": True, "description": "d"})
    for attempt in (
        things.delete("n"),
        things.patch("n", {"description": "other"}),
        things.patch("n", {"frozen": False, "description": "other"}),
        things.patch("n", {"frozen": None, "name": "m"}),
        things.replace("n", {"name": "n", "frozen": False}),
        things.replace("n", {"name": "n", "frozen": True}),
    ):
        with pytest.raises(Conflict) as refused:
            await attempt
        assert refused.value.code == "frozen"
    assert await things.patch("n", {"description": "d"}) == frozen
    await things.patch("n", {"frozen": False})
    await things.patch("n", {"description": "other"})
    await things.delete("n")


@pytest.mark.parametrize("unfreeze", [{"frozen": False}, {"frozen": None}, {"frozen": False, "name": "n"}])
async def test_unfreezing_is_allowed_in_any_spelling(collections: Collections, unfreeze: dict[str, Any]) -> None:
    await collections[Kind.IMAGE].create({"name": "n", "frozen": True})
    await collections[Kind.IMAGE].patch("n", unfreeze)
    await collections[Kind.IMAGE].delete("n")


async def test_a_repository_cannot_be_frozen(collections: Collections) -> None:
    with pytest.raises(InvalidValue):
        await collections[Kind.REPO].create({"name": "n", "frozen": True})


async def test_names_are_per_kind(collections: Collections) -> None:
    for kind in OBJECT_KINDS:
        await collections[kind].create({"name": "same"})
    await collections[Kind.IMAGE].create({"name": "other"})
    with pytest.raises(Conflict):
        await collections[Kind.IMAGE].patch("other", {"name": "same"})
    with pytest.raises(NotFound):
        await collections[Kind.REPO].get("other")
