"""A prune deletes what its plan showed and what is still unused, and can be undone."""

from collections.abc import AsyncIterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from agent.base.errors import NotFound, Unavailable
from agent.images.prune.pruned_records import MAX_PRUNES, PrunedRecords
from agent.records.record import Kind
from agent.records.record_store import Change, Delete, Put
from tests.support.agents.image_site import BLOCK, DAY, ImageSite, image_site
from tests.support.fakes.memory_store import MemoryStore

MONTH = {"older_than": "30d"}


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[ImageSite]:
    """The images `a` and `b` have been unused for 31 days, and `young` for 29."""
    async with image_site(tmp_path) as site:
        for name in ("a", "b", "booted"):
            await site.add_retired_image(name, description=f"the {name}")
        await site.add_bootconfig("boot", image="booted")
        await site.wait(2 * DAY)
        await site.add_retired_image("young")
        await site.wait(29 * DAY)
        yield site


async def prune(site: ImageSite, body: dict[str, Any] = MONTH, query: str = "") -> Any:
    return (await site.answer("POST", f"/images/prune{query}", body))["data"]


async def show_plan(site: ImageSite) -> dict[str, Any]:
    plan = await prune(site, MONTH, "?dry_run=1")
    return {**MONTH, "images": {image["uid"]: image["revision"] for image in plan["images"]}}


def names(images: list[dict[str, Any]]) -> list[str]:
    return [image["name"] for image in images]


def reasons(result: dict[str, Any]) -> dict[str, str]:
    return {image["name"]: image["reason"] for image in result["kept"]}


async def test_a_plan_changes_nothing_and_a_prune_deletes_only_records(site: ImageSite) -> None:
    plan = await prune(site, MONTH, "?dry_run=1")
    assert (names(plan["images"]), plan["bytes"], plan["younger"], plan["prune"]) == (["a", "b"], 2 * BLOCK, 1, None)
    assert names((await prune(site))["images"]) == ["a", "b"]
    assert await site.image_names() == ["booted", "young"]
    assert (site.store / "a.img").exists()
    again = await prune(site)
    assert (again["images"], again["prune"]) == ([], None)


async def test_a_prune_deletes_no_image_that_was_not_shown(site: ImageSite) -> None:
    shown = await show_plan(site)
    site.clock.move(2 * DAY)
    await prune(site, shown)
    assert await site.image_names() == ["booted", "young"]


@pytest.mark.parametrize(
    ("requests", "reason"),
    [
        ([("POST", "/bootconfigs", {"name": "n", "image": "a"})], "is booted by boot configuration n"),
        (
            [("POST", "/bootconfigs", {"name": "n", "cmdline": "root=/a.img"})],
            "has a file that boot configuration n names",
        ),
        ([("POST", "/images", {"name": "n", "parent": "a"})], "is the parent of image n"),
        ([("PATCH", "/image/a", {"frozen": True})], "is frozen"),
        ([("PATCH", "/image/a", {"description": "needed"})], "has changed since the plan was made"),
        (
            [("POST", "/bootconfigs", {"name": "n", "image": "a"}), ("DELETE", "/bootconfig/n", None)],
            "has been unused for only 0 s",
        ),
        ([("DELETE", "/image/a", None)], "does not exist any more"),
    ],
)
async def test_a_change_after_the_plan_keeps_the_image(site: ImageSite, requests: list[Any], reason: str) -> None:
    shown = await show_plan(site)
    for method, path, body in requests:
        await site.answer(method, path, body, 201 if method == "POST" else 200)
    result = await prune(site, shown)
    assert (names(result["images"]), list(reasons(result).values())) == (["b"], [reason])


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_boot_configuration_that_is_made_during_the_prune_keeps_its_image(
    site: ImageSite, *, is_deleted: bool
) -> None:
    image = await site.objects[Kind.IMAGE].get("a")

    async def make_bootconfig() -> None:
        has_begun = (site.state / "pruned").exists()
        if has_begun and is_deleted != await site.objects[Kind.IMAGE].has("a"):
            await site.records.commit(Put(Kind.BOOTCONFIG, "c" * 32, {"name": "n", "image": image.uid}, "n"))

    await site.use_platform(make_bootconfig)
    result = await prune(site)
    assert (names(result["images"]), reasons(result)) == (["b"], {"a": "is booted by boot configuration n"})
    assert (await site.objects[Kind.IMAGE].get(image.uid)).body == image.body
    await site.objects[Kind.IMAGE].delete("a")
    assert names((await site.answer("POST", "/images/restore", {"prune": result["prune"]}))["data"]["images"]) == ["b"]


