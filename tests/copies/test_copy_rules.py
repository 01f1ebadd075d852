"""The rules for this head's copies, without another head."""

import asyncio
import errno
import os
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.base.errors import Conflict, NotFound, Unavailable
from agent.base.jobs.monitor import JobMonitor
from agent.base.state_file import JsonStateFile
from agent.base.text.advice import ctl
from agent.config import Config, FilesConfig, LiveConfig
from agent.config.values import RATE
from agent.copies import jobs
from agent.copies.background import replicator
from agent.copies.background.replicator import Replicator, RetryState
from agent.copies.fetch import partial_files
from agent.copies.fetch.kept_files import KeptFiles
from agent.copies.fetch.pacer import Pacer
from agent.copies.fetch.partial_files import PartialFiles
from agent.copies.fetch.sources import rank_sources
from agent.copies.jobs import CopyJob, CopyJobs
from agent.copies.local.named_files import NamedFile, list_named_files
from agent.copies.routes import send_copy
from agent.copies.wire import CopyState, FailureCause, Outcome
from agent.files.upload_names import upload_name
from agent.peers.head_status import HeadState, HeadStatus
from agent.records.record import Kind, Record
from agent.records.record_store import Delete
from agent.tls.cluster_members import ClusterMembers, Head
from agent.web.router import RouteAccess
from tests.copies.fetch_round import fetch_missing
from tests.copies.one_head import OneHead, checksum
from tests.support.machine.disks import DISKS

MIN_AGE = FilesConfig().min_age


@pytest.fixture
def head(tmp_path):
    return OneHead(tmp_path)


def named(*references: dict) -> NamedFile:
    records = [Record(Kind.IMAGE, str(n), 1, {"content": {"filename": "f", **one}}) for n, one in enumerate(references)]
    return list_named_files(records, Path("/store"))["f"]


def test_what_several_objects_record_about_one_file():
    strong, weak, other = checksum(b"a"), checksum(b"a", "sha1"), checksum(b"b")
    assert named({"chksum": str(weak)}, {"chksum": str(strong)}, {"chksum": "md5:00"}).checksum == strong
    assert named({"size": 1}, {}).size == 1
    assert named({"size": 1}, {"size": 2}).size is None
    disputed = named({"chksum": str(strong)}, {"chksum": str(other)})
    assert (disputed.is_disputed, disputed.checksum) == (True, None)


def test_which_heads_are_asked():
    heads = {uid: Head("", url="https://head", version="0.3.0") for uid in ("self", "suspect", "up", "down")}
    heads |= {
        "witness": Head("", url="https://head", witness=True),
    }
    states = {uid: HeadStatus(HeadState(uid if uid in ("suspect", "down") else "up")) for uid in heads}
    ranked, skipped = rank_sources(ClusterMembers("c", "self", heads, {}, 1), states)
    assert (ranked, set(skipped)) == (["up", "suspect"], {"down"})


def test_an_address_does_not_open_the_route_that_sends_files():
    assert send_copy.route.access is RouteAccess.OTHER_HEAD


def test_the_pacer_keeps_the_rate_and_saves_up_no_burst():
    pacer, now = Pacer(), 100.0
    for _ in range(10):
        now += pacer.delay(500, 1000, now)
    assert now == pytest.approx(105.0)
    assert pacer.delay(1000, 1000, now + 3600) > 0.8
    assert pacer.delay(10**9, 0, now) == 0


@pytest.mark.parametrize(("text", "rate"), [("0", 0), ("50M", 50 * 2**20), ("64 KiB/s", 65536)])
def test_rates(text, rate):
    assert RATE.parse(text) == rate


@pytest.mark.parametrize("text", ["50", "-1M", "100Mbit", ""])
def test_rates_that_are_refused(text):
    with pytest.raises(ValueError):  # noqa: PT011  The loader words the error.
        RATE.parse(text)


def test_retries_slow_down_and_the_first_are_quiet():
    retries = [RetryState()]
    for _ in range(2000):
        retries.append(retries[-1].after_failure(FailureCause.NO_SOURCE, 0.0))
    assert [(one.due, one.logged) for one in retries[1:4]] == [(1, None), (2, None), (4, FailureCause.NO_SOURCE)]
    assert retries[-1].due == replicator.MAX_RETRY_DELAY


async def test_a_verdict_lasts_until_the_file_or_its_record_changes(head):
    file, path = await head.record("f", b"good"), head.root / "f"
    path.write_bytes(b"evil")
    assert (await head.checker.check(file, "none")).state is CopyState.UNREAD
    assert (await head.checker.check(file, "recorded")).state is CopyState.DAMAGED
    head.start()
    path.chmod(0o600)
    assert await head.damaged() == {"f"}
    await head.record("f", b"evil")
    assert await head.damaged() == set()
    await head.record("f", b"good")
    path.write_bytes(b"longer")
    assert await head.damaged() == set()


