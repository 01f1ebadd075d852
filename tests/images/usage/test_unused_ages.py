"""For how long an image has been unused: after restarts, uses that nobody saw, and wrong clocks."""

import os
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from agent.files.references.roots.released_names import (
    ALL_IMAGES,
    build_restore_releases,
    list_releases,
)
from agent.images.references.use_marks import build_mark, mark_uid
from agent.images.usage.unused_ages import Observation, UnusedAge, UnusedAges, advance
from agent.images.usage.watch import STATE_FILE
from agent.records.record import Kind, Record
from agent.records.record_store import Put
from agent.tls.cluster_members import Head
from tests.support.agents.image_site import DAY, ImageSite, image_site
from tests.support.fakes.interleaved_store import InterleavedStore
from tests.support.fakes.memory_store import MemoryStore


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[ImageSite]:
    """The image `old` has been unused for 40 days."""
    async with image_site(tmp_path, MemoryStore()) as site:
        await site.add_image("old")
        await site.wait(40 * DAY)
        assert await days(site) == 40
        yield site


async def days(site: ImageSite, name: str = "old") -> float:
    snapshot = await site.watch.observe()
    (key,) = (key for key, image in snapshot.unused.items() if image.name == name)
    return snapshot.seconds[key] / DAY


async def test_the_age_survives_a_restart_and_a_new_description(site: ImageSite) -> None:
    await site.restart()
    site.clock.move(DAY)
    await site.objects[Kind.IMAGE].patch("old", {"description": "for the old nodes"})
    assert await days(site) == 41


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("kind", "fields"),
    [
        (Kind.BOOTCONFIG, {"image": "old"}),
        (Kind.BOOTCONFIG, {"cmdline": "root=http://head/api/v1/image/old/content"}),
        (Kind.IMAGE, {"parent": "old"}),
        (Kind.REPO, {"urls": ["http://head/image/old/content"]}),
        (Kind.BOOTCONFIG, {"cmdline": "root=http://head/image/o${x}/content"}),
    ],
)
async def test_a_use_counts_although_this_head_was_off(site: ImageSite, kind: Kind, fields: dict[str, Any]) -> None:
    for _ in range(2):
        await site.objects[kind].create({"name": "brief", **fields})
        await site.objects[kind].delete("brief")
        site.clock.move(20 * DAY)
        await site.references.recently_released()
        assert await list_releases(site.records) == []
        await site.restart()
        assert await days(site) == 0
        site.clock.move(DAY)
        assert await days(site) == 1


async def test_the_age_starts_again_when_a_boot_configuration_drops_the_file(site: ImageSite) -> None:
    site.set("files", min_age=3600.0)
    await site.add_image("other")
    await site.add_bootconfig("by-url", cmdline="root=http://head/store/old.img")
    await site.wait(DAY)
    await site.objects[Kind.BOOTCONFIG].patch("by-url", {"cmdline": "root=http://head/store/new.img"})
    assert (await days(site), await days(site, "other")) == (0, 1)


@pytest.mark.parametrize("changes", [[{"frozen": True}, {"frozen": False}], [{"content": {"filename": "new.img"}}]])
async def test_a_freeze_and_new_content_start_the_age_again(site: ImageSite, changes: list[dict[str, Any]]) -> None:
    for change in changes:
        await site.objects[Kind.IMAGE].patch("old", change)
    assert await days(site) == 0


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("how", ["overwritten", "behind a link", "registered", "there and back", "same time"])
async def test_new_content_under_the_same_name_starts_the_age_again(site: ImageSite, how: str) -> None:
    images = site.objects[Kind.IMAGE]
    if how == "behind a link":
        (site.store / "old.img").rename(site.store / "v1.img")
        (site.store / "old.img").symlink_to("v1.img")
        await site.data("GET", "/images/usage")
        await site.wait(DAY)
    await site.restart()
    if how == "registered":
        await images.patch("old", {"content": {"filename": "old.img", "chksum": "sha256:" + "1" * 64}})
    elif how == "same time":  # A reproducible build has a fixed one.
        site.write("rebuilt")
        os.utime(site.store / "rebuilt", ns=((site.store / "old.img").stat().st_mtime_ns,) * 2)
        (site.store / "rebuilt").replace(site.store / "old.img")
    elif how == "there and back":
        for filename in ("new.img", "old.img"):
            await images.patch("old", {"content": {"filename": filename}})
    else:
        site.write("old.img")
        os.utime(site.store / "old.img", (1e9, 1e9))
    assert await days(site) == 0
    site.clock.move(DAY)
    (site.store / "old.img").chmod(0o640)
    os.link(site.store / "old.img", site.directory / "second name")
    assert await days(site) == 1


async def test_the_use_of_another_image_does_not_count_and_its_mark_goes_with_it(site: ImageSite) -> None:
    await site.add_image("other")
    await site.add_bootconfig("old", image="other")
    await site.objects[Kind.BOOTCONFIG].delete("old")
    assert await days(site) == 40
    await site.references.recently_released()
    marks = await site.records.list_records(Kind.RELEASE)
    forms = sorted(sorted(mark.body) for mark in marks)
    assert forms == [["at", "kind", "name", "why"], ["at", "kind", "uid", "why"]], "version 0.2.0 must read them"
    await site.objects[Kind.IMAGE].delete("other")
    await site.watch.observe()
    assert [await site.records.get(Kind.RELEASE, mark.uid) for mark in marks] == [None, None]