async def test_an_image_that_changes_just_before_its_deletion_stays(site: ImageSite) -> None:
    async def freeze() -> None:
        if (site.state / "pruned").exists():
            await site.objects[Kind.IMAGE].patch("a", {"frozen": True})

    await site.use_platform(freeze)
    assert reasons(await prune(site)) == {"a": "has changed since the plan was made"}


@pytest.mark.release
async def test_a_parent_gets_its_own_time_after_its_child(site: ImageSite) -> None:
    await site.objects[Kind.IMAGE].patch("a", {"parent": "b"})
    result = await prune(site)
    assert names(result["images"]) == ["a"]
    assert reasons(result) == {"b": "is the parent of image a, and stays for a later prune"}
    assert names((await prune(site))["images"]) == []
    site.clock.move(30 * DAY)
    assert names((await prune(site))["images"]) == ["b", "young"]


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize(
    ("renames", "is_pinned"),
    [([], False), ([("b", "rocky")], True), ([("b", "rocky"), ("young", "b")], True), ([("young", "new")], False)],
)
async def test_a_restored_child_keeps_its_parent_after_a_rename(
    site: ImageSite, renames: list[tuple[str, str]], *, is_pinned: bool
) -> None:
    images = site.objects[Kind.IMAGE]
    parent = await images.get("b")
    await images.patch("a", {"parent": "b"})
    undo = {"prune": (await prune(site))["prune"]}
    for old, new in renames:
        await images.patch(old, {"name": new})
    await site.answer("POST", "/images/restore", undo)
    assert (await images.get("a")).body["parent"] == (parent.uid if is_pinned else "b")


async def test_an_image_of_the_platform_stays_with_its_command(site: ImageSite) -> None:
    await site.use_platform(images={"p" * 32: {"name": "theirs", "content": {"filename": "theirs.img"}}})
    (kept,) = (await prune(site, {"older_than": 0}))["kept"]
    assert (kept["name"], kept["source"], kept["command"]) == ("theirs", "platform", f"cw-imgctl -i {'p' * 32} delete")


async def test_nothing_is_pruned_without_the_platform_or_without_an_undo(site: ImageSite) -> None:
    await site.use_platform()
    site.is_platform_away = True
    await site.answer("POST", "/images/prune", MONTH, 503)
    site.is_platform_away = False
    (site.state / "pruned").write_text("")
    assert "cannot save the records" in (await site.answer("POST", "/images/prune", MONTH, 503))["reason"]
    assert len(await site.image_names()) == 4


@pytest.mark.release
async def test_a_failure_after_a_deletion_names_the_undo(site: ImageSite) -> None:
    async def fail() -> None:
        site.is_platform_away = not await site.objects[Kind.IMAGE].has("a")

    await site.use_platform(fail)
    reason = (await site.answer("POST", "/images/prune", MONTH, 503))["reason"]
    assert reason.startswith("cannot read the platform's images")
    assert ". At least 2 of 2 images are pruned. To undo that: cw-headctl images restore " in reason
    await site.answer("POST", "/images/restore", {"prune": reason.split()[-1]})
    assert len(await site.image_names()) == 4


class LosingStore(MemoryStore):
    """Deletes an image, and loses the answer."""

    async def commit(self, *changes: Change) -> int:
        revision = await super().commit(*changes)
        if any(isinstance(one, Delete) and one.kind == Kind.IMAGE for one in changes):
            raise Unavailable("it is not known whether the change was made")
        return revision


async def test_a_deletion_with_an_unknown_outcome_names_the_undo(tmp_path: Path) -> None:
    async with image_site(tmp_path, LosingStore()) as site:
        await site.add_retired_image("a")
        failure = await site.answer("POST", "/images/prune", {"older_than": 0}, 503)
        assert (failure["code"], await site.image_names()) == ("partly-pruned", [])
        await site.answer("POST", "/images/restore", {"prune": failure["reason"].split()[-1]})
        assert await site.image_names() == ["a"]


@pytest.mark.parametrize("older_than", [None, "", "soon", "3M", "-1d", -1, "nan", "inf", True, "1,5d"])
async def test_a_wrong_age_is_refused(site: ImageSite, older_than: Any) -> None:
    assert "older_than" in (await site.answer("POST", "/images/prune", {"older_than": older_than}, 422))["reason"]