async def test_a_known_copy_is_damaged_when_its_record_gets_another_checksum(head):
    """So it is after a `cp` and `images set` on another head."""
    (head.root / "f").write_bytes(b"old")
    await head.checker.check(await head.record("f", b"old"), "changed")
    await head.record("f", b"new")
    assert await head.damaged() == {"f"}


async def test_a_copy_that_another_file_has_replaced_is_read_again(head):
    """For example by the damaged one, back from the trash."""
    (head.root / "f").write_bytes(b"good")
    (head.root / "other").write_bytes(b"evil")
    file = await head.record("f", b"good")
    await head.checker.check(file, "changed")
    assert await head.state("f") is CopyState.INTACT
    (head.root / "other").rename(head.root / "f")
    assert await head.state("f") is CopyState.UNREAD
    await head.scrubber.verify_new()
    assert await head.state("f") is CopyState.DAMAGED


async def test_a_copy_is_read_again_when_its_reading_is_old(head):
    file, path = await head.record("f", b"good"), head.root / "f"
    path.write_bytes(b"evil")
    await head.checker.remember(file, path.stat(), checksum(b"good"))  # The disk has spoilt it since.
    for days, config, state in ((29, {}, "intact"), (1, {"store_from_platform": True}, "intact"), (0, {}, "damaged")):
        head.clock.move(days * 86400)
        await head.checker.save()
        head.start(**config)
        await head.scrubber.verify_new()
        assert head.scrubber.oldest_check_age >= 29 * 86400
        await head.scrubber.verify_due()
        assert await head.state("f") == state


async def test_an_upload_is_a_reading_also_before_its_record(head):
    (head.root / "f").write_bytes(b"good")
    await head.own.remember("f", (head.root / "f").stat(), checksum(b"good"))
    await head.scrubber.verify_new()
    await head.record("f", b"good")
    assert await head.state("f") is CopyState.INTACT


async def test_a_change_of_a_state_is_announced_once(head):
    await head.record("f", b"good")
    await head.own.inspect()
    calls = []
    head.own.on_change(lambda: calls.append(1))
    (head.root / "f").write_bytes(b"good")
    for _ in range(2):
        await head.scrubber.verify_new()
    assert len(calls) == 2  # Unread, and intact.


async def test_a_damaged_copy_is_not_sent(head):
    reference = {"filename": "f", "size": 4, "chksum": str(checksum(b"good"))}
    await head.record("f", b"good")

    async def is_sent(content, **fields):
        if content:
            (head.root / "f").write_bytes(content)
        with suppress(Conflict):
            async with head.own.open(reference | fields):
                return True
        return False

    assert not await is_sent(b"go")
    assert await is_sent(b"evil")  # Nothing has read it yet.
    await head.own.read("f")
    assert not await is_sent(None)
    assert not await is_sent(None, chksum=None)


async def test_a_read_error_in_a_download_ends_an_earlier_success(head):
    (head.root / "f").write_bytes(b"good")
    await head.record("f", b"good")
    await head.scrubber.verify_new()
    async with head.own.open({"filename": "f"}) as file:
        file.failure = Unavailable("cannot read f")
        file.failure.__cause__ = OSError(errno.EIO, "Input/output error")
    head.start()
    assert await head.state("f") is CopyState.DAMAGED
    assert (await head.own.read("f")).state is CopyState.INTACT


async def test_a_record_may_go_while_its_file_is_checked(head):
    (head.root / "f").write_bytes(b"1")
    check = asyncio.create_task(head.checker.check(await head.record("f", b"1"), "recorded"))
    while not check.done():
        await head.checker.follow_records({}, await head.known.read_history())
        await asyncio.sleep(0)
    assert check.result().filename == "f"


async def test_a_head_that_was_off_keeps_the_replaced_file_until_the_last_successor_is_verified(head):
    await head.record("first", b"1")
    await head.kept.update()
    await head.record("second", b"2")
    head.clock.move(100 * MIN_AGE)
    head.start()
    reason = (await head.kept.list_released())["first"]
    assert "verified copy of second" in str(reason)
    assert reason.commands == [ctl("files", "sync")]

    third = await head.record("third", b"3")
    (head.root / "third").write_bytes(b"?")
    await head.checker.check(third, "changed")
    assert await head.kept.update() == [third]
    (head.root / "third").unlink()
    (head.root / "third").write_bytes(b"3")
    await head.checker.check(third, "recorded")
    assert await head.kept.update() == []
    assert "min_age" in str((await head.kept.list_released())["first"])
    head.clock.move(MIN_AGE)
    assert await head.kept.list_released() == {}


@pytest.mark.parametrize("then", ["deleted", "put back", "without a checksum"])
async def test_nothing_is_held_for_a_successor_that_cannot_come(head, then):
    await head.record("first", b"1")
    await head.kept.update()
    await head.record("second", b"2")
    await head.kept.update()
    if then == "deleted":
        await head.store.commit(Delete(Kind.IMAGE, "1" * 32))
    else:
        await head.record(*(("first", b"1") if then == "put back" else ("bare", None)))
    await head.kept.update()
    head.clock.move(MIN_AGE)
    assert "first" not in await head.kept.list_released()


