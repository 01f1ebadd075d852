"""A cleanup waits for a head whose search takes longer than the timeout of a request. A listing does not."""

import asyncio
from types import SimpleNamespace

import pytest

from agent.base.errors import Unavailable
from agent.config.values import DiskShare
from agent.files.references.texts.other_heads import NoAnswer, OtherHeads
from agent.files.references.texts.requested_searches import RequestedSearches
from agent.heads.patient_peers import LONGEST_SEARCH
from agent.tls.cluster_members import ClusterMembers, Head
from tests.files.trash.test_trash_across_heads import URL, break_search, heads, let_expire, list_trash
from tests.support.agents.image_site import DAY
from tests.support.logs import log_lines
from tests.support.waiting import wait_for

__all__ = ["heads"]
SHORT = 0.05


class SlowSearch:
    """Holds up the searches of a head at the end of their scan."""

    def __init__(self, head):
        self.count = 0
        self.may_end = asyncio.Event()
        self.may_end.set()
        head.references._sources.append(self)

    async def list_references(self):
        return set()

    async def list_objects(self, *, cached=False):
        return []

    async def list_released(self):
        self.count += 1
        await self.may_end.wait()
        return {}

    async def start(self, request):
        """Begin a request that makes the head search, and wait until it does."""
        self.may_end.clear()
        before = self.count
        task = asyncio.ensure_future(request)
        await wait_for(lambda: self.count > before)
        return task


@pytest.fixture
def slow(heads):
    """The second head is slow, and its new text names root.img. The first has the timeout `SHORT`."""
    one, two = heads
    one.references._other_heads.search_timeout = SHORT
    (two.store / "node.ks").write_text(f"liveimg --url={URL}/root.img\n")
    search = SlowSearch(two)
    yield search
    search.may_end.set()


async def outlast_timeout(one):
    """A listing neither waits for the head, nor behind the request that does."""
    meta = (await one.answer("GET", "/head/files/unused"))["meta"]
    assert len(meta["unasked"]) == 1


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("way", ["empty-trash", "expiry", "watermark", "clean"])
async def test_a_deletion_waits_and_restores_what_the_slow_head_needs(heads, slow, way):
    one, _ = heads
    await let_expire(one)
    if way == "watermark":
        one.set("files", trash_watermark=0.0, reserve=DiskShare(percent=100), trash_ttl=365 * DAY)
    requests = {"empty-trash": ("DELETE", "/head/files/trash"), "clean": ("POST", "/database/clean", {})}
    deletion = await slow.start(one.data(*requests[way]) if way in requests else one.files.trash.maintain())
    await outlast_timeout(one)
    path = "/database/progress" if way == "clean" else "/head/files/progress"
    assert "still searching" in (await one.data("GET", path))["step"]
    slow.may_end.set()
    await deletion
    assert (one.store / "root.img").exists()


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("query", ["", "&dry_run=1", "&scope=cluster"])
async def test_a_removal_waits_and_spares_what_the_slow_head_needs(heads, slow, query):
    one, _ = heads
    await one.data("POST", "/head/files/restore", {"filenames": ["root.img"]})
    removal = await slow.start(one.answer("DELETE", f"/head/files/unused?force=1{query}"))
    await outlast_timeout(one)
    slow.may_end.set()
    answer = await removal
    assert "unasked" not in str(answer)
    assert "root.img" not in str(answer["data"])


async def test_a_prune_waits_for_the_slow_head(heads, slow):
    one, two = heads
    await one.add_retired_image("gpu")
    await one.wait(2 * DAY)
    (two.store / "node.ks").write_text("liveimg --url=https://head:52390/image/gpu/content\n")
    prune = await slow.start(one.data("POST", "/images/prune", {"older_than": "1d"}))
    await outlast_timeout(one)
    slow.may_end.set()
    assert ((await prune)["images"], await one.image_names()) == ([], ["gpu"])


@pytest.mark.release
async def test_a_forwarded_removal_outlasts_the_timeout_of_other_requests(heads, slow):
    one, two = heads
    one.set("services", timeout=SHORT - 30)  # A forwarded request gets 30 s more.
    forward = {"X-Head": two.uid}
    removal = await slow.start(one.ask("DELETE", "/head/files/unused?force=1", headers=forward))
    assert (await one.ask("GET", "/head/files/unused", headers=forward))[1]["code"] == "unreachable"
    slow.may_end.set()
    assert (await removal)[0] == 200


async def test_a_file_that_an_object_needs_is_restored_during_the_wait(heads, slow):
    one, _ = heads
    await let_expire(one)
    expiry = await slow.start(one.files.trash.maintain())
    await one.add_image("root", content={"filename": "root.img"})
    await wait_for((one.store / "root.img").exists)
    assert not expiry.done()
    slow.may_end.set()
    await expiry


