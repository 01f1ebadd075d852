"""A prune leaves the images that nodes may boot through the site's own menus."""

import re
import shlex
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from agent.images.references.boot_marks import boot_mark_uid
from agent.records.record import Kind
from tests.support.agents.image_site import DAY, ImageSite, image_site
from tests.support.agents.local_head import connected_heads

REGISTERED = "was registered in place, and no boot configuration is known to have used it"
UPLOAD = "up.content.01234567.0123456789abcdef"
MENU = f"LABEL gpu\n APPEND root=live:http://head1/{UPLOAD}\n"


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[ImageSite]:
    async with image_site(tmp_path) as site:
        yield site


async def prune(site: ImageSite, older_than: object = 0) -> tuple[list[str], dict[str, str]]:
    """Return the pruned images, and why others stay. The dry run must say the same."""
    results = []
    for query in ("?dry_run=1", ""):
        result = await site.data("POST", f"/images/prune{query}", {"older_than": older_than})
        kept = {image["name"]: image["reason"] for image in result["kept"]}
        results.append(([image["name"] for image in result["images"]], kept))
    assert results[0] == results[1]
    return results[1]


async def add_upload(site: ImageSite) -> str:
    site.write(UPLOAD)
    return await site.add_image("up", content={"filename": UPLOAD})


def write_menu(directory: Path, text: str = MENU) -> Path:
    menu = directory / "srv/tftp/pxelinux.cfg/default"
    menu.parent.mkdir(parents=True, exist_ok=True)
    menu.write_text(text)
    return menu


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize(
    "changes",
    [[], [{"name": "b"}, {"name": "a"}], [{"frozen": True}, {"frozen": False}], [{"content": {"filename": "new.img"}}]],
)
async def test_a_registered_image_stays(site: ImageSite, changes: list[dict[str, Any]]) -> None:
    uid = await site.add_image("a")
    await add_upload(site)
    for change in changes:
        await site.data("PATCH", f"/image/{uid}", change)
    assert await prune(site) == (["up"], {"a": REGISTERED})


async def test_to_be_a_parent_is_no_use(site: ImageSite) -> None:
    await site.add_image("a")
    await site.add_image("child", content=None, parent="a")
    assert await prune(site) == (["child"], {"a": REGISTERED})
    assert await prune(site) == ([], {"a": REGISTERED})


async def test_a_use_that_no_head_has_seen_outlasts_a_rename_a_clean_and_a_restart(site: ImageSite) -> None:
    await site.add_image("a")
    await site.add_bootconfig("n", image="a")
    await site.data("DELETE", "/bootconfig/n")
    await site.data("PATCH", "/image/a", {"name": "b"})
    await site.wait(400 * DAY)
    await site.data("POST", "/database/clean")
    await site.restart()
    assert await prune(site) == (["b"], {})


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize(
    ("fields", "is_use"),
    [
        ({"cmdline": "root=live:http://head/image/a/content"}, True),
        ({"cmdline": "root=live:http://head/image/${name}/content"}, False),
        ({"cmdline": "root=/images/a.img"}, True),
        ({"cmdline": "inst.ks=/node.ks"}, True),
        ({"cmdline": "root=/images/${name}.img"}, False),
        ({"cmdline": "root=http://head/elsewhere/a.img"}, False),
        ({"cmdline": "inst.repo=http://head/images/"}, False),
        ({"description": "not http://head/image/a/content or a.img"}, False),
    ],
)
async def test_only_a_certain_use_counts(site: ImageSite, fields: dict[str, str], *, is_use: bool) -> None:
    site.write("images/a.img")
    await site.add_image("a", content={"filename": "images/a.img"})
    (site.store / "node.ks").write_text("liveimg --url=http://head/image/a/content")
    await site.add_bootconfig("n", **fields)
    await site.data("GET", "/images/usage")
    await site.data("DELETE", "/bootconfig/n")
    await site.data("PATCH", "/image/a", {"name": "b"})
    assert await prune(site) == ((["b"], {}) if is_use else ([], {"b": REGISTERED}))