async def test_only_the_part_that_can_be_continued_stays(head):
    await head.record("f", b"new")
    names = {
        "current": head.parts.add("f", checksum(b"new")),
        "former content": head.parts.add("f", checksum(b"old")),
        "no record": head.parts.add("g", checksum(b"new")),
        "another head": PartialFiles(DISKS, head.root, "b" * 32).add("g", checksum(b"new")),
    }
    for name in names.values():
        (head.root / name).write_bytes(b"n")
    head.start()
    await head.service.delete_stale_partial_files()
    assert {why for why, name in names.items() if (head.root / name).exists()} == {"current", "another head"}
    assert set(await head.kept.list_released()) == {names["current"]}

    current = head.root / names["current"]
    os.utime(current, (0, current.stat().st_mtime - partial_files.MAX_IDLE_TIME - 60))
    await head.service.delete_stale_partial_files()
    assert not current.exists()


@pytest.mark.parametrize(
    ("kind", "code"), [({"is_witness": True}, "witness"), ({"store_from_platform": True}, "platform-store")]
)
async def test_heads_that_add_no_file(head, kind, code):
    name = upload_name("compute", "content", "0" * 8, checksum(b"1"))
    await head.record(name, b"1")

    async def fetched_by_itself():
        fetcher = type("Idle", (), {"running": {}})
        return await Replicator(
            head.service, head.catalog, head.checker, fetcher, head.kept, None, None
        ).list_arriving()

    assert await fetched_by_itself() == {name}
    head.start(**kind)
    assert await fetched_by_itself() == set()
    with pytest.raises(Conflict) as refusal:
        await head.service.sync_job((), (), None, dry_run=False)
    assert refusal.value.code == code


async def test_a_witness_sends_nothing(head):
    await head.record("f", b"1")
    (head.root / "f").write_bytes(b"1")
    await head.service.check_may_send("f")
    head.start(is_witness=True)
    with pytest.raises(Conflict, match="witness"):
        await head.service.check_may_send("f")


async def test_a_job_that_ends_early_never_looks_complete():
    async def work(filename):
        if filename == "fails":
            raise Unavailable("the store is away")
        if filename == "hangs":
            await asyncio.Event().wait()
        return Outcome(filename, CopyState.INTACT, action="fetched")

    runner = CopyJobs(lambda _: None, JobMonitor())
    task = asyncio.create_task(runner.run())
    failed = await runner.status((await runner.start(CopyJob(["a", "fails", "b"], work))).id, 30)
    assert (failed.reason, failed.changed, failed.done) == ("the store is away", True, 1)

    hanging = await asyncio.gather(*(runner.start(CopyJob(["hangs"], work)) for _ in range(jobs.MAX_RUNNING_JOBS)))
    with pytest.raises(Conflict):
        await runner.start(CopyJob([], work))
    assert runner.cancel(hanging[0].id)
    assert (await runner.status(hanging[0].id, 30)).reason == "it was cancelled"
    task.cancel()
    assert "stopping" in (await runner.status(hanging[1].id, 30)).reason
    with pytest.raises(NotFound):
        await runner.status("unknown")


@pytest.mark.expects_bug
async def test_a_job_with_a_bug_ends_and_says_so():
    async def work(filename):
        raise KeyError(filename)

    runner = CopyJobs(lambda _: None, JobMonitor())
    task = asyncio.create_task(runner.run())
    for _ in range(2):
        status = await runner.status((await runner.start(CopyJob(["a"], work))).id, 30)
        assert (status.running, status.done, "internal error" in status.reason) == (False, 0, True)
    task.cancel()


async def test_only_a_missing_upload_is_fetched_without_a_command(head):
    fetched = []

    async def run(_kind, _work, filename):
        fetched.append(filename)

    loops = SimpleNamespace(jobs=SimpleNamespace(run=run))
    follower = Replicator(head.service, head.catalog, head.checker, None, head.kept, None, loops)
    await head.record("registered.img", b"1")
    await fetch_missing(follower)
    name = upload_name("compute", "content", "0" * 8, checksum(b"1"))
    await head.record(name, b"1")
    await fetch_missing(follower)
    (head.root / name).write_bytes(b"damaged")
    await fetch_missing(follower)
    assert fetched == [name]


async def test_the_history_is_not_read_while_it_is_updated(head, tmp_path):
    """The slower of two updates would save a history that lacks the newest file."""
    entered, proceed = asyncio.Queue(), asyncio.Event()

    async def files():
        entered.put_nowait(None)
        await proceed.wait()
        return {}

    state = JsonStateFile(DISKS, tmp_path / "history.json")
    kept = KeptFiles(SimpleNamespace(files=files), head.checker, head.parts, state, LiveConfig(Config()), head.clock)
    async with asyncio.TaskGroup() as group:
        group.create_task(kept.update())
        await entered.get()
        group.create_task(kept.update())
        await asyncio.sleep(0)
        overlapping = entered.qsize()
        proceed.set()
    assert (overlapping, entered.qsize()) == (0, 1)
