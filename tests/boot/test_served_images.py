"""An image is in use while a head serves it, and the screens name it."""

import shlex
from types import SimpleNamespace

import pytest

from agent.images.history.stored_form import history_uid
from agent.images.usage.served_images import ServedImages
from agent.images.wire import LIST_NEEDED
from agent.peers.typed_requests import ask
from agent.records.record import Kind
from agent.records.record_store import Delete, Put
from agent.tls.cluster_members import ClusterMembers, Head
from tests.support.agents.boot_site import COMPUTE, KERNEL, boot_sites
from tests.support.fakes.interleaved_store import records
from tests.support.fakes.memory_store import MemoryStore
from tests.support.fakes.peers import MemoryPeers, answers
from tests.support.older_head import change_as_0_17_0

__all__ = ["records"]


@pytest.fixture
async def site(tmp_path, records):
    """It serves week1, and has refused torn."""
    async with boot_sites(tmp_path, records=records) as (site,):
        await site.add_build("torn", is_torn=True)
        await site.change(image="torn")
        assert site.read_served() == "week1.img"
        yield site


async def prune(site):
    return [image["name"] for image in (await site.data("POST", "/images/prune", {"older_than": 0}))["images"]]


async def find_finding(site):
    (check,) = site.agent.boot.checks
    (finding,) = (one for one in (await check.run()).findings if one.cause not in (None, "boot-closed"))
    return finding


async def test_the_image_before_a_refused_one_is_in_use_until_the_next_one_is_served(site):
    assert await site.list_unused() == []
    assert await prune(site) == []
    assert site.watch.counts.unused == 0
    usage = await site.data("GET", "/head/files/usage")
    assert usage["unused_images"]["files"] == 0
    assert usage["booted"]["files"] == 3

    await site.add_build("week3")
    await site.change(image="week3")
    assert await prune(site) == ["torn", "week1"]


async def test_the_count_for_the_metrics_follows_a_switch_that_changes_no_object(site):
    await site.watch.observe()
    site.watch.changed.clear()
    await site.watch.follow_served()
    assert not site.watch.changed.is_set()

    site.write_squashfs("torn.img")
    await site.settle()
    await site.watch.follow_served()
    assert site.watch.changed.is_set()


async def test_a_pruning_head_is_told_what_another_one_serves(tmp_path, records):
    """That also holds for a head that had no answer in time."""
    async with boot_sites(tmp_path, 2, records) as (one, two):
        await one.change(cmdline="a && b", image=None)
        needed = await ask(one.agent.peers, two.uid, LIST_NEEDED)
        assert list(needed.values()) == ["is still served for boot configuration compute"]


@pytest.mark.parametrize("is_link", [False, True])
async def test_a_second_name_of_the_booted_file_is_not_served_instead(site, is_link):
    if is_link:
        (site.store / "latest").symlink_to("week1.img")
    await site.add_image("twin", content={"filename": "latest" if is_link else "week1.img"})
    await site.change(image="twin")
    assert await site.list_unused() == ["torn", "week1"]


async def test_a_set_that_a_head_cannot_withdraw_keeps_its_image(site):
    (site.boot / "index.html").touch()
    await site.data("DELETE", COMPUTE)
    await site.settle()
    assert await site.list_unused() == ["torn"]


@pytest.mark.parametrize("is_stalled", [False, True])
async def test_the_sets_name_the_image_that_nodes_get(site, is_stalled):
    if is_stalled:
        (site.boot / "index.html").touch()
    (boot_set,) = await site.data("GET", "/bootconfigs/sets")
    week1 = await site.objects[Kind.IMAGE].get("week1")
    assert boot_set["other_images"] == {site.uid: {"filename": "week1.img", "uid": week1.uid, "name": "week1"}}


@pytest.mark.release
async def test_the_commands_name_both_images_and_still_remove_the_served_one(site):
    assert "compute (still served)" in (await site.ctl("images")).stdout
    assert "torn (nodes get week1)" in (await site.ctl("bootconfigs")).stdout
    assert "Its nodes get image week1." in (await site.ctl("bootconfigs", "show", "compute")).stdout
    assert '"booted_by": []' in (await site.ctl("images", "show", "week1", "--json")).stdout
    assert (await site.ctl("images", "rm", "week1", "--yes")).returncode == 0
    assert "torn (nodes get the file week1.img)" in (await site.ctl("bootconfigs")).stdout


async def test_the_finding_names_both_images_and_the_rollback(site):
    finding = await find_finding(site)
    assert "they get image week1 instead of image torn" in finding.detail
    assert finding.command.endswith("bootconfigs rollback compute")


@pytest.mark.parametrize("has_twin", [False, True])
async def test_after_the_content_was_replaced_the_finding_sets_the_served_file(site, has_twin):
    await site.add_build("week3")
    if has_twin:
        await site.add_image("twin", content={"filename": "week3.img"})
    await site.change(image="week3")
    await site.replace_content("week3", "half.img", is_torn=True)
    finding = await find_finding(site)
    assert f"they get {'image twin' if has_twin else 'the file week3.img'} instead of image week3" in finding.detail
    assert shlex.split(finding.command)[-5:] == ["images", "set", "week3", "--content", f"{site.store}/week3.img"]


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("DELETE", "/image/week1", None),
        ("PATCH", "/image/week1", {"content": {"filename": "other.img"}}),
        ("PATCH", COMPUTE, {"frozen": True}),
    ],
)
async def test_the_finding_has_no_command_that_would_fail_or_overwrite_another_image(site, method, path, body):
    await site.data(method, path, body)
    assert (await find_finding(site)).command is None


