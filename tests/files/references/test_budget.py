"""A search past its budget lists nothing, names the cause, and backs off."""

import asyncio
import contextvars
import mmap
import threading
import time
from contextlib import suppress

import pytest

from agent.base.errors import Unavailable
from agent.files.references.budget import BudgetExceeded, Limits, checkpoint, find_costliest, limited
from agent.files.references.guard import FIRST_BACKOFF
from tests.files.small_store import URL, make_site
from tests.support.agents.local_head import LocalHead
from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.fakes.memory_files import MemoryFiles
from tests.support.machine.store_files import put

UNUSED = "/head/files/unused"


def spin():
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        checkpoint("big/a")


@pytest.mark.release
async def test_the_answer_and_the_finding_name_the_directory_and_the_key_is_a_way_out(tmp_path):
    head = LocalHead(tmp_path)
    head.set("files", min_age=0.0)
    put(head.store, "old.iso")
    put(head.store, "ks/node.ks", f"wget -r {URL}/data/logs/")
    for file in range(8):
        put(head.store, f"data/logs/{file}", "".join(f'"a{file}%20{line}" $(b)\n' for line in range(20_000)))
    async with head.built(), head.serving(tasks=[]):
        await head.data("POST", "/bootconfigs", {"name": "node", "cmdline": f"inst.ks={URL}/ks/node.ks"})
        guard = head.agent.files.references.guard
        guard.limits = Limits(processor_time=1.5)
        refusal = await head.answer("DELETE", UNUSED, status=503)
        assert refusal["code"] == "references-unknown"
        assert "most of it for data/logs." in refusal["reason"]
        head.agent.files.service.first_scan.set()
        findings = (await head.data("GET", "/head/doctor"))["findings"]
        assert [found["detail"] for found in findings if found["cause"] == refusal["code"]] == [refusal["reason"]]

        head.set("files", unsearched=("data/logs",))
        assert await head.unused() == {"old.iso"}


async def test_searches_back_off_until_somebody_asks_or_the_settings_change():
    setup = make_site("text", "old.iso")
    guard = setup.all_references.guard

    async def exceed():
        guard.limits = Limits(processor_time=0)
        with pytest.raises(Unavailable, match="processor time"):
            await guard.run(lambda: asyncio.to_thread(spin))
        guard.limits = Limits()

    for backoff in (FIRST_BACKOFF, 2 * FIRST_BACKOFF):
        await exceed()
        setup.clock.move(backoff - 1)
        with pytest.raises(Unavailable, match="processor time"):
            await setup.unused()
        setup.clock.move(2)
    assert await setup.unused() == ["old.iso"]
    await exceed()
    assert (await setup.service.find_unused(refresh_peers=True)).unused
    await exceed()
    setup.set(unsearched=("big",))
    assert await setup.unused() == ["old.iso"]


def test_memory_is_charged_to_the_path_that_takes_it():
    with limited(Limits(memory=0)):
        checkpoint("big/a")
        with (
            mmap.mmap(-1, 200 * 2**20, mmap.MAP_PRIVATE | mmap.MAP_POPULATE),
            pytest.raises(BudgetExceeded, match="memory") as caught,
        ):
            spin()
    assert caught.value.path == "big"
    assert caught.value.is_memory


class ExhaustingFiles(MemoryFiles):
    """Notes the texts that are read. At `last.ks`, a search exceeds its budget once."""

    def __init__(self, error):
        super().__init__()
        self.errors = [error]
        self.opened = []

    async def read_texts(self, paths, limit):
        if "last.ks" in paths and self.errors:
            raise self.errors.pop()
        self.opened += paths
        return await super().read_texts(paths, limit)


@pytest.mark.parametrize(
    ("is_memory", "limits", "readings"), [(False, Limits(), 1), (True, Limits(), 2), (False, Limits(memory=0), 2)]
)
async def test_a_retry_goes_on_from_the_texts_that_were_read_unless_memory_is_short(is_memory, limits, readings):
    store = ExhaustingFiles(BudgetExceeded("its limit", "last.ks", is_memory=is_memory))
    for name, text in {"first.ks": f"%include {URL}/last.ks", "last.ks": "text", "old.iso": "\0"}.items():
        store.put(name, text.encode())
    setup = FilesSetup(store, SetReferences({"first.ks"}))
    setup.all_references.guard.limits = limits
    with pytest.raises(Unavailable, match="its limit"):
        await setup.unused()
    setup.clock.move(FIRST_BACKOFF)
    assert await setup.unused() == ["old.iso"]
    assert store.opened.count("first.ks") == readings


def test_retries_stay_below_the_limit_of_the_unit_even_if_no_memory_comes_back():
    resident = 0
    for _ in range(20):
        resident = Limits().choose_max_peak(resident)
    assert resident < 1536 * 2**20


async def test_a_small_store_is_searched_although_the_process_is_large():
    setup = make_site("text", *(f"{number}.iso" for number in range(2000)))
    setup.all_references.guard.limits = Limits(memory=0)
    assert len(await setup.unused()) == 2000


async def test_the_thread_of_a_cancelled_search_ends():
    started = threading.Event()
    ended = threading.Event()

    def work():
        started.set()
        try:
            spin()
        except BudgetExceeded:
            ended.set()

    search = asyncio.create_task(make_site("text").all_references.guard.run(lambda: asyncio.to_thread(work)))
    await asyncio.to_thread(started.wait)
    search.cancel()
    assert await asyncio.to_thread(ended.wait, 30)


def test_the_thread_of_a_cancelled_status_finishes_only_its_text():
    with suppress(asyncio.CancelledError), limited(Limits()):
        thread = contextvars.copy_context()
        raise asyncio.CancelledError
    thread.run(checkpoint)
    with pytest.raises(BudgetExceeded):
        thread.run(checkpoint, "next.ks")


@pytest.mark.parametrize(
    ("costs", "expected"),
    [
        ({"ks/a.ks": 4, "roots/a/usr/x": 3, "roots/a/opt/": 3}, "roots/a"),
        ({"roots/a/x": 3, "roots/b/x": 3}, "roots"),
        ({"hosts.txt": 3, "ks/a.ks": 1}, "hosts.txt"),
        ({"": 3, "ks/a.ks": 1}, ""),
    ],
)
def test_the_costliest_directory(costs, expected):
    assert find_costliest(costs) == expected
