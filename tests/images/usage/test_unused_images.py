"""Which images are unused, what they would free, and what uses the store's disk."""

import os
import re
from collections.abc import AsyncIterator
from itertools import groupby
from pathlib import Path
from typing import Any
from uuid import UUID

import pytest

from agent.files.platform.objects import PlatformObject
from agent.files.search_pace import SCAN_INTERVAL
from agent.images.references.urls import ImagesByKey, UrlsInFiles
from agent.images.usage.service import UsageService
from agent.images.usage.store_usage import StoreUsageMeter
from agent.images.usage.unused_rules import find_unused, find_users
from agent.records.record import Kind, Record
from tests.support.agents.image_site import BLOCK, ImageSite, image_site
from tests.support.fakes.clock import StillClock
from tests.support.fakes.memory_store import MemoryStore

A, B, C, D = (letter * 32 for letter in "abcd")
NAMES = {A: "a", B: "b", C: "c"}


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[ImageSite]:
    async with image_site(tmp_path, MemoryStore()) as site:
        yield site


async def frees(site: ImageSite) -> tuple[dict[str, int], int]:
    """The blocks that each unused image frees, and all together."""
    answer = await site.answer("GET", "/images/unused")
    return {one["name"]: one["frees"] // BLOCK for one in answer["data"]}, answer["meta"]["bytes"] // BLOCK


@pytest.mark.parametrize(
    ("images", "bootconfig", "unused"),
    [
        ({}, {}, "abc"),
        ({}, {"image": A}, "bc"),
        ({}, {"image": "b"}, "ac"),
        ({}, {"cmdline": "root=http://head/api/v1/image/c/content"}, "ab"),
        ({}, {"cmdline": f"root=https://head:52390/image/{str(UUID(C)).upper()}/content"}, "ab"),
        ({}, {"description": "see http://head/image/c"}, "ab"),
        ({}, {"cmdline": "root=http://proxy/?u=http%3A%2F%2Fhead%2Fimage%2Fc%2Fcontent"}, "ab"),
        ({}, {"cmdline": "root=http://head/api/v1/image/${name}/content"}, ""),
        ({}, {"cmdline": "root=http://head/store/image/${name}.img x=/images/a y=$url/content z=/myimage/b"}, "abc"),
        ({A: {"description": "http://head/image/a/content, from http://head/image/b/content"}}, {}, "ac"),
        ({}, {"repo": "a", "description": f"was {A}", "cmdline": "a b c"}, "abc"),
        ({A: {"frozen": True}}, {}, "bc"),
        ({A: {"parent": B}}, {}, "ac"),
        ({A: {"parent": " b "}}, {}, "ac"),
        ({A: {"parent": str(UUID(B)).upper()}}, {}, "ac"),
        ({A: {"parent": "b"}, B: {"parent": "c"}}, {}, "a"),
        ({A: {"parent": "b"}, B: {"parent": "a"}}, {}, "c"),
        ({A: {"parent": "a"}, B: {"parent": B}}, {}, "abc"),
        ({A: {"parent": "docker://b"}, B: {"parent": None}, C: {"parent": ["a"]}}, {}, "abc"),
    ],
)
def test_the_rule(images: dict[str, Any], bootconfig: dict[str, Any], unused: str) -> None:
    own = [Record(Kind.IMAGE, uid, 1, images.get(uid, {}), name) for uid, name in NAMES.items()]
    own.append(Record(Kind.BOOTCONFIG, D, 1, bootconfig, "a"))
    for objects in (own, [PlatformObject(str(one.kind), one.uid, one.name, one.body) for one in own]):
        assert (
            "".join(str(image.name) for image in find_unused(objects, find_users(objects, UrlsInFiles())).values())
            == unused
        )


async def test_an_image_called_unused_is_one_like_others(site: ImageSite) -> None:
    uid = await site.add_image("unused", 2)
    (image,) = (await site.answer("GET", "/api/v1/images/unused"))["data"]
    assert (image["uid"], image["source"], image["size"], image["unused_for"]) == (uid, "agent", 2 * BLOCK, 0)
    assert list((await site.answer("GET", "/image/unused"))["data"]) == [uid]
    assert (await site.answer("GET", "/head/files/unused"))["data"] == []


async def test_an_image_frees_only_what_nothing_else_keeps(site: ImageSite) -> None:
    for name in ("alone", "twin", "booted", "told", "rescue", "named", "outside", "linked", "aliased"):
        await site.add_image(name, 2)
    site.write("alone.img.sha256")
    await site.add_image("twin2", content={"filename": "twin.img"})
    await site.add_image("copy", content={"filename": "booted.img"})
    await site.add_image("absent", content={"filename": "absent.img"})
    await site.add_image("linked2", content={"filename": "linked2.img"})
    os.link(site.store / "linked.img", site.store / "linked2.img")
    os.link(site.store / "outside.img", site.directory / "elsewhere")
    (site.store / "latest").symlink_to("aliased.img")
    (site.store / "node.ks").write_text("liveimg --url=http://head/store/named.img\n")
    cmdline = "inst.ks=http://head/node.ks root=live:http://head/latest"
    await site.add_bootconfig("boot", image="booted", description="was told.img", cmdline=cmdline)
    site.set("files", keep=("rescue*",))
    each, together = await frees(site)
    assert {name: blocks for name, blocks in each.items() if blocks} == {"alone": 3}
    assert (len(each), together) == (12, 3 + 2 + 2)
    images = (await site.answer("GET", "/images/usage"))["data"]
    assert [one["name"] for one in images if one["file_booted_by"] == "boot"] == ["aliased", "named"]


async def test_an_image_frees_a_directory_and_what_its_texts_name(site: ImageSite) -> None:
    site.write("Rocky 9/a.img", 2)
    site.write("Rocky 9/sub/b.img", 3)
    site.write("origin.tar", 5)
    await site.add_image("tree", content={"filename": "Rocky 9"}, description="made from origin.tar")
    assert await frees(site) == ({"tree": 10}, 10)


async def test_the_images_of_the_platform_are_listed_with_its_command(site: ImageSite) -> None:
    for name in ("one", "two", "kernel"):
        site.write(name * 2, 2)
    await site.use_platform(
        images={
            A: {"name": "a", "content": {"filename": "oneone"}},
            B: {"name": "b", "content": {"filename": "twotwo"}},
        },
        bootconfigs={C: {"name": "c", "image": "b", "kernel": {"filename": "kernelkernel"}}},
    )
    (image,) = (await site.answer("GET", "/images/unused"))["data"]
    assert (image["source"], image["frees"], image["command"]) == ("platform", 2 * BLOCK, f"cw-imgctl -i {A} delete")
    used = (await site.answer("GET", "/images/usage"))["data"][1]
    assert used["used_by"] == [{"kind": "bootconfig", "uid": C, "name": "c", "field": "image"}]


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("path", ["/images/unused", "/images/usage", "/head/files/usage"])
async def test_without_an_answer_of_the_platform_nothing_is_listed(site: ImageSite, path: str) -> None:
    await site.add_image("a")
    await site.use_platform()
    await site.answer("GET", path)
    site.is_platform_away = True
    assert (await site.answer("GET", path, status=503))["reason"].startswith("cannot read the platform's images")


async def test_the_usage_counts_each_byte_once(site: ImageSite) -> None:
    await site.add_image("booted", 1)
    await site.add_image("same", content={"filename": "booted.img"})
    await site.add_image("old", 4)
    await site.add_image("older", content={"filename": "old.img"})
    await site.add_image("frozen", 8, frozen=True)
    for name, blocks in {"vmlinuz": 2, "told.iso": 16, "stray": 32, "removed": 64}.items():
        site.write(name, blocks)
    for name in ("booted.img", "frozen.img", "stray"):
        os.link(site.store / name, site.store / f"second-{name}")
    await site.add_bootconfig("boot", image="booted", kernel={"filename": "vmlinuz"}, description="see told.iso")
    await site.files.remove({"removed"}, force=True)
    usage = (await site.answer("GET", "/head/files/usage"))["data"]
    shares = {name: (one["files"], one["bytes"] / BLOCK) for name, one in usage.items() if isinstance(one, dict)}
    assert shares == {
        "booted": (2, 1 + 2),
        "unused_images": (1, 4),
        "unused_files": (2, 32),
        "kept": (4, 8 + 16),
        "trash": (1, 64),
    }
    assert 127 * BLOCK + usage["other"] + usage["free"] == usage["size"]


class SlowClock(StillClock):
    """So many seconds pass between two readings."""

    def __init__(self, step: float) -> None:
        super().__init__()
        self._step = step

    def monotonic(self) -> float:
        self.move(self._step)
        return super().monotonic()


@pytest.mark.release
@pytest.mark.parametrize(("took", "scans"), [(0.1, 1), (3, 3), (60, 36)])
async def test_the_scans_measure_a_slow_store_less_often(site: ImageSite, took: float, scans: int) -> None:
    clock = SlowClock(took)
    meter = StoreUsageMeter(UsageService(site.watch, site.files, site.references, site.clock), site.files, clock)
    await meter.measure_if_due(await site.files.find_unused())
    site.write("stray")
    for _ in range(scans):
        assert meter.last_usage.unused_files.files == 0
        clock.move(SCAN_INTERVAL - took)  # The next reading adds the rest.
        await meter.measure_if_due(await site.files.find_unused())
    assert meter.last_usage.unused_files.files == 1
    site.write("another")
    assert (await meter.measure()).unused_files.files == 2


async def test_a_scan_that_does_not_measure_still_notices_an_image_in_a_text(site: ImageSite) -> None:
    usage = UsageService(site.watch, site.files, site.references, site.clock)
    meter = StoreUsageMeter(usage, site.files, SlowClock(60))
    uid = await site.add_image("live")
    await site.add_bootconfig("boot", cmdline="ks=http://head/node.ks")
    await meter.measure_if_due(await site.files.find_unused())
    assert len((await site.watch.observe()).unused) == 1
    (site.store / "node.ks").write_text(f"liveimg --url=http://head/image/{uid}/content\n")
    await meter.measure_if_due(await site.files.find_unused())
    assert not (await site.watch.observe()).unused


async def test_files_that_only_free_text_keeps_are_listed_with_the_field(site: ImageSite) -> None:
    for name in ("lab.squashfs", "a.iso", "x86_64/Packages/p.rpm", "both.tar", "live.img", "dvd/deep/file", "stray"):
        site.write(name)
    site.write("new.img.sha256")
    uid = await site.add_image("new", description="Rebuilt from lab.squashfs and both.tar.")
    (site.store / "node.ks").write_text("liveimg --url=http://head/live.img\n")
    await site.add_bootconfig("boot", description="the vendor *.iso", cmdline="ks=http://head/node.ks x=both.tar")
    repo = {"name": "epel", "urls": ["https://example.org/epel/9/x86_64"], "iso": {"filename": "dvd"}}
    await site.objects[Kind.REPO].create(repo)
    answer = await site.answer("GET", "/head/files/unused")
    assert [file["filename"] for file in answer["data"]] == ["stray"]
    kept = {file["filename"]: file for file in answer["meta"]["kept"]}
    assert {name: (file["kind"], file["name"], file["field"]) for name, file in kept.items()} == {
        "lab.squashfs": ("image", "new", "description"),
        "a.iso": ("bootconfig", "boot", "description"),
        "x86_64/Packages/p.rpm": ("repo", "epel", "urls[0]"),
    }
    lab = kept["lab.squashfs"]
    assert (lab["uid"], lab["size"], answer["meta"]["kept_total"]) == (uid, BLOCK, 3)
    assert lab["reason"] == "only text keeps it: the field description of image new"
    assert [file["filename"] for file in (await site.answer("DELETE", "/head/files/unused"))["data"]] == ["stray"]


@pytest.mark.parametrize(("key", "found"), [("a*", ["a1"]), ("*", ["a1", "b"]), ("abababab*", ["b"])])
def test_a_short_part_of_a_name_means_no_uid_by_chance(key: str, found: list[str]) -> None:
    images = ImagesByKey([Record(Kind.IMAGE, "1" * 32, 1, {}, "a1"), Record(Kind.IMAGE, "ab" * 16, 1, {}, "b")])
    assert sorted({str(image.name) for image in images.find(key)}) == found


@pytest.mark.parametrize("is_booted", [False, True])
async def test_the_usage_measures_the_files_of_a_directory_together(
    site: ImageSite, monkeypatch: pytest.MonkeyPatch, *, is_booted: bool
) -> None:
    for number in range(60):
        site.write(f"tree/{number % 3}/{number}.img")
    await site.add_image("tree", content={"filename": "tree"})
    if is_booted:
        await site.add_bootconfig("boot", image="tree")
    measured = []
    real_stat = os.stat

    def stat(path, **options):
        if found := re.fullmatch(r"(\d+)\.img", str(path)):
            measured.append(int(found[1]) % 3)
        return real_stat(path, **options)

    monkeypatch.setattr(os, "stat", stat)
    await site.answer("GET", "/head/files/usage")
    assert {len(list(files)) % 20 for _, files in groupby(measured)} == {0}
