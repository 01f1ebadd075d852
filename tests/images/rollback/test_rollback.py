"""A rollback overwrites no other change, and names only files that have their former content."""

import hashlib
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from agent.base.errors import Unavailable
from agent.images.rollback.former_files import FormerFileFinder
from agent.images.rollback.points import read_point
from agent.images.wire import FileReference
from agent.log.facts import sanitize_facts
from agent.log.sentence import format_message
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.support.agents.image_site import BLOCK, DAY, ImageSite, image_site
from tests.support.fakes.interleaved_store import InterleavedStore, records
from tests.support.fakes.peers import MemoryPeers, answers
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS

__all__ = ["records"]

ROLLBACK = "/bootconfig/boot/rollback"


@pytest.fixture
async def site(tmp_path: Path, records: InterleavedStore) -> AsyncIterator[ImageSite]:
    """The last change of `boot` has replaced its kernel and its image."""
    async with image_site(tmp_path, records) as site:
        for name in ("vmlinuz", "old.img"):
            site.write(name)
        digits = hashlib.sha256((site.store / "vmlinuz").read_bytes()).hexdigest()
        await site.add_image("old", content={"filename": "old.img", "size": BLOCK})
        await site.add_bootconfig("boot", image="old", kernel={"filename": "vmlinuz", "chksum": f"sha256:{digits}"})
        await site.objects[Kind.BOOTCONFIG].patch("boot", {"image": None, "kernel": None})
        yield site


async def refusal(site: ImageSite, status: int, headers: dict[str, str] | None = None) -> str:
    """Return the code of a rollback that must fail and leave the boot configuration without its former kernel."""
    got, envelope = await site.ask("POST", ROLLBACK, headers=headers)
    assert got == status, envelope
    assert not (await site.objects[Kind.BOOTCONFIG].get("boot")).body.get("kernel")
    return envelope["code"]


async def trash_kernel(site: ImageSite) -> None:
    store = site.agent.files.store
    assert await store.move_to_trash(await store.stat_files(["vmlinuz"])) == [None]


async def test_a_change_during_a_rollback_is_not_overwritten(site: ImageSite, records: InterleavedStore) -> None:
    bootconfigs = site.objects[Kind.BOOTCONFIG]
    records.race("after get", Kind.RELEASE, lambda: bootconfigs.patch("boot", {"cmdline": "theirs"}))
    await refusal(site, 412)


async def test_a_rollback_requires_the_revision_of_the_client(site: ImageSite) -> None:
    revision = (await site.objects[Kind.BOOTCONFIG].get("boot")).revision
    await refusal(site, 412, {"If-Match": f'"{revision - 1}"'})


async def test_no_file_leaves_the_trash_if_the_database_fails_meanwhile(
    site: ImageSite, records: InterleavedStore
) -> None:
    async def fail() -> None:
        records.problem = "it is damaged"

    await trash_kernel(site)
    records.race("after get", Kind.IMAGE, fail)
    await site.answer("POST", ROLLBACK, status=503)
    assert not (site.store / "vmlinuz").exists()


async def test_a_file_that_cannot_leave_the_trash_stops_the_rollback(site: ImageSite) -> None:
    site.write("boot/initrd")
    for initramfs in ({"filename": "boot/initrd"}, None):
        await site.objects[Kind.BOOTCONFIG].patch("boot", {"initramfs": initramfs})
    store = site.agent.files.store
    await store.move_to_trash(await store.stat_files(["boot/initrd"]))
    (site.store / "boot").rmdir()
    site.write("boot")
    assert "cannot leave the trash" in (await site.answer("POST", ROLLBACK, status=409))["reason"]


async def test_other_content_in_the_trash_is_not_the_former_file(site: ImageSite) -> None:
    site.write("vmlinuz", blocks=2)
    await trash_kernel(site)
    assert await refusal(site, 409) == "file-gone"


async def test_a_truncated_file_of_the_former_image_stops_the_rollback(site: ImageSite) -> None:
    (site.store / "old.img").write_bytes(b"hsqs")
    assert await refusal(site, 409) == "file-gone"


