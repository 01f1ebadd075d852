"""Work on one object reads no list of records, and `status` does not open the store again for each file."""

import hashlib
import os
from dataclasses import dataclass, field
from typing import override

import pytest

from agent.records.record import Kind, Record
from tests.support.agents.image_site import image_site
from tests.support.fakes.memory_store import MemoryStore
from tests.support.machine.store_files import put


@dataclass
class ListingStore(MemoryStore):
    """It notes each kind that is listed."""

    listed: list[Kind] = field(default_factory=list)

    @override
    async def list_records(self, kind: Kind) -> list[Record]:
        self.listed.append(kind)
        return await super().list_records(kind)


@pytest.fixture
async def site(tmp_path):
    async with image_site(tmp_path, ListingStore()) as site:
        await site.add_image("gpu")
        await site.add_bootconfig("boot", image="gpu", cmdline="root=gpu.img /api/v1/image/gpu/content")
        yield site


async def list_rollbacks(site, image):
    meta = (await site.answer("GET", f"/image/{image}")).get("meta") or {}
    return [need["name"] for need in meta.get("rollbacks", ())]


async def test_an_image_shows_its_rollbacks_at_once_and_then_without_a_listing(site):
    await site.add_image("new")
    assert await list_rollbacks(site, "gpu") == []
    await site.data("PATCH", "/bootconfig/boot", {"image": "new"})
    assert await list_rollbacks(site, "gpu") == ["boot"]

    await site.data("PATCH", "/image/gpu", {"frozen": True})
    site.records.listed.clear()
    assert await list_rollbacks(site, "gpu") == ["boot"]
    assert await list_rollbacks(site, "new") == []
    assert Kind.RELEASE not in site.records.listed


async def test_a_new_description_reads_no_boot_configuration(site):
    site.records.listed.clear()
    await site.data("PATCH", "/image/gpu", {"description": "new"})
    assert Kind.BOOTCONFIG not in site.records.listed


@pytest.mark.parametrize(
    ("change", "warning"),
    [
        ({"name": "other"}, "by the old name"),
        ({"content": None}, "has no file any more"),
        ({"content": {"filename": "other.img"}}, "still names the old file"),
    ],
)
async def test_a_change_that_breaks_a_boot_configuration_says_so(site, change, warning):
    site.write("other.img")
    assert warning in " ".join((await site.answer("PATCH", "/image/gpu", change))["meta"]["warnings"])


async def test_the_headers_of_many_files_are_read_together_and_a_link_out_of_the_store_is_not(site, monkeypatch):
    async def count_openings():
        opened.clear()
        findings = (await site.data("GET", "/head/doctor"))["findings"]
        assert [one["detail"] for one in findings if one["cause"] == "file-of-wrong-kind"] == [
            "nodes may not boot: the kernel of boot configuration b9 is a file of the kind squashfs: k9"
        ]
        return opened.count(site.store)

    def open_and_note(path, *arguments, **keywords):
        opened.append(path)
        return real_open(path, *arguments, **keywords)

    for number in range(40):
        put(site.store, f"k{number}", b"\0")
        await site.add_bootconfig(f"b{number}", kernel={"filename": f"k{number}"})
    site.write("k9")
    put(site.directory, "outside", b"<html>")
    (site.store / "k0").unlink()
    (site.store / "k0").symlink_to(site.directory / "outside")
    await site.files.scan()
    opened = []
    real_open = os.open
    monkeypatch.setattr(os, "open", open_and_note)
    first = await count_openings()
    assert first - await count_openings() < 5


async def test_a_change_that_leaves_the_files_alone_causes_no_scan_of_the_copies(tmp_path):
    async with image_site(tmp_path) as site:
        scrubber = site.agent.copies.scrubber
        site.write("first.img")
        chksum = hashlib.sha256((site.store / "first.img").read_bytes()).hexdigest()
        await site.add_image("first", content={"filename": "first.img", "chksum": chksum})
        await scrubber.verify_if_due()
        await scrubber.verify_if_due()  # The reading has changed the copy's state.
        (site.store / "first.img").unlink()

        await site.data("PATCH", "/image/first", {"description": "changed"})
        await scrubber.verify_if_due()
        assert scrubber.oldest_check_age is not None

        await site.add_image("second")
        await scrubber.verify_if_due()
        assert scrubber.oldest_check_age is None
