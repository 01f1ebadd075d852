"""One request costs each other head one request and one search, however many heads there are."""

from collections import Counter
from collections.abc import AsyncIterator, Awaitable
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

import pytest

from agent.files.references.texts.memory import READ_TEXTS
from tests.support.agents.image_site import ImageSite, image_site
from tests.support.fakes.memory_store import MemoryStore

URL = "http://head/store"


@pytest.fixture
async def heads(tmp_path: Path) -> AsyncIterator[list[ImageSite]]:
    """Four heads that have each other's texts. Each has another kickstart file."""
    records = MemoryStore(backend="etcd")
    async with AsyncExitStack() as stack:
        heads = [await stack.enter_async_context(image_site(tmp_path, records, n + 1)) for n in range(4)]
        for number, head in enumerate(heads):
            await head.agent.registry.load()
            (head.store / "node.ks").write_text(f"liveimg --url={URL}/root{number}.img\n")
        await heads[0].add_bootconfig("boot", cmdline=f"inst.ks={URL}/node.ks")
        await heads[0].unused()
        heads[0].write("old.img")
        heads[0].write("root0.img", blocks=10)
        yield heads


async def count_requests(heads: list[ImageSite], request: Awaitable[object]) -> list[int]:
    """Return how often each head is asked for its texts during a request."""

    def count() -> list[int]:
        metrics = [head.agent.api.http_metrics for head in heads]
        return [one.by_route[READ_TEXTS.path, "GET"].status_counts.total() for one in metrics]

    before = count()
    await request
    return [after - first for first, after in zip(before, count(), strict=True)]


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("method", ["GET", "DELETE"])
async def test_the_other_heads_do_not_ask_each_other_for_texts_that_they_have(heads, method: str) -> None:
    assert await count_requests(heads, heads[0].data(method, "/head/files/unused")) == [0, 1, 1, 1]


@pytest.mark.release
async def test_the_other_heads_ask_only_the_one_whose_texts_have_changed(heads) -> None:
    (heads[1].store / "node.ks").write_text(f"liveimg --url={URL}/other.img\n")
    assert await count_requests(heads, heads[0].unused()) == [0, 2 + 2, 2, 2]


@pytest.mark.release
async def test_a_head_that_is_told_no_digests_asks_all_others(heads) -> None:
    path = READ_TEXTS.query(known="", fresh=True).path
    assert await count_requests(heads, heads[0].agent.peers.request(heads[1].uid, "GET", path)) == [1, 1, 1, 1]


@pytest.mark.release
@pytest.mark.parametrize(("method", "checks"), [("GET", 1), ("DELETE", 3)])
async def test_each_check_costs_one_search(heads, method: str, checks: int) -> None:
    searches = Counter[str]()

    async def note(uid: str) -> None:
        searches[uid] += 1

    for head in heads:
        await head.use_platform(partial(note, head.uid))  # Each search reads the platform once.
    await heads[0].unused()
    searches.clear()
    await heads[0].data(method, "/head/files/unused")
    assert [searches[head.uid] for head in heads] == [checks, 1, 1, 1]
