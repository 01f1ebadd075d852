"""A slow periodic search skips runs of its loop. Nothing else waits for it."""

import pytest

from agent.base.errors import Unavailable
from agent.files.file_entries import Obstacle
from agent.files.search_pace import SCAN_INTERVAL, search_interval
from agent.records.record import Kind
from tests.files.small_store import BINARY, HOUR
from tests.support.agents.image_site import image_site
from tests.support.fakes.file_service import FilesSetup
from tests.support.fakes.memory_files import MemoryFiles


class SlowFiles(MemoryFiles):
    """Calls `during_scan` in each scan. With an `obstacle`, no file can be restored."""

    during_scan = ()
    obstacle = None

    async def scan(self, names, select, on_error):
        for action in self.during_scan:
            action()
        return await super().scan(names, select, on_error)

    async def restore(self, files):
        return [self.obstacle for _ in files] if self.obstacle else await super().restore(files)


def pass_time(site, seconds):
    site.clock.move(seconds)
    site.store.move(seconds)


async def searches(site, job, after=SCAN_INTERVAL):
    """Run a loop once, and return whether it has searched."""
    pass_time(site, after)
    before = site.store.scans
    await getattr(site.service, job)()
    return site.store.scans > before


@pytest.fixture
async def site():
    """A search takes 20 s, both loops have just searched, and `old.iso` has been in the trash for two hours."""
    site = FilesSetup(SlowFiles())
    site.store.put("old.iso", BINARY)
    await site.service.remove(force=True)
    site.store.put("other.iso", BINARY)
    site.set(min_age=HOUR, trash_ttl=3 * HOUR)
    await site.wait(2 * HOUR)
    site.store.during_scan = [lambda: pass_time(site, 20)]
    await site.service.scan()
    await site.service.maintain_trash()
    return site


both_jobs = pytest.mark.parametrize("job", ["scan", "maintain_trash"])


@pytest.mark.parametrize(
    ("duration", "min_age", "minutes"),
    [(0, 3600, 10), (6, 3600, 10), (7, 3600, 20), (13, 3600, 30), (500, 86400, 30), (60, 3599, 20), (60, 1, 10)],
)
def test_the_interval_follows_the_cost_within_its_limits(duration, min_age, minutes):
    assert search_interval(duration, min_age) == 60 * minutes


@both_jobs
@pytest.mark.parametrize("jitter", [0.9, 1.1])
async def test_a_slow_search_is_part_of_every_third_run(site, job, jitter):
    assert [await searches(site, job, jitter * SCAN_INTERVAL) for _ in range(4)] == [False, False, True, False]
    assert {loop.interval for loop in site.loops.all} == {SCAN_INTERVAL}


@both_jobs
async def test_new_settings_end_the_rest(site, job):
    site.set(keep=("rescue*",))
    assert await searches(site, job)


@both_jobs
async def test_a_failed_search_starts_no_rest(site, job):
    site.set(keep=("rescue*",))
    site.references.away = "the platform is away"
    with pytest.raises(Unavailable):
        await searches(site, job)
    site.references.away = None
    assert await searches(site, job, 5)


@both_jobs
async def test_a_resting_loop_still_polls_the_objects(site, job):
    site.references.away = "the platform is away"
    with pytest.raises(Unavailable):
        await searches(site, job)


async def test_a_failed_request_ends_the_rest_of_the_scan(site):
    site.references.away = "the platform is away"
    with pytest.raises(Unavailable):
        await site.unused()
    site.references.away = None
    assert await searches(site, "scan")
    assert site.service.totals.failure is None


async def test_missing_files_and_the_disk_are_measured_during_the_rest(site):
    site.references.filenames.add("lost.iso")
    site.store.full = 70.0
    assert not await searches(site, "scan")
    assert not await searches(site, "maintain_trash", 0)
    assert (site.service.missing.on_this_head, site.service.trash.disk_usage) == ({"lost.iso"}, 70.0)


@pytest.mark.parametrize("is_needed", [False, True])
@pytest.mark.parametrize("cause", ["expiry", "watermark"])
async def test_a_deletion_does_not_wait_and_searches_anew(site, cause, is_needed):
    if cause == "expiry":
        assert await searches(site, "maintain_trash", HOUR - SCAN_INTERVAL)
    else:
        site.store.full = 99.0
    assert site.store.trashed
    site.references.filenames = {"old.iso"} if is_needed else set()
    assert await searches(site, "maintain_trash")
    assert (site.store.trashed, "old.iso" in site.store.files) == ({}, is_needed)


async def test_a_change_of_an_object_ends_the_rest_also_during_a_search(site):
    site.service.on_change(frozenset({Kind.IMAGE}))
    site.store.during_scan.append(lambda: site.service.on_change(frozenset({Kind.IMAGE})))
    assert await searches(site, "maintain_trash", 0)
    assert await searches(site, "maintain_trash", 0)


async def test_a_removal_ends_the_rest_of_the_trash(site):
    await site.service.remove(force=True)
    assert await searches(site, "maintain_trash", 0)


async def test_a_failed_restore_is_retried_in_the_next_run(site):
    site.references.filenames.add("old.iso")
    site.store.obstacle = Obstacle.error("cannot be taken out of the trash")
    assert await searches(site, "maintain_trash", 3 * SCAN_INTERVAL)
    site.store.obstacle = None
    await searches(site, "maintain_trash")
    assert "old.iso" in site.store.files


async def test_a_new_reference_of_the_platform_ends_the_rest_of_the_trash(tmp_path):
    images = {"a" * 32: {"name": "first", "content": {"filename": "first.img"}}}
    async with image_site(tmp_path) as head:
        await head.use_platform(images=images)
        head.set("files", min_age=HOUR)
        head.write(".trash/0001/old.iso")
        await head.files.maintain_trash()
        with head.files.trash.pace.searching():
            head.clock.move(20)
        await head.references.objects()
        assert head.files.trash.pace.is_resting
        images["b" * 32] = {"name": "second", "content": {"filename": "old.iso"}}
        await head.files.maintain_trash()
        assert (head.store / "old.iso").exists()


async def test_a_failed_run_ends_the_rest_of_the_scan(site):
    site.loops.all[0].record_run(0, Unavailable("the work after the search has failed"))
    assert await searches(site, "scan", 5)