async def test_nothing_is_deleted_if_the_quorum_was_lost_during_the_wait(heads, slow):
    one, two = heads
    (two.store / "node.ks").write_text("text\n")
    await let_expire(one)
    expiry = await slow.start(one.files.trash.maintain())
    one.records.staleness = 9.0
    slow.may_end.set()
    with pytest.raises(Unavailable, match="no quorum"):
        await expiry
    assert await list_trash(one) == ["root.img"]


@pytest.mark.release
async def test_the_journal_names_the_head_without_whose_answer_a_full_disk_is_freed(heads):
    one, two = heads
    break_search(two)
    await let_expire(one)
    one.set("files", trash_watermark=0.0, reserve=DiskShare(percent=100))
    with log_lines() as lines:
        await one.files.trash.maintain()
    assert [line["unasked"] for line in lines if line["event"].startswith("Trash deleted early")] == [[two.uid]]


@pytest.mark.release
@pytest.mark.parametrize("stopped", ["waiting", "searching"])
async def test_a_stop_ends_the_request_and_deletes_nothing(heads, slow, stopped):
    one, two = heads
    await let_expire(one)
    one.set("files", trash_watermark=0.0, reserve=DiskShare(percent=100))
    if stopped == "searching":
        listing = await slow.start(two.ask("GET", "/head/files/unused"))
        two.agent.api.stop()
        assert (await listing)[1]["code"] == "stopping"
    else:
        expiry = await slow.start(one.files.trash.maintain())
        one.agent.api.stop()
        with pytest.raises(Unavailable, match="stopping"):
            await expiry
    assert await list_trash(one) == ["root.img"]


@pytest.mark.release
async def test_a_slow_first_scan_is_no_finding_unless_it_hangs(heads, slow):
    _, two = heads
    scan = await slow.start(two.files.scan())

    async def list_unknown():
        findings = (await two.data("GET", "/head/doctor"))["findings"]
        return [one["detail"] for one in findings if one["level"] != "ok" and "scan" in one["detail"]]

    (check,) = [check for check in two.agent.files.checks if check.name == "file store"]
    quiet = asyncio.create_task(check.run())
    assert await list_unknown() == []
    assert (await quiet).unknown_reason is None
    two.clock.move(LONGEST_SEARCH)
    assert "first scan" in (await check.run()).unknown_reason
    slow.may_end.set()
    await scan


@pytest.mark.parametrize(("is_up", "expected"), [(True, NoAnswer.SEARCHING), (False, NoAnswer.FAILED)])
async def test_a_listing_does_not_blame_a_head_that_is_up_and_searches(is_up, expected):
    async def time_out(*_, timeout, **__):
        await asyncio.sleep(2 * timeout)
        raise Unavailable("no answer", code="unreachable")

    uid = "b" * 32
    members = ClusterMembers("cluster", "a" * 32, {uid: Head("", version="0.11.0")}, {}, 1)
    status = SimpleNamespace(is_up=lambda _: is_up, is_gone=lambda _: False)
    others = OtherHeads(SimpleNamespace(request=time_out), None, lambda: members, status)
    others.search_timeout = 0.001
    failure = await others.ask(uid, {}, "id")
    assert [one.reason for one in others.list_unasked((), (), {uid: failure})] == [expected.value]


async def test_one_search_serves_the_ids_that_waited_for_it_but_no_later_one():
    turns = asyncio.Queue()
    searches = []

    async def search():
        searches.append(len(searches))
        await turns.get()

    requested = RequestedSearches(search)
    requests = [asyncio.create_task(requested.run_once("first"))]
    await wait_for(lambda: searches)
    requests += [asyncio.create_task(requested.run_once(name)) for name in ("second", "third", "first")]
    for _ in range(9):
        turns.put_nowait(None)
    await asyncio.gather(*requests)
    for name in ("first", "second", "third"):
        await requested.run_once(name)
    assert len(searches) == 2


async def test_a_command_waits_for_its_own_search_but_not_again_for_that_of_another():
    turns = asyncio.Queue()
    requested = RequestedSearches(turns.get)
    first = [asyncio.create_task(requested.run_once("first")) for _ in range(2)]
    done, _ = await asyncio.wait(first, timeout=0.01)
    assert not done
    second = asyncio.create_task(requested.run_once("second"))
    turns.put_nowait(None)
    await asyncio.gather(*first)
    await asyncio.wait_for(requested.run_once("first"), 5)
    assert not second.done()
    second.cancel()
