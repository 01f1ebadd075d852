"""A needed text that cannot be read is named, and keeps what it last named. What `keep` protects is a root."""

import base64
import random
from collections.abc import Sequence
from pathlib import Path

import pytest

from agent.base.errors import Unavailable
from agent.files.references.texts.reader import MAX_FILE_SIZE, MAX_SCRIPT_SIZE, MAX_TOTAL_SIZE
from tests.files.small_store import BINARY, HOUR, URL, make_site
from tests.support.agents.image_site import image_site
from tests.support.fakes.file_service import FilesSetup

TEXT = f"text\nliveimg --url={URL}/root.img\n"
DAMAGE = {"empty": b"", "too-large": b"text\n".ljust(MAX_FILE_SIZE + 1), "binary": bytes(100), "lost": None}


def restart(setup: FilesSetup) -> FilesSetup:
    return FilesSetup(setup.store, setup.references, setup.clock, setup.live, text_state=setup.text_state)


async def unread(setup: FilesSetup) -> dict[str, str]:
    return {text.filename: text.problem for text in (await setup.service.find_unused()).meta.get("unread", ())}


@pytest.mark.parametrize("problem", DAMAGE)
async def test_its_last_edges_stay_while_something_refers_to_it(problem: str) -> None:
    setup = make_site(TEXT, "root.img")
    assert await unread(setup) == {}
    del setup.store.files["ks/node.ks"]
    if DAMAGE[problem] is not None:
        setup.store.put("ks/node.ks", DAMAGE[problem])

    for _ in range(2):
        setup = restart(setup)
        assert await unread(setup) == {"ks/node.ks": problem}
        assert await setup.kept() == {"root.img": 'may be meant by "root.img" in ks/node.ks:2, when that was last read'}

    setup.references.others.clear()
    assert await unread(setup) == {}
    assert "root.img" in await setup.unused()


async def test_the_deleted_file_of_a_retired_node_and_an_empty_placeholder_are_not_missed() -> None:
    setup = make_site(f"chain {URL}/hosts/${{mac}}.ipxe\nds={URL}/seed/", "root.img")
    setup.store.put("hosts/aa-bb.ipxe", TEXT.encode())
    setup.store.put("seed/vendor-data", b"")
    assert await setup.unused() == []
    del setup.store.files["hosts/aa-bb.ipxe"]
    assert (await unread(setup), await setup.unused()) == ({}, ["root.img"])


async def test_a_kickstart_file_with_an_embedded_driver_is_read() -> None:
    driver = base64.encodebytes(random.Random(1).randbytes(2 * MAX_SCRIPT_SIZE)).decode()
    setup = make_site(f"%pre\nbase64 -d <<END\n{driver}END\nsanboot $name.iso", "a.iso")
    assert await setup.kept() == {"a.iso": f'may be meant by "$name.iso" in ks/node.ks:{len(driver.split()) + 4}'}


async def test_what_keep_protects_keeps_its_files() -> None:
    setup = make_site("text", "rescue.iso", "tools.iso", "old.iso")
    setup.store.put("menu.ipxe", f"sanboot {URL}/rescue.iso".encode())
    setup.store.put("pxe/efi/grub.cfg", b"loopback loop /tools.iso")
    setup.set(keep=("menu.ipxe", "pxe"))
    assert await setup.unused() == ["old.iso"]
    assert (await setup.kept()).keys() == {"menu.ipxe", "pxe/efi/grub.cfg"}
    (use,) = await setup.all_references.uses("rescue.iso")
    assert (use.kind, use.name, use.through) == ("keep", "menu.ipxe", ("menu.ipxe",))


async def test_what_keep_protects_makes_no_search_fail() -> None:
    setup = make_site("text", "old.iso")
    setup.store.put("logs/0", b"x".ljust(MAX_SCRIPT_SIZE))
    for number in range(MAX_TOTAL_SIZE // MAX_SCRIPT_SIZE):
        setup.store.link("logs/0", f"logs/{number + 1}")
    setup.set(keep=("logs",))
    assert await setup.unused() == ["old.iso"]
    assert list((await unread(setup)).values()) == ["over-limit"]


async def test_the_state_of_the_last_release_still_counts() -> None:
    setup = make_site("text", "img/dropped.img", "released.img", "old.img")
    setup.set(min_age=HOUR)
    await setup.wait(2 * HOUR)
    released = {"released.img": setup.clock.monotonic()}
    setup.text_state.content = {"names": ["/store/img/dropped.img", "liveimg", "*-*"], "released": released}
    setup = restart(setup)
    assert await setup.unused() == ["old.img"]
    await setup.wait(HOUR)
    assert sorted(await setup.unused()) == ["img/dropped.img", "old.img", "released.img"]


async def test_the_status_and_the_removal_name_an_emptied_text(tmp_path: Path) -> None:
    async def findings() -> list[str]:
        found = (await site.data("GET", "/head/doctor"))["findings"]
        return [one["detail"] for one in found if one["cause"] == "text-not-read"]

    async with image_site(tmp_path) as site:
        site.files.first_scan.set()
        for name in ("root.img", "old.img"):
            (site.store / name).write_bytes(BINARY)
        (site.store / "node.ks").write_text(TEXT)
        await site.add_bootconfig("boot", cmdline=f"inst.ks={URL}/node.ks")
        assert await site.unused() == {"old.img"}

        (site.store / "node.ks").write_text("")
        assert await findings() == ["node.ks has become empty"]
        plan = (await site.ctl("files", "rm", "--dry-run")).stdout
        assert "Warning: node.ks: the text file has become empty." in plan
        assert "Kept root.img" in plan

        (site.store / "node.ks").write_text(TEXT)
        assert await findings() == []


async def test_a_fault_of_the_whole_store_is_not_blamed_on_a_large_text() -> None:
    setup = make_site(f"ds={URL}/seed/", "root.img")
    setup.store.put("seed/user-data", TEXT.encode().ljust(MAX_SCRIPT_SIZE + 1))
    read_texts = setup.store.read_texts

    async def fail(paths: Sequence[str], limit: int) -> dict[str, str]:
        if "seed/user-data" in paths:
            raise Unavailable("the file store does not answer")
        return await read_texts(paths, limit)

    setup.store.read_texts = fail
    with pytest.raises(Unavailable, match="does not answer"):
        await setup.unused()


async def test_an_unavailable_store_is_no_proof_that_nothing_refers_to_a_file(tmp_path: Path) -> None:
    async with image_site(tmp_path) as site:
        await site.add_bootconfig("boot", cmdline=f"inst.ks={URL}/node.ks")
        site.store.rename(tmp_path / "away")
        with pytest.raises(Unavailable):
            await site.references.uses("root.img")