async def test_a_restored_backup_starts_the_age_again_once(site: ImageSite) -> None:
    await site.records.commit(*build_restore_releases({"x.img"}, set(), "backup", site.clock.now()))
    assert await days(site) == 0
    site.clock.move(30 * DAY)
    await site.references.recently_released()
    assert await days(site) == 30


async def test_a_restore_counts_although_it_removed_no_name(tmp_path: Path) -> None:
    async with image_site(tmp_path) as site:
        await site.add_image("old")
        await site.wait(DAY)
        backup = (await site.data("POST", "/database/backups"))["name"]
        await site.data("POST", "/database/restore", {"name": backup})
        assert await days(site) == 0
        site.clock.move(DAY)
        assert await days(site) == 1


async def test_a_join_starts_the_age_again(site: ImageSite) -> None:
    await site.records.commit(Put(Kind.CLUSTER, "cluster", {"id": "another"}))
    await site.agent.registry.load()
    assert await days(site) == 0


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("content", ["", "[]", '{"images": {"x": 1}}'])
async def test_a_damaged_memory_starts_the_age_again(site: ImageSite, content: str) -> None:
    (site.state / STATE_FILE).write_text(content)
    await site.restart()
    assert await days(site) == 0
    await site.restart()
    site.clock.move(DAY)
    assert await days(site) == 1


async def test_a_long_silence_of_the_platform_starts_the_age_of_its_images_again(site: ImageSite) -> None:
    await site.use_platform(images={"p" * 32: {"name": "theirs", "content": {"filename": "theirs.img"}}})
    await site.wait(DAY)
    assert await days(site, "theirs") == 1
    site.is_platform_away = True
    await site.watch.keep_watching()
    site.clock.move(DAY)
    site.is_platform_away = False
    assert (await days(site, "theirs"), await days(site)) == (0, 42)


@pytest.mark.parametrize(
    ("wall", "monotonic", "passed"),
    [(10**9 + 60, 5060, 60), (2 * 10**9, 5060, 60), (0, 5060, 0), (10**9 + 9000, 30, 30), (10**9 + 60, 10**7, 60)],
    ids=["steady", "set ahead", "set back", "reboot", "state on another machine"],
)
def test_only_time_that_both_clocks_show_counts(wall: float, monotonic: float, passed: float) -> None:
    before = UnusedAges(Observation(10**9, 5000), {"agent/a": UnusedAge(100, frozenset())})
    unused = {"agent/a": Record(Kind.IMAGE, "a", 1, {})}
    after = advance(before, unused, [], Observation(wall, monotonic), was_watching=False)
    assert after.images["agent/a"].seconds == 100 + passed


def test_a_stored_state_file_opens() -> None:
    stored = {"look": {"wall": 1.0, "monotonic": 2.0, "cluster": "a", "has_old_head": False}, "images": {}}
    assert msgspec.convert(stored, UnusedAges) == UnusedAges(Observation(1.0, 2.0, "a"))


async def test_an_observation_without_a_quorum_is_not_remembered(tmp_path: Path) -> None:
    store = MemoryStore()
    async with image_site(tmp_path, store) as site:
        await site.add_image("old")
        store.staleness = 9.0
        await site.wait(DAY)
        store.staleness = None
        assert await days(site) == 0


async def test_the_mark_of_an_image_stays_as_long_as_the_image(site: ImageSite) -> None:
    marks = [build_mark(key, site.clock.now()) for key in ("old", ALL_IMAGES)]
    await site.records.commit(*marks)
    await site.watch.observe()
    assert all([await site.records.get(mark.kind, mark.uid) for mark in marks])


async def test_a_mark_that_is_renewed_just_before_its_deletion_stays(tmp_path: Path) -> None:
    store = InterleavedStore(backend="etcd")
    async with image_site(tmp_path, store) as site:
        mark = build_mark("absent", site.clock.now())
        await store.commit(mark)
        store.race("before commit", Kind.RELEASE, lambda: store.commit(mark))
        await site.watch.observe()
        assert await store.get(mark.kind, mark.uid) is not None


@pytest.mark.parametrize(
    ("before", "cluster", "seconds"),
    [
        (Observation(cluster="ours"), "ours", DAY),
        (Observation(cluster="ours"), "another", 0),
    ],
    ids=["as before", "another cluster"],
)
def test_the_time_off_counts_only_if_each_use_has_left_a_mark(
    before: Observation, cluster: str, seconds: float
) -> None:
    ages = UnusedAges(before, {"agent/a": UnusedAge(0.0, frozenset())})
    unused = {"agent/a": Record(Kind.IMAGE, "a", 1, {}, "a")}
    after = advance(ages, unused, [], Observation(DAY, DAY, cluster), was_watching=False)
    assert after.images["agent/a"].seconds == seconds


async def test_the_other_heads_learn_that_a_use_of_only_the_file_has_ended(site: ImageSite) -> None:
    await site.put_head("b" * 32, Head(ssh_public="", version="0.5.0"))
    mark = mark_uid((await site.objects[Kind.IMAGE].get("old")).uid)
    await site.add_bootconfig("brief", kernel={"filename": "old.img"})
    await site.watch.observe(search=await site.references.search())
    await site.objects[Kind.BOOTCONFIG].delete("brief")
    assert await site.records.get(Kind.RELEASE, mark) is None
    await site.watch.observe(search=await site.references.search())
    assert await site.records.get(Kind.RELEASE, mark) is not None