async def test_the_platform_boots_its_own_image_of_that_name(site: ImageSite) -> None:
    await site.add_image("stock")
    bootconfig = {"name": "n", "kernel": {"filename": "vmlinuz"}, "image": "stock"}
    await site.use_platform(bootconfigs={"b" * 32: bootconfig})
    await site.watch.observe()
    del bootconfig["image"]
    assert await prune(site) == ([], {"stock": REGISTERED})


async def test_the_mark_of_a_use_goes_with_its_image_and_returns_with_it(site: ImageSite) -> None:
    uid = await site.add_retired_image("a")
    done = await site.data("POST", "/images/prune", {"older_than": 0})
    await site.watch.observe()
    assert await site.records.get(Kind.RELEASE, boot_mark_uid(uid)) is None
    await site.data("POST", "/images/restore", {"prune": done["prune"]})
    assert await prune(site) == (["a"], {})


async def test_the_mark_of_an_image_that_is_newer_than_the_observation_stays(site: ImageSite) -> None:
    async def add_once() -> None:
        if not await site.objects[Kind.IMAGE].has("a"):
            await site.add_retired_image("a")

    await site.use_platform(add_once)
    await site.watch.observe()
    assert await prune(site) == (["a"], {})


async def test_an_upload_stays_while_a_menu_names_its_file_and_its_age_counts_from_then(site: ImageSite) -> None:
    await add_upload(site)
    menu = write_menu(site.directory)
    await site.wait(40 * DAY)
    assert await prune(site, "30d") == ([], {"up": f"has a file that {menu} names"})
    menu.write_text("LABEL local\n")
    assert await prune(site, "30d") == ([], {})
    site.clock.move(30 * DAY)
    assert await prune(site, "30d") == (["up"], {})


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("way", ["link", "keep"])
async def test_a_menu_in_the_store_counts(site: ImageSite, way: str) -> None:
    await add_upload(site)
    (site.store / "boot.ipxe").write_text(f"#!ipxe\ninitrd {UPLOAD}\n")
    if way == "link":
        write_menu(site.directory, "").with_name("boot.ipxe").symlink_to(site.store / "boot.ipxe")
    else:
        site.set("files", keep="boot.ipxe")
    assert await prune(site) == ([], {"up": "has a file that boot.ipxe names"})


async def test_an_export_is_no_menu(site: ImageSite) -> None:
    site.write("images/a.img")
    await site.add_retired_image("a", content={"filename": "images/a.img"})
    (site.directory / "etc").mkdir(exist_ok=True)
    (site.directory / "etc/exports").write_text(f"{site.store}/images *(ro)\n")
    assert await prune(site) == (["a"], {})
    assert "images/a.img" not in await site.unused()


async def test_a_menu_that_is_written_during_the_prune_brings_the_image_back(site: ImageSite) -> None:
    await add_upload(site)

    async def write_after_deletion() -> None:
        if not await site.objects[Kind.IMAGE].has("up"):
            write_menu(site.directory)

    await site.use_platform(write_after_deletion)
    result = await site.data("POST", "/images/prune", {"older_than": 0})
    assert (result["images"], await site.image_names()) == ([], ["up"])


@pytest.mark.release
async def test_the_menu_of_another_head_counts(tmp_path: Path) -> None:
    async with connected_heads(tmp_path, 2) as heads:
        for head in heads:
            await head.data("POST", "/images", {"uid": "a" * 32, "name": "up", "content": {"filename": UPLOAD}})
        menu = write_menu(heads[1].directory)
        assert await prune(heads[0]) == ([], {"up": f"has a file that {menu} names on another head"})


async def test_the_list_promises_only_what_a_prune_frees(site: ImageSite) -> None:
    await site.add_image("a")
    listed = (await site.ctl("images", "ls", "--unused")).stdout
    assert "images prune" not in listed
    await add_upload(site)
    listed = (await site.ctl("images", "ls", "--unused")).stdout
    assert "2 unused images, 8.0 KiB to free. A prune can free up to 4.0 KiB." in listed
    (removal,) = re.findall("cw-headctl (images rm .*)", listed)
    assert (await site.ctl(*shlex.split(removal), "--yes")).returncode == 0
    assert await site.image_names() == ["up"]
