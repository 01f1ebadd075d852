"""Names that an object no longer has count as references for some time."""

import asyncio
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import msgspec
import pytest

from agent.base.errors import Unavailable
from agent.config import FilesConfig
from agent.files.references.roots.record_objects import RecordObjects
from agent.files.references.roots.released_names import (
    ReleasedNames,
    build_change_releases,
    build_restore_releases,
    delete_expired,
    expiry_time,
    find_formerly_held,
    is_expired,
    list_release_records,
    list_releases,
)
from agent.images.objects.record_collections import object_records
from agent.records.file_references import find_record_references
from agent.records.record import Kind, Record
from agent.records.record_collection import RecordCollection, commit_with_implied
from agent.records.record_store import Delete, Put, split_into_commits
from tests.files.references.test_stores_without_leases import delete_an_image
from tests.support.fakes.file_service import FilesSetup
from tests.support.fakes.memory_files import MemoryFiles
from tests.support.fakes.memory_store import MemoryStore

A = "a" * 32
NOW = datetime(2030, 5, 1, 12, tzinfo=UTC)
FILES = replace(FilesConfig(), min_age=3600.0, trash_ttl=7 * 86400.0)


def image(body: dict[str, Any]) -> Record:
    return Record(Kind.IMAGE, A, 3, body, "rocky")


def names(puts: list[Put]) -> set[str]:
    return {name for put in puts for name in put.body["names"]}


def test_a_release_names_the_object_and_the_time() -> None:
    before = image({"name": "rocky", "content": {"filename": "old.img"}})
    (put,) = build_change_releases(before, {"name": "rocky"}, NOW)
    assert put.body == {
        "at": "2030-05-01T12:00:00Z",
        "why": "change",
        "kind": "image",
        "uid": A,
        "name": "rocky",
        "names": ("old.img", "old.img/."),
    }


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ({"filename": "kernel"}, None, {"kernel"}),
        ({"cmdline": "root=live:http://head1/storage/live.squashfs"}, {"cmdline": ""}, {"/storage/live.squashfs"}),
        ({"parent": A}, {}, {A}),
        ({"name": "x", "text": "a.img"}, {"name": "y", "text": "a.img"}, set()),
        ({"description": "for the new nodes"}, {"description": "for all nodes"}, set()),
        ({"description": "with old.iso"}, {"description": "with new.iso"}, {"old.iso"}),
    ],
)
def test_only_possible_filenames_are_released(
    before: dict[str, Any], after: dict[str, Any] | None, expected: set[str]
) -> None:
    assert expected <= names(build_change_releases(image(before), after, NOW))
    assert bool(build_change_releases(image(before), after, NOW)) == bool(expected)


async def boot_a_deleted_image(files: MemoryFiles) -> tuple[FilesSetup, RecordCollection]:
    """Return a file service over real records, and the boot configurations."""
    setup = FilesSetup(files)
    setup.clock.set_back((setup.clock.now() - datetime.now(UTC)).total_seconds())  # A change has the machine's time.
    setup.set(min_age=3600.0)
    setup.references = RecordObjects(setup.records, setup.live, setup.clock, lambda: asyncio.sleep(0, result=True))
    setup = replace(setup)
    objects = object_records(setup.records)
    await objects[Kind.IMAGE].create({"name": "rocky", "content": {"filename": "root"}})
    await objects[Kind.BOOTCONFIG].create({"name": "boot", "image": "rocky"})
    await objects[Kind.IMAGE].delete("rocky")
    for name in ("root", "other"):
        files.put(name, b"hsqs\0")
    return setup, objects[Kind.BOOTCONFIG]


async def test_the_file_of_a_deleted_image_is_held_while_it_is_booted() -> None:
    setup, bootconfigs = await boot_a_deleted_image(MemoryFiles())
    for _ in range(3):
        await setup.wait(30 * 86400)
        assert await setup.unused() == ["other"]
        (release,) = await list_releases(setup.records)
        assert not is_expired(release, setup.clock.now(), FILES), "an older head would remove the file"
    await bootconfigs.delete("boot")
    assert await setup.unused() == ["other"]
    await setup.wait(2 * 3600)
    assert await setup.unused() == ["root", "other"]


async def test_if_the_file_of_a_missing_image_is_not_known_all_images_stay() -> None:
    files = MemoryFiles()
    setup, _ = await boot_a_deleted_image(files)
    for record in await setup.records.list_records(Kind.RELEASE):
        await setup.records.commit(Delete(Kind.RELEASE, record.uid))
    files.put("notes")
    files.put("upload.part", b"hsqs\0")
    await setup.wait(2 * 3600)
    assert await setup.unused() == ["notes", "upload.part"]
    assert (await setup.kept())["root"].endswith("which boot configuration boot names")


def test_a_release_stays_while_a_boot_configuration_named_its_image_a_short_time_ago() -> None:
    deleted = ReleasedNames(NOW, "change", "image", A, "rocky", ("root",))
    changed = ReleasedNames(NOW, "change", "bootconfig", "b" * 32, "boot", (A,))
    assert find_formerly_held([deleted, changed], [changed]) == {deleted: changed}
    assert find_formerly_held([deleted, changed], []) == {}


def test_other_records_release_nothing() -> None:
    head = Record(Kind.HEAD, A, 1, {"description": "see notes.txt"})
    assert build_change_releases(head, None, NOW) == []
    assert find_record_references(head.kind, head.body) == []


