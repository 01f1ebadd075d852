"""What the text files of one head name counts on all heads."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from agent.base.errors import Unavailable
from agent.files.references.texts.memory import READ_TEXTS, StoredScan, StoredText, TextTable
from agent.files.references.words.scanner import Word
from agent.records.record import Kind
from agent.records.record_store import Delete
from tests.support.agents.image_site import DAY, ImageSite, image_site
from tests.support.fakes.memory_store import MemoryStore

URL = "http://head/store"


@pytest.fixture
async def heads(tmp_path: Path) -> AsyncIterator[tuple[ImageSite, ImageSite]]:
    """Only the second head has the kickstart file, and only the first one has its image."""
    records = MemoryStore(backend="etcd")
    async with image_site(tmp_path, records, 1) as one, image_site(tmp_path, records, 2) as two:
        await one.agent.registry.load()
        await one.add_bootconfig("boot", cmdline=f"inst.ks={URL}/node.ks")
        (two.store / "node.ks").write_text(f"liveimg --url={URL}/root.img\n")
        one.write("root.img")
        one.write("old.img")
        yield one, two


async def test_a_removal_asks_afresh_and_follows_a_chain_across_heads(heads) -> None:
    one, two = heads
    assert await one.unused() == {"old.img"}
    (use,) = await one.data("GET", "/head/files/references?filename=root.img")
    assert (use["name"], use["through"]) == ("boot", ["node.ks"])

    (two.store / "node.ks").write_text(f"%include {URL}/first.ks\n")
    (one.store / "first.ks").write_text(f"%include {URL}/second.ks\n")
    (two.store / "second.ks").write_text(f"liveimg --url={URL}/old.img\n")
    assert [file["filename"] for file in await one.data("DELETE", "/head/files/unused")] == ["root.img"]

    await one.objects[Kind.BOOTCONFIG].delete("boot")
    assert (await one.unused(), await two.unused()) == ({"first.ks", "old.img"}, {"node.ks", "second.ks"})


async def test_what_keep_protects_on_another_head_keeps_files_here(heads) -> None:
    one, two = heads
    (two.store / "menu.ipxe").write_text(f"sanboot {URL}/old.img\n")
    two.set("files", keep=("menu.ipxe",))
    assert await one.unused() == set()
    two.set("files", keep=())
    assert await one.unused() == {"old.img"}


async def test_the_last_answer_of_a_head_that_is_off_counts_also_after_a_restart(heads) -> None:
    one, two = heads
    await one.add_retired_image("gpu")
    (two.store / "node.ks").write_text(f"liveimg --url={URL}/root.img\ncurl http://head/api/v1/image/gpu/content\n")
    await one.references.ask_other_heads()
    await two.stop()
    await one.restart()
    await one.wait(40 * DAY)

    assert await one.unused() == {"old.img"}
    assert (await one.data("POST", "/images/prune", {"older_than": "30d"}))["images"] == []


@pytest.mark.release
async def test_a_head_that_has_never_answered_is_named(heads) -> None:
    one, two = heads
    await two.stop()

    meta = (await one.answer("DELETE", "/head/files/unused?dry_run=1"))["meta"]
    prune = await one.data("POST", "/images/prune?dry_run=1", {"older_than": "30d"})

    assert [head["uid"] for head in meta["unasked"]] == [head["uid"] for head in prune["unasked"]] == [two.uid]
    assert "were not read: it does not answer" in (await one.ctl("files", "rm", "--dry-run")).stdout


async def test_a_head_without_an_agent_is_named_and_not_asked(heads) -> None:
    one, two = heads
    await one.know(two, version=None)
    answer = await one.answer("GET", "/head/files/unused")
    assert answer["meta"]["unasked"] == [{"uid": two.uid, "reason": "it has no agent"}]
    assert len(answer["data"]) == 2


async def test_the_text_of_a_head_that_has_left_is_lost(heads) -> None:
    one, two = heads
    await one.unused()
    await two.stop()
    await one.records.commit(Delete(Kind.HEAD, two.uid))
    await one.agent.registry.load()

    answer = await one.answer("GET", "/head/files/unused")

    assert [file["filename"] for file in answer["data"]] == ["old.img"]
    assert [(text["filename"], text["problem"]) for text in answer["meta"]["unread"]] == [("node.ks", "lost")]


async def test_only_a_head_gets_the_words_of_the_texts(heads) -> None:
    assert (await heads[1].ask("GET", READ_TEXTS.path))[0] == 403


@pytest.mark.parametrize(
    "table",
    [
        pytest.param(TextTable(lines=((Word(""),),)), id="empty word"),
        pytest.param(TextTable(texts=(StoredText(("node.ks",), 0),)), id="no such scan"),
        pytest.param(TextTable(scans=(StoredScan((), (1,), ()),)), id="number without a line"),
    ],
)
def test_a_damaged_table_is_not_taken_for_one_without_references(table: TextTable) -> None:
    with pytest.raises(Unavailable, match="damaged"):
        table.unpack()
