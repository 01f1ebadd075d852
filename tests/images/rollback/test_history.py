"""A boot configuration keeps its last versions, and a number never changes its meaning."""

import getpass
import json
import random

import aiohttp
import pytest

from agent.base.errors import Unavailable
from agent.files.references.roots.released_names import USE
from agent.images.history.stored_form import MAX_VERSIONS, history_uid
from agent.images.objects.schemas import MAX_TEXT_LENGTH
from agent.images.rollback.points import point_uid
from agent.records.record import Kind
from agent.records.record_store import Delete
from agent.tls.client_contexts import unverified_context
from tests.support.agents.image_site import image_site
from tests.support.fakes.interleaved_store import records
from tests.support.logs import log_lines
from tests.support.older_head import change_as_0_17_0

__all__ = ["records"]

BOOT = "/bootconfig/boot"
UID = "b" * 32


@pytest.fixture
async def site(tmp_path, records):
    """Version 1 of `boot` has the cmdline `one`."""
    async with image_site(tmp_path, records) as site:
        await site.data("POST", "/bootconfigs", {"uid": UID, "name": "boot", "cmdline": "one"})
        yield site


async def change(site, *cmdlines):
    for cmdline in cmdlines:
        await site.data("PATCH", BOOT, {"cmdline": cmdline})


async def list_history(site, field="cmdline"):
    return {version["number"]: version[field] for version in await site.data("GET", f"/bootconfig/{UID}/history")}


async def read_cmdline(site):
    return (await site.data("GET", f"/bootconfig/{UID}"))[UID]["cmdline"]


async def list_marks(records):
    return [record for record in await records.list_records(Kind.RELEASE) if record.body["why"] == USE]


async def fail():
    raise Unavailable("it is full")


async def test_each_version_has_its_time_its_author_and_what_it_changed(site):
    await site.add_image("gpu")
    await site.data("PATCH", BOOT, {"image": "gpu"})
    await site.data("PATCH", BOOT, {"name": "renamed", "description": "no version"})
    assert await list_history(site, "changed") == {1: ["cmdline"], 2: ["image"]}
    assert await list_history(site, "current") == {1: False, 2: True}
    assert await list_history(site, "by") == dict.fromkeys((1, 2), getpass.getuser())
    assert all((await list_history(site, "at")).values())


async def test_only_the_last_ten_are_kept_and_a_rollback_reaches_each(site):
    await change(site, *(f"step={number}" for number in range(2, 13)))
    assert list(await list_history(site)) == list(range(13 - MAX_VERSIONS, 13))
    assert (await site.answer("POST", f"{BOOT}/rollback?to=2", status=409))["code"] == "no-rollback"
    await site.data("POST", f"{BOOT}/rollback?to=3")
    assert (await list_history(site))[13] == "step=3"
    await site.data("POST", f"{BOOT}/rollback")
    assert await read_cmdline(site) == "step=12"


async def test_a_rollback_to_the_present_values_makes_no_version(site):
    with log_lines() as lines:
        assert (await site.data("POST", f"{BOOT}/rollback?to=1"))["fields"] == {}
    assert [line["changed"] for line in lines if line.get("audit")] == [0]
    assert await list_history(site) == {1: "one"}


@pytest.mark.parametrize("text", ["", "two", "-1", "%D9%A3", "9" * 5000], ids=len)
async def test_only_a_number_names_a_version(site, text):
    await change(site, "two")
    await site.answer("POST", f"{BOOT}/rollback?to={text}", status=422)


async def test_fewer_are_kept_if_they_are_very_large(site):
    await change(site, *(letter * MAX_TEXT_LENGTH for letter in "abc"))
    assert list(await list_history(site)) == [3, 4]


async def test_a_change_succeeds_if_a_history_that_needs_its_own_commit_fails(site, records):
    async def fail_next():
        records.before_commit = fail

    letters = [chr(number) for number in range(14, 28)]  # Each has six bytes as JSON.
    texts = ["".join(random.Random(seed).choices(letters, k=MAX_TEXT_LENGTH)) for seed in range(2)]
    await change(site, texts[0])
    records.race("after commit", Kind.BOOTCONFIG, fail_next)
    await change(site, texts[1])
    assert records.before_commit is None, "the history was expected to need a commit of its own"
    assert await list_history(site) == {1: "one", 2: texts[0], 3: texts[1]}


@pytest.mark.parametrize("packed", [None, "not base64", "AAAA"])
async def test_an_unreadable_history_stops_no_change(site, records, packed):
    await records.update(Kind.RELEASE, history_uid(UID), packed=packed)
    await change(site, "two")
    assert list((await list_history(site)).values()) == ["one", "two"]


async def test_a_creation_that_fails_leaves_the_history_of_that_uid(site):
    await change(site, "two")
    await site.answer("POST", "/bootconfigs", {"uid": UID, "name": "other"}, status=409)
    assert await list_history(site) == {1: "one", 2: "two"}


