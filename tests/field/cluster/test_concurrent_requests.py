"""Several clients send the same changing request at once. It is carried out once, and the others are told why not.

For POST /head/services, see `test_requests_for_the_same_service_run_one_by_one`.
"""

import asyncio
import contextlib
import signal
from dataclasses import asdict

import aiohttp
import pytest

from tests.support.agents.cluster_heads import LONG, cluster_heads, form_cluster
from tests.support.agents.local_head import LocalHead
from tests.support.waiting import wait_for

pytestmark = pytest.mark.own_marks

CLIENTS = 8


async def at_once(head, method, path, body=None):
    """Return the data of the requests that succeed. The others must be refused as busy."""
    answers = await asyncio.gather(*(head.ask(method, path, body) for _ in range(CLIENTS)))
    assert {(status, answer["code"]) for status, answer in answers if status >= 400} <= {(409, "busy")}, answers
    return [answer["data"] for status, answer in answers if status < 400]


async def change_membership(head, path, body=None):
    """Each client repeats the request until the agent restarts, so that requests arrive at every step."""
    before = (head.state / "current").readlink()
    starts = head.starts
    done = []

    async def insist():
        while head.starts == starts and not head.end.is_set() and (head.state / "current").readlink() == before:
            with contextlib.suppress(aiohttp.ClientError):  # No socket unit holds the connections during the restart.
                status, answer = await head.ask("POST", path, body)
                if head.starts != starts:
                    return
                if status == 200:
                    done.append(answer)
                else:
                    assert (status, answer["code"]) == (409, "busy"), answer

    async with asyncio.timeout(LONG):
        await asyncio.gather(*(insist() for _ in range(CLIENTS)))
    await head.restarted(starts)
    assert len(done) <= 1
    assert (head.state / "former").readlink() == before != (head.state / "current").readlink()


async def check_maintenance(head):
    """Remove files, clean, back up and restore."""
    head.set("files", min_age=0.0, trash_watermark=100)
    (head.store / "kept").write_bytes(b"\0")
    (head.store / "old.iso").write_bytes(b"\0")
    await head.data("POST", "/images", {"name": "rocky", "content": {"filename": "kept"}})
    removals = await at_once(head, "DELETE", "/head/files/unused?force=1")
    assert [file["filename"] for removed in removals for file in removed] == ["old.iso"]

    cleans = await at_once(head, "POST", "/database/clean")
    assert {len(clean["skipped"]) for clean in cleans} == {0}

    backups = [backup["name"] for backup in await at_once(head, "POST", "/database/backups")]
    assert len(set(backups)) == len(backups)
    images = set(await head.data("GET", "/images"))
    await head.data("POST", "/images", {"name": "later"})
    assert await at_once(head, "POST", "/database/restore", {"name": backups[-1]})
    assert set(await head.data("GET", "/images")) == images


async def power_off(head):
    head.stop()
    head.etcd.has_power = False
    await head.etcd.end(signal.SIGKILL)


@pytest.mark.release
async def test_concurrent_maintenance_requests_to_a_single_head_do_not_interfere(tmp_path):
    async with LocalHead(tmp_path).running() as head:
        await check_maintenance(head)


@pytest.mark.release
@pytest.mark.root
@pytest.mark.etcd
async def test_a_migration_a_join_and_a_leave_are_each_carried_out_once(tmp_path):
    async with cluster_heads(tmp_path, 2) as (first, second):
        await change_membership(first, "/database/migrate")
        await wait_for(lambda: first.records.has_quorum, seconds=LONG)
        await check_maintenance(first)
        await change_membership(second, "/head/join", asdict(await first.invitation()))
        await second.wait_for_voters(first, second)
        await wait_for(lambda: second.records.has_quorum, seconds=LONG)
        await change_membership(second, "/database/leave")
        assert list(await second.heads()) == [second.uid]
        await first.wait_for_voters(first)


@pytest.mark.release
@pytest.mark.root
@pytest.mark.etcd
async def test_an_eviction_and_a_recovery_are_each_carried_out_once(tmp_path):
    async with cluster_heads(tmp_path, 3) as (first, second, third):
        await form_cluster(first, second, third)
        first.set("heads", evict_after=0.0)
        await power_off(third)
        await wait_for(lambda: first.agent.heads.service.list_down() and first.records.has_quorum, seconds=LONG)
        evictions = await at_once(first, "DELETE", "/heads/down")
        assert [head["uid"] for removed in evictions for head in removed] == [third.uid]

        await first.wait_for_voters(first, second)
        await power_off(second)
        await wait_for(lambda: not first.records.has_quorum, seconds=LONG)
        await change_membership(first, "/database/recover")
        assert list(await first.heads()) == [first.uid]
