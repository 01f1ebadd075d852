"""A file that a program registers gets its mtime, by which it is recognized after a rename."""

import json
import os
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from tests.support.agents.image_site import BLOCK, ImageSite, image_site

MTIME = "2020-09-13T12:26:40.000Z"
FILE = {"filename": "images/a.img"}
FIELDS = [("image", "content"), ("bootconfig", "kernel"), ("bootconfig", "initramfs"), ("repo", "iso")]


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[ImageSite]:
    async with image_site(tmp_path) as site:
        site.write("images/a.img")
        os.utime(site.store / "images/a.img", (1.6e9, 1.6e9))
        yield site


async def read(site: ImageSite, kind: str = "image") -> Any:
    (fields,) = (await site.data("GET", f"/{kind}/a")).values()
    return fields


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("method", ["POST", "PUT", "PATCH"])
@pytest.mark.parametrize(("kind", "field"), FIELDS)
async def test_the_file_stays_after_a_rename(site: ImageSite, kind: str, field: str, method: str) -> None:
    path = f"/{kind}s"
    if method != "POST":
        await site.data("POST", path, {"name": "a"})
        path = f"/{kind}/a"
    await site.data(method, path, {"name": "a", field: FILE})
    assert (await read(site, kind))[field]["mtime"] == MTIME
    site.write("other.img")
    (site.store / "images").rename(site.store / "moved")
    assert await site.unused() == {"other.img"}


async def test_a_multipart_request_records_the_mtime_too(site: ImageSite) -> None:
    form = aiohttp.FormData()
    form.add_field("fields", json.dumps({"name": "a", "kernel": FILE}))
    form.add_field("initramfs", b"\0initramfs", filename="initrd")
    async with (
        aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(site.unix))) as session,
        session.post("http://head/bootconfigs/upload", data=form) as response,
    ):
        assert response.status == 201
    assert (await read(site, "bootconfig"))["kernel"]["mtime"] == MTIME


@pytest.mark.parametrize("method", ["PUT", "PATCH"])
async def test_a_repeated_request_changes_nothing(site: ImageSite, method: str) -> None:
    """It may reach a head whose copy has another mtime. A frozen object would refuse any change."""
    body = {"name": "a", "content": FILE, "frozen": True}
    await site.data("POST", "/images", body)
    site.write("images/a.img")
    await site.data(method, "/image/a", body)
    assert (await read(site))["content"]["mtime"] == MTIME


async def test_a_repeated_request_leaves_a_record_without_an_mtime(site: ImageSite) -> None:
    await site.add_image("a", content=FILE, frozen=True)
    await site.data("PATCH", "/image/a", {"content": FILE})
    assert (await read(site))["content"]["mtime"] is None


async def test_a_new_checksum_gets_the_new_mtime(site: ImageSite) -> None:
    await site.add_image("a", content={**FILE, "mtime": "2001-01-01T00:00:00Z"})
    await site.data("PATCH", "/image/a", {"content": {**FILE, "chksum": "sha256:" + "0" * 64}})
    assert (await read(site))["content"]["mtime"] == MTIME


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize(
    ("given", "mtime"),
    [({"mtime": "today"}, "today"), ({"size": 1}, None), ({"filename": "absent"}, None), ({"size": BLOCK}, MTIME)],
)
async def test_only_the_mtime_of_the_described_file_is_added(
    site: ImageSite, given: dict[str, Any], mtime: str | None
) -> None:
    await site.data("POST", "/images", {"name": "a", "content": FILE | given})
    assert (await read(site))["content"] == {"chksum": None, "size": None, **FILE, **given, "mtime": mtime}


async def test_a_smaller_build_under_the_same_name_is_not_damaged(site: ImageSite) -> None:
    await site.data("POST", "/images", {"name": "a", "content": FILE})
    (site.store / "images/a.img").write_bytes(b"\0smaller")
    assert (await site.data("GET", "/head/files/missing")) == []
