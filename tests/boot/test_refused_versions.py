"""A head notes the versions that it refuses, and a plain rollback passes over them."""

import pytest

from agent.base.errors import Unavailable
from agent.boot.directory import SetState
from agent.boot.keeper import read_plans
from agent.boot.plan import BootCause, BootProblem
from agent.boot.refusal_notes import TIME_SLICE, RefusalNotes
from agent.images.history.stored_form import MAX_VERSIONS
from agent.images.rollback.points import read_point
from agent.records.record import Kind
from tests.support.agents.boot_site import COMPUTE, KERNEL, boot_sites
from tests.support.fakes.interleaved_store import records
from tests.support.older_head import change_as_0_17_0

__all__ = ["records"]

TRUNCATED = "its image is truncated to 4096 of 8192 bytes"
UNBOOTABLE = BootProblem(BootCause.UNBOOTABLE, "its image cannot boot")


@pytest.fixture
async def site(tmp_path, records):
    """It serves week1. The images torn and week3 exist."""
    async with boot_sites(tmp_path, records=records) as (site,):
        await site.add_build("torn", is_torn=True)
        await site.add_build("week3")
        yield site


async def refusal(site, query=""):
    return await site.answer("POST", f"{COMPUTE}/rollback{query}", status=409)


async def read_point_image(site):
    """Return the image to which a head of 0.17.0 would roll back."""
    point = await read_point(site.records, (await site.objects[Kind.BOOTCONFIG].get("compute")).uid)
    return (await site.objects[Kind.IMAGE].get(point.fields["image"])).name


async def test_a_rollback_passes_over_refused_versions_whose_image_is_gone(site):
    await site.change(image="torn")
    await site.change(cmdline="quiet")
    await site.data("DELETE", "/image/torn")
    await site.change(image="week3")
    assert await site.list_history("refused", "obstacle") == [
        (None, None),
        *[(TRUNCATED, "image-gone")] * 2,
        (None, None),
    ]
    assert await read_point_image(site) == "week1"

    assert await site.roll_back() == ["this passes over versions 2, 3, which a head has refused."]
    assert site.read_served() == "week1.img"


async def test_a_refused_cmdline_is_passed_over_and_its_note_has_no_secret(site):
    await site.change(cmdline="#walnut")
    await site.change(cmdline="quiet")
    assert "walnut" not in (await site.list_history("refused"))[1]
    await site.roll_back()
    assert (await site.list_history("cmdline"))[-1] == ""


@pytest.mark.release
async def test_a_rollback_passes_over_more_refused_versions_than_the_history_has(site):
    for number in range(MAX_VERSIONS + 1):
        await site.change(image="torn", cmdline=f"try={number}")
    await site.roll_back()
    assert (await site.list_history("image_name", "cmdline"))[-1] == ("week1", "")


async def test_a_second_rollback_does_not_return_to_the_refused_version(site):
    await site.change(image="torn")
    await site.roll_back()
    answer = await refusal(site)
    assert answer["code"] == "no-rollback"
    assert "--to" in answer["reason"]
    assert "meta" not in await site.answer("GET", COMPUTE), "a rollback that is impossible needs no image"


async def test_a_refused_version_is_reached_by_its_number_with_a_warning(site):
    await site.change(image="torn")
    await site.change(image="week3")
    assert f"a head has refused version 2: {TRUNCATED}." in await site.roll_back("?to=2")


async def test_a_version_that_was_only_slow_is_not_passed_over(site):
    await site.add_image("late", content={"filename": "late.img"})
    await site.change(image="late")
    await site.change(image="week3")
    assert (await refusal(site))["code"] == "file-gone"


@pytest.mark.parametrize("repair", ["new content", "same file", "same file while stopped"])
async def test_a_repair_ends_the_refusal_and_makes_no_version(site, repair):
    await site.change(image="torn")
    if repair == "new content":
        await site.replace_content("torn", "whole.img")
    elif repair == "same file":
        site.write_squashfs("torn.img")
    else:
        await site.stop()
        site.write_squashfs("torn.img")
        await site.restart()
    await site.settle()
    assert await site.list_history("refused") == [None, None]
    await site.change(image="week3")
    assert await read_point_image(site) == "torn"


async def test_a_former_version_whose_image_has_new_content_is_listed_as_changed(site):
    await site.change(image="torn")
    await site.change(image="week3")
    await site.replace_content("torn", "whole.img")
    assert (await site.list_history("refused", "obstacle"))[1] == (None, "image-changed")
    assert (await refusal(site))["code"] == "image-changed"


async def test_a_repair_of_the_image_lets_no_rollback_of_the_cmdline_go_to_an_older_image(site):
    await site.change(image="week3")
    await site.replace_content("week3", "half.img", is_torn=True)
    await site.change(cmdline="quiet")
    await site.replace_content("week3", "whole.img")
    assert (await refusal(site))["code"] == "image-changed"
    assert await read_point_image(site) == "week3"


async def test_no_idle_round_and_no_restart_writes_the_history(site, records):
    await site.change(image="torn")
    before = await records.list_records(Kind.RELEASE)
    await site.settle()
    await site.restart()
    await site.settle()
    await site.list_history()
    assert await records.list_records(Kind.RELEASE) == before


async def test_a_head_corrects_the_point_with_which_0_17_0_has_replaced_a_refused_version(site, records):
    await site.change(image="torn")
    await change_as_0_17_0(records, "compute", image=(await site.objects[Kind.IMAGE].get("week3")).uid)
    await site.settle()
    assert await read_point_image(site) == "week1"


async def refuse_elsewhere(site):
    """Return the notes of another head, and the states of a round in which it has refused every set."""
    await site.change(image="week3")
    states = [SetState(plan, UNBOOTABLE) for plan in await read_plans(site.records, "")]
    return RefusalNotes(site.records, "other", site.clock), states


async def test_a_note_that_comes_after_the_next_change_moves_the_point(site, records):
    notes, states = await refuse_elsewhere(site)
    records.before_commit = lambda: site.objects[Kind.BOOTCONFIG].patch("compute", {"cmdline": "next"})
    await notes.update(states)
    assert await site.list_history("cmdline", "refused") == [("", None), ("", UNBOOTABLE.reason), ("next", None)]
    assert await read_point_image(site) == "week1"


async def test_a_head_that_serves_a_set_leaves_the_refusal_of_another(site):
    notes, states = await refuse_elsewhere(site)
    await notes.update(states)
    own = RefusalNotes(site.records, site.uid, site.clock)
    await own.update(states)
    await own.update([SetState(state.plan) for state in states])
    assert await site.list_history("refused") == [None, UNBOOTABLE.reason]


async def test_a_note_that_fails_is_repeated_by_the_next_round(site, records):
    async def fail():
        raise Unavailable("it is full")

    notes, states = await refuse_elsewhere(site)
    records.before_commit = fail
    await notes.update(states)
    assert await site.list_history("refused") == [None, None]
    await notes.update(states)
    assert await site.list_history("refused") == [None, UNBOOTABLE.reason]


async def test_a_round_leaves_further_notes_to_the_next_one(site, records):
    async def take_long():
        site.clock.move(2 * TIME_SLICE)

    await site.add_bootconfig("gpu", kernel=KERNEL)
    notes, states = await refuse_elsewhere(site)
    records.before_commit = take_long
    assert await notes.update(states)
    assert not await notes.update(states)
    for path in (COMPUTE, "/bootconfig/gpu"):
        assert (await site.data("GET", f"{path}/history"))[-1]["refused"]
