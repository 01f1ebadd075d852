"""The screens of a cleanup say what the agent does not know, and for how long a removal can be undone."""

import asyncio

import pytest

from agent.config.values import DiskShare
from tests.files.small_store import setup, store
from tests.support.agents.image_site import DAY, image_site
from tests.support.ctl.terminal import on_screen
from tests.support.machine.store_files import put

__all__ = ["setup", "store"]

GUIDE = "Add the agent to an existing site"
LISTS = [("unused",), ("usage",), ("usage", ".")]


@pytest.fixture
async def head(tmp_path):
    """No object exists. A menu outside the store names `live.img`."""
    async with image_site(tmp_path) as head:
        head.write("live.img")
        head.write("old.iso")
        put(tmp_path, "menus/default", "APPEND root=live:http://head1/live.img")
        head.set("files", scan_also=(str(tmp_path / "menus"), "/tftpboot"), trash_watermark=100.0)
        yield head


async def screen(head, *words):
    return " ".join(await asyncio.to_thread(on_screen, head.unix, "files", *words, columns=999))


@pytest.mark.release
async def test_without_objects_no_screen_recommends_a_removal(head):
    for words in (*LISTS, ("rm", "--yes"), ("rm", "--dry-run"), ("rm", "--dry-run", "--force")):
        shown = await screen(head, *words)
        assert [shown.count(word) for word in (GUIDE, "] keep", "] scan_also", "/menus.")] == [1] * 4, words
        assert ("files rm" in shown, "tftpboot" in shown) == (False, False), words
    piped = await head.ctl("files", "unused")
    assert (piped.returncode, GUIDE in piped.stdout, GUIDE in piped.stderr) == (0, False, True)

    await head.add_image("one")
    for words in LISTS:
        assert GUIDE not in await screen(head, *words)
    assert "To remove" in await screen(head, "unused")


async def test_a_kept_text_is_no_object_and_an_empty_store_needs_no_word(head):
    put(head.store, "boot.ipxe", "#!ipxe\nkernel live.img")
    head.set("files", keep=("boot.ipxe",))
    assert GUIDE in await screen(head, "unused")
    for name in ("boot.ipxe", "live.img", "old.iso"):
        (head.store / name).unlink()
    assert GUIDE not in await screen(head, "unused")


@pytest.mark.release
async def test_in_a_tftp_root_no_cleanup_is_promised(head):
    await head.add_image("one")
    assert "no cleanup takes" not in await screen(head, "unused")
    head.set("files", scan_also=(str(head.store),))
    assert (await head.answer("GET", "/head/files/unused"))["meta"]["caveats"]["is_tftp_root"]
    for words in (("unused",), ("rm", "--dry-run")):
        assert "no cleanup takes" in await screen(head, *words)


@pytest.mark.release
async def test_a_full_disk_shortens_the_undo_in_each_plan_and_result(head):
    await head.add_retired_image("one")
    await head.wait(2 * DAY)
    for words in (("files", "rm"), ("images", "prune", "--older-than", "1d")):
        head.set("files", trash_watermark=100.0)
        assert "one hour" not in (await head.ctl(*words, "--dry-run")).stderr
        head.set("files", trash_watermark=0.0, reserve=DiskShare(percent=100))
        done = await head.ctl(*words, "--yes")
        assert (done.returncode, done.stdout.count("one hour"), done.stderr.count("one hour")) == (0, 0, 2)


@pytest.mark.parametrize("has_reliable_leases", [False, True])
async def test_no_warning_where_the_trash_never_goes_early(setup, store, has_reliable_leases):
    store.full = 96.0
    store.has_reliable_leases = has_reliable_leases
    assert await setup.service.trash.is_deleted_early(store.size // 50) == has_reliable_leases