async def test_the_undo_brings_back_only_the_pruned_images_and_their_files_from_the_trash(site: ImageSite) -> None:
    before = await site.objects[Kind.IMAGE].get("a")
    undo = {"prune": (await prune(site))["prune"]}
    await site.objects[Kind.IMAGE].delete("young")
    await site.objects[Kind.IMAGE].patch("booted", {"description": "newer"})
    (site.store / "b.img").unlink()
    assert len((await site.files.remove(force=True)).removed) == 2
    result = (await site.answer("POST", "/images/restore", undo))["data"]
    assert (sorted(names(result["images"])), result["files"], result["missing"]) == (["a", "b"], ["a.img"], ["b.img"])
    assert await site.image_names() == ["a", "b", "booted"]
    assert (await site.objects[Kind.IMAGE].get(before.uid)).body == before.body
    assert (await site.objects[Kind.IMAGE].get("booted")).body["description"] == "newer"
    assert [file.filename for file in await site.files.trash.list_files()] == ["young.img"]
    assert (await prune(site))["images"] == [], "the age starts again"
    await site.objects[Kind.IMAGE].patch("a", {"description": "newer"})
    assert (await site.answer("POST", "/images/restore", undo))["data"]["images"] == []
    assert (await site.objects[Kind.IMAGE].get("a")).body["description"] == "newer"


async def test_the_undo_leaves_a_new_image_with_the_same_name(site: ImageSite) -> None:
    undo = {"prune": (await prune(site))["prune"]}
    uid = await site.add_retired_image("a")
    result = (await site.answer("POST", "/images/restore", undo))["data"]
    assert (names(result["images"]), names(result["kept"])) == (["b"], ["a"])
    assert (await site.objects[Kind.IMAGE].get("a")).uid == uid


@pytest.mark.release
async def test_an_unknown_prune_is_refused_with_the_last_one(site: ImageSite) -> None:
    last = (await prune(site))["prune"]
    for wrong in ("1", "../unused-images", "\0"):
        assert last in (await site.answer("POST", "/images/restore", {"prune": wrong}, 404))["reason"]


def test_only_the_newest_prunes_are_kept(tmp_path: Path) -> None:
    for number in range(1, MAX_PRUNES + 1):
        (tmp_path / f"{number}-abc.json").write_text("[]")
    pruned = PrunedRecords(tmp_path)
    assert pruned.read(pruned.add([])) == pruned.read("2-abc") == []
    with pytest.raises(NotFound, match=f"last prune is {MAX_PRUNES + 1}-"):
        pruned.read("1-abc")
    pruned.add([])
    assert not (tmp_path / "1-abc.json").exists()


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    "texts",
    [
        {"node.ks": "liveimg --url=http://head/api/v1/image/a/content"},
        {"node.ks": "%include http://head/more.ks", "more.ks": 'curl "https://head:52390/image/"a"/content?x=1"'},
        {"node.ks": "api=http://head/api/v1/image\ncurl $api/%61/content"},
        {"node.ks": 'curl http://head/image/a"$suffix"/content'},
    ],
)
async def test_an_image_is_used_through_text_files(site: ImageSite, texts: dict[str, str]) -> None:
    shown = await show_plan(site)
    for path, text in texts.items():
        (site.store / path).write_text(text)
    await site.add_bootconfig("n", cmdline="inst.ks=http://head/storage/node.ks")
    result = await prune(site, shown)
    assert (names(result["images"]), reasons(result)) == (["b"], {"a": "is booted by boot configuration n"})


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("text", ["wget /image/a/content", "wget /store/a.img", 'wget /store/a"$x".img'])
async def test_the_age_counts_from_when_a_text_file_drops_the_image(site: ImageSite, text: str) -> None:
    (site.store / "node.ks").write_text(text)
    await site.add_bootconfig("n", cmdline="inst.ks=http://head/storage/node.ks")
    assert names((await prune(site))["images"]) == ["b"]
    (site.store / "node.ks").write_text("reboot")
    assert names((await prune(site))["images"]) == []
    site.clock.move(30 * DAY)
    assert names((await prune(site))["images"]) == ["a", "young"]


@pytest.mark.release
async def test_a_larger_prune_reads_all_objects_no_more_often(site: ImageSite) -> None:
    readings = []

    async def count() -> None:
        readings[-1] += 1

    await site.use_platform(count)
    for images in (160, 210):
        readings.append(0)
        for number in range(images):
            await site.add_image(f"i{number}", content=None)
        await prune(site, {"older_than": 0})
        assert await site.image_names() == ["booted"]
    assert readings[0] == readings[1]


async def test_a_text_file_that_was_referenced_between_two_searches_counts(site: ImageSite) -> None:
    site.set("files", min_age=3600.0)
    site.clock.set_back((site.clock.now() - datetime.now(UTC)).total_seconds())  # A change has the machine's time.
    (site.store / "node.ks").write_text("wget /image/a/content")
    await site.add_bootconfig("n", cmdline="inst.ks=http://head/storage/node.ks")
    await site.objects[Kind.BOOTCONFIG].delete("n")
    assert names((await prune(site, {"older_than": "1d"}))["images"]) == ["b"]
