"""What a load and a restore do to the history of a boot configuration."""

from datetime import UTC, datetime

import msgspec
import pytest

from agent.database.load_plan import VERSION, plan_load
from agent.database.sent_records import decode_load
from agent.database.wire import FORMAT
from agent.images.objects.schemas import BOOTCONFIGS, IMAGES
from agent.records.record import Kind, Record
from tests.support.agents.image_site import image_site

BOOT = "/bootconfig/boot"


@pytest.fixture
async def site(tmp_path):
    async with image_site(tmp_path) as site:
        await site.data("POST", "/bootconfigs", {"name": "boot", "cmdline": "one"})
        yield site


async def list_history(site, path=BOOT):
    """Return each cmdline, and whether its time and author are known."""
    return [(one["cmdline"], bool(one["at"] and one["by"])) for one in await site.data("GET", f"{path}/history")]


def make_document(bodies):
    records = [{"kind": "bootconfig", "uid": uid, "body": body} for uid, body in bodies.items()]
    return {"format": FORMAT, "version": VERSION, "records": records}


async def test_a_load_makes_a_version(site):
    (uid,) = await site.data("GET", BOOT)
    document = make_document({uid: {"name": "boot", "cmdline": "two"}, "a" * 32: {"name": "new", "cmdline": "first"}})
    await site.data("POST", "/database/load", {"saved": document})
    assert await list_history(site) == [("one", True), ("two", True)]
    assert await list_history(site, "/bootconfig/new") == [("first", True)]


def test_each_commit_of_a_large_load_has_the_versions_of_its_own_objects():
    uids = [f"{number:032d}" for number in range(50)]
    present = [Record(Kind.BOOTCONFIG, uid, 1, {"name": f"n{uid}"}, f"n{uid}") for uid in uids]
    document = make_document({uid: {"name": f"n{uid}", "cmdline": "two"} for uid in uids})
    saved = decode_load(msgspec.json.encode({"saved": document})).saved
    _, commits, _ = plan_load(saved, present, {Kind.BOOTCONFIG: BOOTCONFIGS}, datetime.now(UTC))
    assert len(commits) > 1
    for commit in commits:
        changed = [put.uid for put in commit if put.kind is Kind.BOOTCONFIG]
        assert sorted(put.body["uid"] for put in commit if put.kind is Kind.RELEASE) == sorted(changed * 2)


@pytest.mark.release
async def test_each_restore_is_a_version_without_time_and_author(site):
    backups = []
    for cmdline in ("two", "three"):
        backups.append((await site.data("POST", "/database/backups"))["name"])
        await site.data("PATCH", BOOT, {"cmdline": cmdline})
    for name in backups:
        await site.data("POST", "/database/restore", {"name": name})
    assert (await list_history(site))[2:] == [("three", True), ("one", False), ("two", False)]
    assert (await site.answer("POST", f"{BOOT}/rollback", status=409))["code"] == "no-rollback"
    assert (await site.data("POST", f"{BOOT}/rollback?to=3"))["fields"] == {"cmdline": "three"}


async def test_a_restore_brings_the_history_of_a_removed_boot_configuration(site):
    await site.data("PATCH", BOOT, {"cmdline": "two"})
    before = await site.data("GET", f"{BOOT}/history")
    backup = await site.data("POST", "/database/backups")
    await site.data("DELETE", BOOT)
    await site.data("POST", "/database/restore", {"name": backup["name"]})
    assert await site.data("GET", f"{BOOT}/history") == before


@pytest.mark.parametrize("image_name", ["compute", "renamed"])
@pytest.mark.parametrize("new_image", ["a" * 32, "c" * 32], ids=["same image", "another image"])
def test_a_large_load_commits_an_image_with_its_boot_configurations(image_name, new_image):
    bodies = {(Kind.IMAGE, "a" * 32): {"name": "compute"}, (Kind.IMAGE, "c" * 32): {"name": "other"}}
    bodies[Kind.BOOTCONFIG, "b" * 32] = {"name": "boot", "image": "a" * 32}
    present = [Record(kind, uid, 1, body, body["name"]) for (kind, uid), body in bodies.items()]
    changed = {key: body | {"description": "new"} for key, body in bodies.items()}
    changed[Kind.IMAGE, "a" * 32]["name"] = image_name
    changed[Kind.BOOTCONFIG, "b" * 32]["image"] = new_image
    changed[Kind.BOOTCONFIG, "d" * 32] = {"name": "added", "image": "a" * 32}
    spare = {(kind, f"{n:032d}"): {"name": f"n{n}"} for n in range(150) for kind in (Kind.IMAGE, Kind.BOOTCONFIG)}
    records = [{"kind": kind, "uid": uid, "body": body} for (kind, uid), body in (changed | spare).items()]
    saved = decode_load(msgspec.json.encode({"saved": make_document({}) | {"records": records}})).saved

    _, commits, _ = plan_load(saved, present, {Kind.BOOTCONFIG: BOOTCONFIGS, Kind.IMAGE: IMAGES}, datetime.now(UTC))

    place = {put.uid: number for number, commit in enumerate(commits) for put in commit}
    assert len({place[uid] for uid in ("a" * 32, "b" * 32, "d" * 32, new_image)}) == 1 < len(commits)