@pytest.mark.parametrize("skipped", [{"kernel": {"filename": "typo"}}, {"image": "empty"}])
async def test_the_finding_goes_to_the_served_version_past_one_that_was_never_served(site, skipped):
    await site.data("POST", "/images", {"name": "empty"})
    await site.change(image="week1")
    await site.change(**skipped)
    await site.change(image="torn", kernel=KERNEL)
    assert (await find_finding(site)).command.endswith("bootconfigs rollback --to 3 compute")


async def test_without_an_active_set_the_finding_goes_to_a_version_whose_files_exist(site):
    (site.boot / "compute").unlink()
    assert (await find_finding(site)).command.endswith("bootconfigs rollback compute")
    (site.store / "week1.img").unlink()
    assert (await find_finding(site)).command is None


async def test_without_the_served_version_the_finding_sets_the_served_image(site):
    uid = (await site.objects[Kind.BOOTCONFIG].get("compute")).uid
    await site.records.commit(Delete(Kind.RELEASE, history_uid(uid)))
    await change_as_0_17_0(site.records, "compute", cmdline="quiet")
    assert (await find_finding(site)).command.endswith("bootconfigs set --image week1 compute")


async def test_the_finding_gives_no_image_the_former_file_of_another(site):
    await site.change(image="week1")
    await site.replace_content("week1", "half.img", is_torn=True)
    await site.change(image="torn")
    assert (await find_finding(site)).command is None


async def advises_content(site):
    command = (await find_finding(site)).command or ""
    return shlex.split(command)[1:3] == ["images", "set"]


async def test_replaced_content_is_undone_also_if_the_history_begins_with_the_upgrade(site):
    uid = (await site.objects[Kind.BOOTCONFIG].get("compute")).uid
    await site.change(image="week1")
    await site.records.commit(Delete(Kind.RELEASE, history_uid(uid)))
    await change_as_0_17_0(site.records, "compute", image=await site.add_build("week3"))
    await site.settle()
    await site.replace_content("week3", "half.img", is_torn=True)
    assert await advises_content(site)


async def test_replaced_content_is_undone_after_a_detour_and_only_with_the_served_kernel(site):
    await site.change(image="week1")
    await site.replace_content("week1", "half.img", is_torn=True)
    await site.change(image="torn")
    await site.change(image="week1")
    assert await advises_content(site)
    (site.store / "newer").hardlink_to(site.store / "vmlinuz")
    await site.change(kernel={"filename": "newer"})
    assert (await find_finding(site)).command is None


async def test_replaced_content_is_not_undone_by_an_older_version_with_the_same_file(site):
    await site.add_image("clone", content={"filename": "week1.img"})
    await site.change(image="clone", cmdline="newer")
    await site.replace_content("clone", "half.img", is_torn=True)
    assert await advises_content(site)


async def test_new_content_is_not_undone_for_a_refused_cmdline(site):
    await site.change(image="week1", cmdline="a && b")
    await site.replace_content("week1", "rebuilt.img")
    assert (await find_finding(site)).command is None


async def test_after_a_restore_the_finding_names_the_version_that_is_served(site, records):
    bootconfig = await site.objects[Kind.BOOTCONFIG].get("compute")
    await records.commit(Put(bootconfig.kind, bootconfig.uid, bootconfig.body | {"cmdline": "restored"}, "compute"))
    await site.settle()
    assert (await find_finding(site)).command.endswith("bootconfigs rollback --to 1 compute")


@pytest.mark.release
async def test_an_image_that_only_another_head_serves_is_in_use(tmp_path, records):
    async with boot_sites(tmp_path, 2, records) as (one, two):
        await one.add_build("gpu")
        await one.change(image="gpu")
        await two.settle()
        assert (one.read_served(), two.read_served()) == ("gpu.img", "week1.img")
        assert await one.list_unused() == []
        assert await prune(one) == []


def make_asker(peers, others, version="0.18.0"):
    members = ClusterMembers("cluster", "own", {"own": Head("key"), "other": Head("key", version=version)}, {}, 1)
    return ServedImages(MemoryStore(), SimpleNamespace(), None, peers, lambda: members, lambda: others)


async def test_the_last_answer_of_a_silent_head_counts_until_it_is_down():
    peers = MemoryPeers({"other": answers({"week1": ["compute"]})})
    others = ["other"]
    asker = make_asker(peers, others)
    first = await asker.ask_all()
    assert asker.is_complete(first)

    peers.away["other"] = "it hangs"
    assert await asker.ask_all() == first
    assert not asker.is_complete(first)

    others.clear()
    assert await asker.ask_all() == {"own": {}}
    assert not asker.is_complete(first)


async def test_a_head_without_an_agent_is_not_asked():
    peers = MemoryPeers({"other": answers(status=404)})
    await make_asker(peers, ["other"], version=None).ask_all()
    assert peers.asked == []