def release(why: str, age: float, **more: Any) -> ReleasedNames:
    return ReleasedNames(NOW - timedelta(seconds=age), why, "image", **more)


def test_names_count_for_min_age_and_after_a_restore_for_trash_ttl() -> None:
    for why, period in (("change", 3600), ("restore", 7 * 86400)):
        assert not is_expired(release(why, period - 1), NOW, FILES)
        assert is_expired(release(why, period), NOW, FILES)
    assert expiry_time(release("change", 600), NOW, FILES) == NOW + timedelta(minutes=50)
    assert expiry_time(release("change", -(10**9)), NOW, FILES) == NOW + timedelta(hours=1)


def test_unreadable_names_keep_all_files() -> None:
    (put,) = build_restore_releases(None, {"a"}, "b.db", NOW)
    unread = ReleasedNames(NOW, "restore", "backup", name="b.db", everything=True)
    assert put.body == msgspec.to_builtins(unread)
    assert expiry_time(unread, NOW, FILES) == NOW + timedelta(days=7)


async def test_expired_releases_are_deleted_and_future_times_corrected() -> None:
    store = MemoryStore()
    old, ahead, fresh = (
        build_change_releases(image({"filename": f"{number}.img"}), None, NOW - timedelta(hours=hours))[0]
        for number, hours in enumerate((1, -1000, 0.5))
    )
    await store.commit(old, ahead, fresh)
    await delete_expired(store, await list_release_records(store), NOW, FILES)
    assert sorted(one.names for one in await list_releases(store)) == [("1.img", "1.img/."), ("2.img", "2.img/.")]
    assert sorted(one.at for one in await list_releases(store)) == [NOW - timedelta(minutes=30), NOW]
    await delete_expired(store, await list_release_records(store), NOW + timedelta(hours=1), FILES)
    assert await list_releases(store) == []


@pytest.mark.parametrize("trouble", [{"staleness": 5.0}, {"full": True}])
async def test_nothing_expires_in_a_database_that_cannot_be_written(trouble: dict[str, Any]) -> None:
    store = MemoryStore()
    await store.commit(*build_change_releases(image({"filename": "a.img"}), None, NOW))
    vars(store).update(trouble)
    await delete_expired(store, await list_release_records(store), NOW + timedelta(days=1), FILES)
    assert [one.names for one in await list_releases(store)] == [("a.img", "a.img/.")]


async def test_large_releases_are_written_before_the_change() -> None:
    many = {f"{number:0200d}.img" for number in range(9000)}
    before = image({"urls": [*many]})
    puts = build_change_releases(before, None, NOW)
    assert names(puts) == many
    assert len(puts) > 4
    assert all(len(batch) <= 4 for batch in split_into_commits(puts))

    store = MemoryStore()
    present = find_record_references(before.kind, before.body)
    await store.commit(Put(before.kind, before.uid, before.body, references=present))
    forgotten: list[set[str]] = []
    store.on_change(lambda _: forgotten.append(many - store.names()))
    await commit_with_implied(store, Delete(before.kind, before.uid), puts)
    assert len(forgotten) > 2
    assert set().union(*forgotten) == set()


@pytest.mark.parametrize(("number", "size", "sizes"), [(0, 1, []), (100, 1, [40, 40, 20]), (4, 300_000, [3, 1])])
def test_changes_are_split_into_small_commits(number: int, size: int, sizes: list[int]) -> None:
    puts = [Put(Kind.IMAGE, f"{n:032d}", {"text": "x" * size}) for n in range(number)]
    made = list(split_into_commits(puts))
    assert [len(batch) for batch in made] == sizes
    assert [put for batch in made for put in batch] == puts


@pytest.mark.parametrize("event", ["restart", "clock jumps ahead", "clock is set back", "min_age is raised"])
async def test_a_former_reference_keeps_a_file_in_the_trash_and_does_not_restore_it(event: str) -> None:
    files = MemoryFiles()
    setup = await delete_an_image(files, "etcd")
    assert await setup.unused() == []
    await setup.wait(2 * 3600)
    await setup.service.remove(force=True)
    if event == "restart":
        objects = RecordObjects(setup.records, setup.live, setup.clock, lambda: asyncio.sleep(0, result=True))
        setup = replace(setup, references=objects)
    elif event == "min_age is raised":
        setup.set(min_age=3 * 3600.0)
    else:
        setup.clock.set_back(2 * 3600 if event == "clock is set back" else -600)
    await setup.service.trash.maintain()
    deleted, (kept,) = await setup.service.trash.empty()
    assert (deleted, len(files.trashed)) == ([], 1)
    assert "referred to it. It is kept until" in kept.reason
    (again,) = (await setup.service.remove(["a.img"], dry_run=True)).search.kept
    assert again.reason.startswith("is not in the store")


async def test_no_file_is_removed_after_a_restore_over_a_database_that_could_not_be_read() -> None:
    files = MemoryFiles()
    setup = await delete_an_image(files)
    await setup.records.commit(*build_restore_releases(None, set(), "backup.db", setup.clock.now()))
    await setup.wait(2 * 3600)
    with pytest.raises(Unavailable) as refused:
        await setup.service.remove(force=True)
    assert (refused.value.code, len(files.trashed)) == ("references-unknown", 0)
    await setup.wait(FILES.trash_ttl)
    assert await setup.unused() == ["a.img"]
