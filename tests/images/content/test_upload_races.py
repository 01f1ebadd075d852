"""The conditions of a request hold until its record is written, and an upload replaces no other file."""

import hashlib
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from aiohttp import FormData

from agent.records.record import Kind
from tests.support.agents.image_site import ImageSite, image_site
from tests.support.fakes.interleaved_store import InterleavedStore, records
from tests.support.web.http import client

__all__ = ["records"]

CONTENT = "/image/a/content"
OTHER = {"filename": "other.img"}


@pytest.fixture
async def site(tmp_path: Path, records: InterleavedStore) -> AsyncIterator[ImageSite]:
    """The image `a` has no content."""
    async with image_site(tmp_path, records) as site:
        await site.add_image("a", content=None)
        yield site


async def send(site: ImageSite, method: str, path: str, **options: Any) -> int:
    async with client(site.unix) as session, session.request(method, path, **options) as answer:
        return answer.status


def described(filename: str, content: bytes) -> dict[str, str]:
    return {"filename": filename, "chksum": f"sha256:{hashlib.sha256(content).hexdigest()}"}


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
@pytest.mark.parametrize("header", ["If-Match", "If-None-Match"])
async def test_a_change_after_the_last_check_is_not_overwritten(
    site: ImageSite, records: InterleavedStore, method: str, header: str
) -> None:
    images = site.objects[Kind.IMAGE]
    value = {"If-Match": f'"{(await images.get("a")).revision}"', "If-None-Match": "*"}[header]

    async def change() -> None:
        await images.patch("a", {"content": OTHER})

    records.race("before commit" if method == "PUT" else "after get", Kind.IMAGE, change)
    path = f"/image/{(await records.list_records(Kind.IMAGE))[0].uid}/content"
    status = await send(site, method, path, headers={header: value}, data=b"\0new" if method == "PUT" else None)
    assert (status, (await images.get("a")).body["content"]["filename"]) == (412, "other.img")


async def test_a_change_with_files_needs_the_present_revision(site: ImageSite) -> None:
    images = site.objects[Kind.IMAGE]
    seen = await images.get("a")
    changed = await images.patch("a", {"description": "needed"})
    form = FormData()
    form.add_field("fields", b"{}", filename="fields")
    form.add_field("content", b"\0new", filename="new")
    status = await send(site, "PATCH", "/image/a/upload", headers={"If-Match": f'"{seen.revision}"'}, data=form)
    assert (status, await images.get("a")) == (412, changed)


async def test_an_upload_gets_a_new_name_if_the_old_one_leads_out_of_the_store(site: ImageSite, tmp_path: Path) -> None:
    (tmp_path / "outside").mkdir()
    (site.store / "link").symlink_to(tmp_path / "outside")
    images = site.objects[Kind.IMAGE]
    await images.patch("a", {"content": described("link/a.img", b"\0new")})
    status = await send(site, "PUT", CONTENT, data=b"\0new")
    assert status == 200
    assert (await images.get("a")).body["content"]["filename"] != "link/a.img"


async def test_an_upload_leaves_a_file_for_which_another_object_has_another_checksum(site: ImageSite) -> None:
    (site.store / "shared").write_bytes(b"\0old")
    await site.add_image("b", content=described("shared", b"\0old"))
    await site.objects[Kind.IMAGE].patch("a", {"content": described("shared", b"\0new")})
    status = await send(site, "PUT", CONTENT, data=b"\0new")
    assert (status, (site.store / "shared").read_bytes()) == (200, b"\0old")


async def test_another_content_does_not_take_the_name_of_a_missing_file(site: ImageSite) -> None:
    await site.add_image("b", content=described("shared", b"\0new"))
    images = site.objects[Kind.IMAGE]
    await images.patch("a", {"content": {"filename": "shared"}})
    assert await send(site, "PUT", CONTENT, data=b"\0new") == 200
    assert (await images.get("a")).body["content"]["filename"] != "shared"


async def test_an_upload_does_not_fill_a_missing_file_whose_checksum_is_disputed(site: ImageSite) -> None:
    await site.add_image("b", content=described("shared", b"\0old"))
    await site.objects[Kind.IMAGE].patch("a", {"content": described("shared", b"\0new")})
    assert await send(site, "PUT", CONTENT, data=b"\0new") == 200
    assert not (site.store / "shared").exists()


@pytest.mark.parametrize(("header", "status"), [("If-Match", 412), ("If-None-Match", 422)])
async def test_a_condition_that_cannot_be_checked_changes_nothing(site: ImageSite, header: str, status: int) -> None:
    assert await send(site, "PUT", CONTENT, headers={header: '"1-2"'}, data=b"\0new") == status
    assert not (await site.objects[Kind.IMAGE].get("a")).body.get("content")
