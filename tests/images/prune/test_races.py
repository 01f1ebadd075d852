"""Other heads and other requests act during a prune or its undo."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from pathlib import Path

import pytest

from agent.base.errors import Conflict, NotFound, Unavailable
from agent.images.prune.plan import DOWNLOADED
from agent.images.prune.pruned_records import MAX_PRUNES, PrunedRecords
from agent.images.prune.pruner import Pruner
from agent.images.usage.service import UsageService
from agent.images.wire import PruneResult
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.support.agents.image_site import ImageSite, image_site
from tests.support.fakes.interleaved_store import InterleavedStore, records
from tests.support.fakes.maintenance_lock import make_lock
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS
from tests.support.web.http import client

__all__ = ["records"]


@pytest.fixture
async def site(tmp_path: Path, records: InterleavedStore) -> AsyncIterator[ImageSite]:
    """The image `a` is unused."""
    async with image_site(tmp_path, records) as site:
        await site.add_retired_image("a")
        yield site


def make_pruner(
    site: ImageSite, needed: dict[str, str] | None = None, after_plan: Callable[[], Awaitable[object]] | None = None
) -> Pruner:
    """`needed` is the answer of the other heads. `after_plan` runs while they are asked."""

    async def ask_other_heads(_images) -> dict[str, str]:
        if after_plan:
            await after_plan()
        return needed or {}

    return Pruner(
        DISKS,
        UsageService(site.watch, site.files, site.references, site.clock),
        site.objects[Kind.IMAGE],
        site.records,
        site.references,
        site.files,
        site.agent.copies.surveyor,
        make_lock(site.records),
        PrunedRecords(site.state / "pruned"),
        site.live,
        ask_other_heads,
    )


async def prune(pruner: Pruner) -> PruneResult:
    return await pruner.prune(0.0, None, dry_run=False)


def reasons(result: PruneResult) -> list[str]:
    return [image.reason for image in result.kept]


async def download(site):
    async with client(site.unix) as session, session.get("/image/a/content") as answer:
        assert answer.status == 200


async def test_an_image_stays_that_is_downloaded_after_the_plan(site: ImageSite) -> None:
    result = await prune(make_pruner(site, after_plan=lambda: download(site)))
    assert reasons(result) == [DOWNLOADED]
    assert await site.image_names() == ["a"]


async def test_nothing_is_pruned_while_another_head_has_the_lock(site: ImageSite, records: InterleavedStore) -> None:
    await records.take_lock()
    with pytest.raises(Conflict, match="holds the lock"):
        await prune(make_pruner(site))
    assert await site.image_names() == ["a"]


async def test_a_prune_that_has_lost_the_lock_deletes_nothing(site: ImageSite, records: InterleavedStore) -> None:
    with pytest.raises(Conflict, match="taken over"):
        await prune(make_pruner(site, after_plan=records.take_lock))
    assert await site.image_names() == ["a"]


async def test_a_long_prune_renews_the_lock_between_its_checks(site: ImageSite, records: InterleavedStore) -> None:
    for number in range(49):
        await site.add_retired_image(f"i{number}", content=None)
    records.race("after commit", Kind.IMAGE, records.take_lock)
    with pytest.raises(Conflict, match="49 of 50 images are pruned"):
        await prune(make_pruner(site))


async def test_there_is_no_plan_and_no_undo_without_a_quorum(site: ImageSite, records: InterleavedStore) -> None:
    pruner = make_pruner(site)
    result = await prune(pruner)
    store = site.agent.files.store
    await store.move_to_trash(await store.stat_files(["a.img"]))
    await records.lose_quorum()
    with pytest.raises(Unavailable, match="cannot prune images"):
        await pruner.prune(0.0, None, dry_run=True)
    with pytest.raises(Unavailable, match="cannot restore images"):
        await pruner.restore(result.prune)
    assert not (site.store / "a.img").exists()


async def test_an_image_that_another_head_needs_stays(site: ImageSite) -> None:
    image = await site.objects[Kind.IMAGE].get("a")
    assert reasons(await prune(make_pruner(site, {image.uid: "is booted there"}))) == ["is booted there"]
    assert await site.image_names() == ["a"]


async def test_an_image_that_changes_while_the_other_heads_are_asked_stays(site: ImageSite) -> None:
    pruner = make_pruner(site, after_plan=lambda: site.objects[Kind.IMAGE].patch("a", {"description": "needed"}))
    assert reasons(await prune(pruner)) == ["has changed since the plan was made"]


async def test_an_image_that_changes_after_the_last_check_stays(site: ImageSite, records: InterleavedStore) -> None:
    async def change_at_the_renewal() -> None:
        records.race("after commit", Kind.LOCK, lambda: site.objects[Kind.IMAGE].patch("a", {"description": "needed"}))

    result = await prune(make_pruner(site, after_plan=change_at_the_renewal))
    assert reasons(result) == ["has changed since the plan was made"]


async def test_an_image_whose_file_is_booted_after_the_plan_is_never_deleted(site: ImageSite) -> None:
    image = await site.objects[Kind.IMAGE].get("a")
    result = await prune(make_pruner(site, after_plan=lambda: site.add_bootconfig("n", cmdline="root=/a.img")))
    assert reasons(result) == ["has a file that boot configuration n names"]
    assert await site.objects[Kind.IMAGE].get("a") == image


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("cause", ["changed", "booted", "lock lost"])
async def test_a_prune_that_deletes_nothing_takes_no_place_of_an_undo(
    site: ImageSite, records: InterleavedStore, cause: str
) -> None:
    directory = site.state / "pruned"
    directory.mkdir(exist_ok=True)
    for number in range(1, MAX_PRUNES + 1):
        (directory / f"{number}-abc.json").write_text("[]")
    before = set(directory.iterdir())
    after_plan = {
        "changed": lambda: site.objects[Kind.IMAGE].patch("a", {"description": "needed"}),
        "booted": lambda: site.add_bootconfig("n", cmdline="root=/a.img"),
        "lock lost": records.take_lock,
    }
    pruner = make_pruner(site, after_plan=after_plan[cause])
    with suppress(Conflict):
        await prune(pruner)
    assert await site.image_names() == ["a"]
    assert set(directory.iterdir()) == before
    await pruner.restore("1-abc")


async def test_the_plan_has_no_image_whose_file_is_booted(site: ImageSite) -> None:
    await site.add_bootconfig("n", cmdline="root=/a.img")
    assert (await make_pruner(site).prune(0.0, None, dry_run=True)).images == []


async def test_a_prune_and_an_undo_wait_for_a_running_prune(site: ImageSite, records: InterleavedStore) -> None:
    waiting: list[asyncio.Task[object]] = []

    async def start_others() -> None:
        # Without a quorum, work that did not wait would fail in its first step.
        await records.lose_quorum()
        waiting.extend(map(asyncio.create_task, (prune(pruner), pruner.restore("0-abc"))))
        await asyncio.sleep(0)
        records.staleness = None

    pruner = make_pruner(site, after_plan=start_others)
    await prune(pruner)
    second, undo = await asyncio.gather(*waiting, return_exceptions=True)
    assert (type(second), type(undo)) == (PruneResult, NotFound)


@pytest.mark.parametrize(
    ("words", "work"),
    [
        ("images prune --older-than 0", "prune images"),
        ("files rm --force", "remove unused files"),
        ("database clean", "clean the database"),
    ],
)
async def test_the_lock_timeout_ends_the_wait_for_the_same_command_on_the_same_head(
    site: ImageSite, records: InterleavedStore, words: str, work: str
) -> None:
    (site.store / "stray").write_text("x")
    await records.commit(Put(Kind.VERDICT, "f" * 32, {"state": "down"}))
    await site.data("GET", "/head/files/unused")
    await site.wait(86400)
    overlapping = []

    async def run_again() -> None:
        overlapping.append(await site.ctl(*words.split(), "--yes", "--lock-timeout", "0.1", "--timeout", "10"))

    records.race("after commit", Kind.LOCK, run_again)
    first = await site.ctl(*words.split(), "--yes")
    (second,) = overlapping
    assert (first.returncode, second.returncode) == (0, 1), (first, second)
    assert f"Waiting for head {site.uid} to {work}, which it began at 2" in second.stderr


async def test_the_undo_does_not_overwrite_an_image_that_has_just_returned(
    site: ImageSite, records: InterleavedStore
) -> None:
    images = site.objects[Kind.IMAGE]
    uid = (await images.get("a")).uid
    pruner = make_pruner(site)
    result = await prune(pruner)
    records.race("before commit", Kind.IMAGE, lambda: images.create({"uid": uid, "name": "theirs"}))
    assert (await pruner.restore(result.prune)).images == []
    assert await site.image_names() == ["theirs"]


@pytest.mark.parametrize("has_uid", [False, True], ids=["its name", "its uid"])
async def test_the_undo_restores_no_file_of_an_image_whose_place_is_taken(site: ImageSite, *, has_uid: bool) -> None:
    images = site.objects[Kind.IMAGE]
    uid = (await images.get("a")).uid
    pruner = make_pruner(site)
    result = await prune(pruner)
    store = site.agent.files.store
    await store.move_to_trash(await store.stat_files(["a.img"]))
    await images.create({"uid": uid, "name": "other"} if has_uid else {"name": "a"})
    assert (await pruner.restore(result.prune)).files == []


async def test_the_undo_does_not_take_another_conflict_for_a_taken_name(
    site: ImageSite, records: InterleavedStore
) -> None:
    async def refuse() -> None:
        raise Conflict("the objects are too large")

    pruner = make_pruner(site)
    result = await prune(pruner)
    records.race("before commit", Kind.IMAGE, refuse)
    with pytest.raises(Conflict, match="too large"):
        await pruner.restore(result.prune)


async def test_the_plan_reads_the_new_texts_of_other_heads(
    site: ImageSite, records: InterleavedStore, tmp_path: Path
) -> None:
    async with image_site(tmp_path, records, 2) as other:
        await site.agent.registry.load()
        await site.add_bootconfig("n", cmdline="inst.ks=http://head2/store/node.ks")
        pruner = make_pruner(site)
        assert (await pruner.prune(0.0, None, dry_run=True)).images
        (other.store / "node.ks").write_text("liveimg --url=http://head2/image/a/content")
        assert (await pruner.prune(0.0, None, dry_run=True)).images == []


async def test_a_frozen_parent_is_not_promised_to_a_later_prune(site: ImageSite) -> None:
    await site.add_retired_image("parent", frozen=True)
    await site.objects[Kind.IMAGE].patch("a", {"parent": "parent"})
    assert reasons(await prune(make_pruner(site))) == []
    assert await site.image_names() == ["parent"]


async def test_a_prune_that_must_wait_is_audited_without_a_warning(site, records):
    def prune_now(status):
        return site.answer("POST", "/images/prune?nowait=1", {"older_than": 0}, status=status)

    records.race("before commit", Kind.IMAGE, lambda: prune_now(409))
    with log_lines() as lines:
        await prune_now(200)
    (line,) = (line for line in lines if line["event"] == "Request refused")
    assert (line["log_level"], line["code"], line["audit"]) == ("info", "busy", 1)


async def test_the_journal_has_the_undo_before_the_first_image_goes(site: ImageSite, records: InterleavedStore) -> None:
    advice: list[str] = []

    async def read_journal() -> None:
        advice.extend(str(line["todo"]) for line in lines if line["event"] == "Prune started")

    records.race("before commit", Kind.IMAGE, read_journal)
    with log_lines() as lines:
        result = await prune(make_pruner(site))
    assert len(advice) == 1
    assert f"cw-headctl images restore {result.prune}" in advice[0]