async def test_a_removal_ends_the_history(site, records):
    await change(site, "two")
    await site.data("DELETE", BOOT)
    assert await list_marks(records) == []


async def test_an_observation_deletes_what_a_removal_by_0_17_0_has_left(site, records):
    await change(site, "two")
    await site.watch.observe()
    assert await list_history(site) == {1: "one", 2: "two"}
    await records.commit(Delete(Kind.BOOTCONFIG, UID))
    await site.watch.observe()
    assert await list_marks(records) == []


async def test_a_new_boot_configuration_has_nothing_of_a_former_one_with_its_uid(site, records):
    await change(site, "two")
    await records.commit(Delete(Kind.BOOTCONFIG, UID))
    await site.data("POST", "/bootconfigs", {"uid": UID, "name": "boot", "cmdline": "two"})
    assert await list_history(site) == {1: "two"}


async def test_the_point_of_0_17_0_is_the_first_version_after_an_upgrade(site, records):
    await records.commit(Delete(Kind.RELEASE, history_uid(UID)))
    await change_as_0_17_0(records, "boot", cmdline="two")
    await change(site, "three")
    assert await list_history(site) == {1: "one", 2: "two", 3: "three"}
    assert [number for number, at in (await list_history(site, "at")).items() if at] == [3]


async def test_a_change_and_its_rollback_by_0_17_0_are_two_versions(site, records):
    for cmdline in ("two", "one"):
        await change_as_0_17_0(records, "boot", cmdline=cmdline)
    assert await list_history(site) == {1: "one", 2: "two", 3: "one"}


@pytest.mark.parametrize(("method", "path"), [("GET", "history"), ("POST", "rollback?to=2&dry_run=1")])
async def test_a_number_that_was_shown_keeps_its_meaning(site, records, method, path):
    await change_as_0_17_0(records, "boot", cmdline="two")
    await site.data(method, f"{BOOT}/{path}")
    for cmdline in ("lost", "three", "four"):
        await change_as_0_17_0(records, "boot", cmdline=cmdline)
    assert await list_history(site) == {1: "one", 2: "two", 3: "three", 4: "four"}


async def test_a_number_that_cannot_be_stored_is_not_shown(site, records):
    await change_as_0_17_0(records, "boot", cmdline="two")
    await records.lose_quorum()
    assert await list_history(site) == {1: "one", None: "two"}


@pytest.mark.parametrize("has_history", [False, True])
async def test_a_listing_does_not_overwrite_a_change(site, records, has_history):
    if not has_history:
        await records.commit(Delete(Kind.RELEASE, history_uid(UID)))
    await change_as_0_17_0(records, "boot", cmdline="two")
    records.before_commit = lambda: change(site, "three")
    assert await list_history(site) == {1: "one", 2: "two", 3: "three"}


async def test_a_dry_run_answers_for_the_revision_that_it_has_read(site, records):
    await change(site, "two")
    records.race("after get", Kind.BOOTCONFIG, lambda: change(site, "three"))
    await site.answer("POST", f"/bootconfig/{UID}/rollback?dry_run=1", status=412)


async def test_the_point_keeps_the_form_of_0_17_0_and_is_the_only_mark_of_its_kind(site, records):
    await change(site, "two")
    (point,) = (one for one in await list_marks(records) if one.body["kind"] == Kind.BOOTCONFIG)
    assert point.uid == point_uid(UID)
    assert list(point.body["rollback"]) == ["fields", "content", "successor", "is_rollback"]


async def test_a_history_keeps_no_file(site):
    site.write("vmlinuz")
    for kernel in ({"filename": "vmlinuz"}, None):
        await site.data("PATCH", BOOT, {"kernel": kernel})
    await site.wait(86400)
    assert "vmlinuz" not in await site.records.list_references()
    assert "vmlinuz" not in await site.references.recently_released()


@pytest.mark.parametrize("may_write", [False, True])
async def test_a_token_needs_the_permission_to_write_for_former_cmdlines_and_authors(site, may_write):
    await change(site, "two")
    token = await site.make_token("BootConfigsRead", *(["BootConfigsWrite"] if may_write else []))
    headers = {"Authorization": f"Bearer {token}"}
    async with (
        aiohttp.ClientSession(site.url, headers=headers) as session,
        session.get(f"{BOOT}/history", ssl=unverified_context()) as response,
    ):
        answer = await response.json()
    assert [version["cmdline"] for version in answer["data"]] == ["one" if may_write else None, "two"]
    assert [bool(version["by"]) for version in answer["data"]] == [may_write] * 2


async def test_the_journal_has_the_number_of_a_version_and_not_its_cmdline(site):
    with log_lines() as lines:
        await site.data("POST", "/bootconfigs", {"name": "other", "cmdline": "walnut"})
        await change(site, "walnut")
        await site.data("PATCH", BOOT, {"description": "no version"})
    assert [line.get("boot_version") for line in lines if line.get("audit")] == [1, 2, None]
    assert "walnut" not in json.dumps(lines, default=str)