@pytest.mark.parametrize("content", [{"filename": "new.img", "size": BLOCK}, {"filename": "old.img", "size": 1}])
async def test_without_checksums_the_name_and_the_size_identify_the_image(
    site: ImageSite, content: dict[str, Any]
) -> None:
    await site.objects[Kind.IMAGE].patch("old", {"content": content})
    assert await refusal(site, 409) == "image-changed"


@pytest.mark.parametrize("has_it", [False, True])
async def test_another_head_counts_only_if_it_has_the_file(tmp_path: Path, *, has_it: bool) -> None:
    former = FormerFileFinder(DISKS, tmp_path, None, MemoryPeers({"other": answers(has_it)}), lambda: ["other"])
    assert await former.is_elsewhere(FileReference("vmlinuz")) is has_it


async def test_the_answer_of_a_rollback_is_as_described(site: ImageSite) -> None:
    """The client checks each answer against the OpenAPI description."""
    await site.answer("POST", ROLLBACK)
    assert (await site.objects[Kind.BOOTCONFIG].get("boot")).body["kernel"]["filename"] == "vmlinuz"


async def test_an_observation_of_the_images_leaves_the_rollback_point(site: ImageSite) -> None:
    await site.watch.observe()
    assert await read_point(site.records, (await site.objects[Kind.BOOTCONFIG].get("boot")).uid) is not None


async def test_a_frozen_boot_configuration_is_refused_before_a_file_is_restored(site: ImageSite) -> None:
    await site.objects[Kind.BOOTCONFIG].patch("boot", {"frozen": True})
    await trash_kernel(site)
    assert await refusal(site, 409) == "frozen"
    assert not (site.store / "vmlinuz").exists()


async def test_a_dry_run_changes_neither_the_record_nor_the_trash(site: ImageSite) -> None:
    before = await site.objects[Kind.BOOTCONFIG].get("boot")
    await trash_kernel(site)
    await site.answer("POST", f"{ROLLBACK}?dry_run=1")
    assert await site.objects[Kind.BOOTCONFIG].get("boot") == before
    assert not (site.store / "vmlinuz").exists()


async def test_a_change_that_was_not_recorded_is_not_overwritten(site: ImageSite, records: InterleavedStore) -> None:
    boot = await site.objects[Kind.BOOTCONFIG].get("boot")
    await records.commit(Put(Kind.BOOTCONFIG, boot.uid, {**boot.body, "cmdline": "theirs"}, "boot"))
    assert await refusal(site, 409) == "no-rollback"


async def test_a_boot_configuration_that_never_changed_has_no_rollback(site: ImageSite) -> None:
    await site.add_bootconfig("new")
    assert (await site.answer("POST", "/bootconfig/new/rollback", status=409))["code"] == "no-rollback"


async def test_a_deleted_image_stops_the_rollback(site: ImageSite) -> None:
    await site.objects[Kind.IMAGE].delete("old")
    assert await refusal(site, 409) == "image-gone"


async def test_another_checksum_of_the_image_stops_the_rollback(site: ImageSite) -> None:
    def content(digit: str) -> dict[str, Any]:
        return {"content": {"filename": "old.img", "size": BLOCK, "chksum": f"sha256:{digit * 64}"}}

    await site.objects[Kind.IMAGE].patch("old", content("1"))
    for image in ("old", None):
        await site.objects[Kind.BOOTCONFIG].patch("boot", {"image": image})
    await site.objects[Kind.IMAGE].patch("old", content("2"))
    assert await refusal(site, 409) == "image-changed"


async def find_needs(site, method, path, body=None):
    status, envelope = await site.ask(method, path, body)
    assert status == 200, envelope
    needs = envelope["data"]["rollbacks"] if "prune" in path else envelope["meta"].get("rollbacks", [])
    return [(need["name"], need["field"], need.get("filename")) for need in needs]


