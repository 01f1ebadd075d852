"""After a bad rollout and many edits, the versions with the former files are still there, and are named."""

import asyncio

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.ctl.commands.shared.rollback_needs import format_rollback_needs
from agent.images.history.stored_form import MAX_OLDER_BYTES, MAX_VERSIONS, Refusal, Version, build_history
from agent.images.rollback.former_files import FormerFileFinder
from agent.images.rollback.needs import list_rollback_needs
from agent.images.rollback.timeline_store import update_timeline
from tests.support.agents.image_site import image_site
from tests.support.fakes.interleaved_store import records
from tests.support.fakes.peers import MemoryPeers, answers
from tests.support.machine.disks import DISKS

__all__ = ["records"]

UID = "b" * 32
BOOT = f"/bootconfig/{UID}"


@pytest.fixture
async def site(tmp_path, records):
    """Version 1 is good. Version 2 has a new kernel, and version 3 a new image."""
    async with image_site(tmp_path, records) as site:
        for name in ("good", "bad"):
            site.write(name)
        await site.add_image("old")
        await site.add_image("new")
        body = {"uid": UID, "name": "boot", "kernel": {"filename": "good"}, "image": "old"}
        await site.data("POST", "/bootconfigs", body)
        await site.data("PATCH", BOOT, {"kernel": {"filename": "bad"}})
        await site.data("PATCH", BOOT, {"image": "new"})
        yield site


async def edit(site, count):
    for number in range(count):
        await site.data("PATCH", BOOT, {"cmdline": f"try={number}"})


async def list_history(site, field):
    return {version["number"]: version[field] for version in await site.data("GET", f"{BOOT}/history")}


def make_version(number, kernel=None, initramfs=None, image=None, cmdline=""):
    files = {field: name and {"filename": name} for field, name in (("kernel", kernel), ("initramfs", initramfs))}
    return Version(number, {**files, "image": image, "cmdline": cmdline})


async def test_the_ways_back_outlast_the_edits_and_blame_nobody_for_the_gap(site):
    await edit(site, 12)
    changed = await list_history(site, "changed")
    assert list(changed) == [1, 2, *range(8, 16)]
    assert [changed[number] for number in (2, 8, 9)] == [["kernel"], ["kernel", "image", "cmdline"], ["cmdline"]]
    await site.data("POST", f"{BOOT}/rollback?to=1")


NAMES = st.sampled_from([None, "a", "b"])


@given(st.lists(st.tuples(NAMES, NAMES, NAMES, st.booleans()), max_size=6), st.integers(0, 12))
def test_the_newest_unrefused_version_with_another_file_stays(changes, edits):
    changes += [("a", "a", "a", False)] * edits
    versions = [make_version(number, *change[:3], str(number)) for number, change in enumerate(changes, 1)]
    refused = [version for version, change in zip(versions, changes, strict=True) if change[3]]

    kept = build_history(versions, [Refusal(one.set_digest, "head", "torn") for one in refused], None).versions

    assert len(kept) == min(len(versions), MAX_VERSIONS)
    assert kept == sorted(kept, key=versions.index)
    assert kept[-7:] == versions[-7:]
    for field in ("kernel", "initramfs", "image"):
        others = [one for one in versions if one.fields[field] not in (None, versions[-1].fields[field])]
        assert all(one in kept for one in [one for one in others if one not in refused][-1:])


def test_a_way_back_that_is_too_large_displaces_no_other_version():
    versions = [make_version(1, "a", "a"), make_version(2, "b", "c", cmdline="x" * MAX_OLDER_BYTES)]
    versions += [make_version(number, "b", "b") for number in (3, 4, 5)]
    assert [one.number for one in build_history(versions, [], None).versions] == [1, 3, 4, 5]


async def test_a_plain_rollback_prefers_its_point_to_a_version_beyond_a_gap(site, records):
    for number in range(MAX_VERSIONS + 1):
        await site.data("PATCH", BOOT, {"cmdline": f"wrong={number}"})
        await update_timeline(records, UID, lambda line: line.with_refusal(line.present.set_digest, "head", "wrong"))
    assert list((await site.data("POST", f"{BOOT}/rollback"))["fields"]) == ["cmdline"]


async def test_a_removal_names_the_version_unless_a_plain_rollback_needs_it(site, records):
    needs = [need for need in await list_rollback_needs(records) if need.filename == "good"]
    (warning,) = format_rollback_needs(needs, "It fails.")
    assert warning == "A rollback of boot configuration boot to version 1 needs the kernel good. It fails."
    assert [need.get("version") for need in (await site.answer("GET", "/image/old"))["meta"]["rollbacks"]] == [None]
    await edit(site, 1)
    (plain,) = (await site.answer("GET", BOOT))["meta"]["rollbacks"]
    assert plain["image"] in await site.data("GET", "/image/new")
    assert (await site.answer("DELETE", "/image/old"))["meta"]["warnings"] == [
        "a rollback of boot configuration boot to version 2 needs the image old, and fails now."
    ]


async def test_a_version_has_an_obstacle_once_its_file_has_left_the_trash(site):
    store = site.agent.files.store
    await store.move_to_trash(await store.stat_files(["good"]))
    assert await list_history(site, "obstacle") == {1: None, 2: None, 3: None}
    await site.data("DELETE", "/head/files/trash")
    assert await list_history(site, "obstacle") == {1: "file-gone", 2: None, 3: None}


@pytest.mark.parametrize(
    ("has_it", "away", "absent", "gone"),
    [
        (False, {}, [], {"lost"}),
        (True, {}, [], set()),
        (False, {"other": "cut"}, [], set()),
        (False, {}, ["off"], set()),
    ],
    ids=["nowhere", "elsewhere", "no answer", "a head is down"],
)
async def test_a_file_is_gone_only_if_each_head_says_so(site, has_it, away, absent, gone):
    lacks_it = False
    peers = MemoryPeers({"first": answers(lacks_it), "other": answers(has_it)}, away)
    former = FormerFileFinder(DISKS, site.store, site.files, peers, lambda: ["first", "other"], lambda: absent)
    assert await former.list_gone(["good", "lost"]) == gone


@pytest.mark.release
async def test_a_head_that_hangs_does_not_keep_the_history(site):
    class HangingPeers:
        async def request(self, *_, **__):
            await asyncio.Event().wait()

    former = FormerFileFinder(DISKS, site.store, site.files, HangingPeers(), lambda: ["other"])
    assert await former.list_gone(["lost"]) == set()