@pytest.mark.release
async def test_each_step_that_destroys_a_former_kernel_names_the_rollback(site):
    site.write("unrelated")
    await site.wait(DAY)
    kernel = [("boot", "kernel", "vmlinuz")]

    assert await find_needs(site, "POST", "/head/files/remove?force=1", {"filenames": ["unrelated"]}) == []
    assert await find_needs(site, "GET", "/head/files/trash") == []
    assert await find_needs(site, "DELETE", "/head/files/unused?dry_run=1") == kernel
    assert await find_needs(site, "DELETE", "/head/files/unused?force=1") == kernel
    assert await find_needs(site, "GET", "/head/files/trash") == kernel
    assert await find_needs(site, "DELETE", "/head/files/trash") == kernel
    assert await refusal(site, 409) == "file-gone"


@pytest.mark.release
async def test_a_prune_names_the_rollback_that_needs_its_image(site):
    await site.add_retired_image("unrelated")
    await site.wait(DAY)

    for path in ("/images/prune?dry_run=1", "/images/prune"):
        assert await find_needs(site, "POST", path, {"older_than": 0}) == [("boot", "image", None)]

    assert await refusal(site, 409) == "image-gone"
    await site.wait(DAY)
    assert ("boot", "image", "old.img") in await find_needs(site, "DELETE", "/head/files/unused?dry_run=1")


async def test_a_change_that_is_not_recorded_leaves_the_way_back_to_the_former_kernel(site, records):
    boot = await site.objects[Kind.BOOTCONFIG].get("boot")
    await records.commit(Put(Kind.BOOTCONFIG, boot.uid, {**boot.body, "cmdline": "theirs"}, "boot"))
    await trash_kernel(site)
    assert await find_needs(site, "GET", "/head/files/trash") == [("boot", "kernel", "vmlinuz")]


async def test_the_trash_is_listed_without_the_database(site, records):
    async def fail():
        raise Unavailable("it is damaged")

    await trash_kernel(site)
    records.race("after list", Kind.RELEASE, fail)
    assert await find_needs(site, "GET", "/head/files/trash") == []


async def warns_of_undo(site: ImageSite, path: str) -> bool:
    envelope = await site.answer("POST", path)
    return any("undoes it" in warning for warning in envelope.get("meta", {}).get("warnings", ()))


async def test_only_a_rollback_of_a_rollback_warns_that_it_undoes_it(site: ImageSite) -> None:
    assert not await warns_of_undo(site, ROLLBACK)
    await site.data("PATCH", "/bootconfig/boot", {"description": "no change of what nodes boot"})
    assert await warns_of_undo(site, f"{ROLLBACK}?dry_run=1")
    assert await warns_of_undo(site, ROLLBACK)
    for cmdline in ("debug", ""):
        await site.data("PATCH", "/bootconfig/boot", {"cmdline": cmdline})
    assert not await warns_of_undo(site, ROLLBACK)


async def test_an_image_is_needed_only_while_its_boot_configuration_can_go_back_to_it(site: ImageSite) -> None:
    await site.add_image("unrelated")
    assert "meta" not in await site.answer("GET", "/image/unrelated")
    for path in ("/image/old", "/bootconfig/boot"):
        assert await find_needs(site, "GET", path) == [("boot", "image", None)]
    await site.data("DELETE", "/bootconfig/boot")
    assert "meta" not in await site.answer("DELETE", "/image/old")


async def test_the_audit_line_has_the_old_and_the_new_image(site: ImageSite) -> None:
    await site.add_image("new")
    with log_lines() as lines:
        await site.data("POST", ROLLBACK)
        await site.data("PATCH", "/bootconfig/boot", {"image": "new"})
        await site.data("PATCH", "/bootconfig/boot", {"cmdline": "secret"})
    changes = [line for line in lines if line.get("changed")]
    sentences = [format_message("", [line["wording"].template], sanitize_facts(line)) for line in changes]
    assert [sentence.partition(" boot: ")[2] for sentence in sentences] == [
        "image, kernel; the image was none, and is now old; it is version 3",
        "image; the image was old, and is now new; it is version 4",
        "cmdline; it is version 5",
    ]
