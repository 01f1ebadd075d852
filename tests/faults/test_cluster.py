"""Faults of etcd, of another head, and of DNS between heads. Each cluster gets several faults.

Not covered: what the other heads report when the disk of one head is full or read-only, whether they leak resources
meanwhile, and the return of a read-only disk.
"""

import asyncio
import signal
from functools import partial

import pytest

from tests.faults.checks import Work, is_named, is_well, raises_no_alarm, rest_works, soon
from tests.faults.clusters import enter_network, form_cluster, start_head
from tests.faults.heads import Head, Site, slowed
from tests.support.etcd.members import Etcd, etcd
from tests.support.etcd.unit import EtcdProcess
from tests.support.machine.slow_syncs import slow_syncs

pytestmark = [pytest.mark.bus, pytest.mark.root, pytest.mark.release]


async def on_site_etcd(site: Site, size: int) -> tuple[Etcd, list[Head]]:
    enter_network(site)
    database = site.stack.enter_context(etcd(heartbeat=20, election=200, options=[f"--quota-backend-bytes={2**22}"]))
    extra = f"[etcd]\nendpoints = {database.urls[0]}\n"
    heads = [
        head for head, _ in await asyncio.gather(*(start_head(site, n + 1, extra, has_name=True) for n in range(size)))
    ]
    await form_cluster(*heads)
    await is_well(heads[0])
    return database, heads


async def with_own_members(site: Site) -> tuple[tuple[Head, ...], tuple[EtcdProcess, ...]]:
    enter_network(site)
    heads, members = zip(*await asyncio.gather(*(start_head(site, number) for number in (1, 2, 3))), strict=True)
    await form_cluster(*heads)
    await soon(partial(has_no_problems, heads[0]))()
    return heads, members


async def has_no_problems(head: Head) -> None:
    assert not await head.problems()


def everything(head: Head) -> list[Work]:
    return [soon(head.writes_records), soon(head.lists_files), head.controls_services, head.gives_metrics]


@pytest.mark.rare
async def test_the_etcd_of_the_site_is_slow_hangs_and_is_gone(site: Site) -> None:
    database, (head,) = await on_site_etcd(site, 1)
    (member,) = database.members

    async def is_refused() -> None:
        assert (await site.hurry(head.daemon.ask("POST", "/images", {"name": "refused"})))[0] >= 503

    async with slowed(member.process.send_signal):
        await raises_no_alarm(head, everything(head))
    for fail, repair in ((member.freeze, member.thaw), (member.kill, database.start)):
        fail()
        await is_named(head, "cannot be written", f"site's etcd.*{member.url}")
        assert (await head.daemon.ask("GET", "/readyz"))[0] == 503
        await rest_works(head, [head.controls_services, head.gives_metrics], [is_refused])
        repair()
        await is_well(head)
        await soon(head.writes_records)()


async def test_the_leader_of_etcd_has_a_slow_disk(site: Site) -> None:
    enter_network(site)
    syncs = site.stack.enter_context(slow_syncs())
    database = syncs.start(partial(site.stack.enter_context, etcd(3)))
    client = database.client()
    site.stack.push_async_callback(client.close)
    leader = await database.leader(client)
    head, _ = await start_head(site, 1, f"[etcd]\nendpoints = {leader.url}\n")
    await form_cluster(head)
    await is_well(head)

    syncs.delays[leader.directory / leader.name] = 0.8
    for number in range(4):
        uid = await head.daemon.data("POST", "/images", {"name": f"slow{number}"})
        await head.daemon.data("GET", f"/image/{uid}")
    assert syncs.delayed >= 4


async def test_etcd_is_full(site: Site) -> None:
    _, (head,) = await on_site_etcd(site, 1)
    uid = await head.daemon.data("POST", "/images", {"name": "large"})
    for number in range(1000):
        _, answer = await head.daemon.ask("PATCH", f"/image/{uid}", {"description": f"{number}" + "x" * 60_000})
        if answer.get("code") == "no-space":
            break
        assert answer["success"] or answer["code"] == "no-quorum", answer
    await is_named(head, "quota", "cw-headctl database clean")
    await rest_works(head, [head.controls_services, head.gives_metrics, soon(head.lists_files)])

    await soon(partial(head.daemon.data, "POST", "/database/clean"))()
    await is_well(head)
    await soon(head.writes_records)()


async def test_the_own_member_hangs(site: Site) -> None:
    (head, other, _), (member, _, _) = await with_own_members(site)
    with member.frozen():
        await is_named(other, "2 of 3 voters", "journalctl -u clusterware-head-agent-etcd")
        await is_named(head, "etcd member does not answer", "journalctl -u clusterware-head-agent-etcd")
        await rest_works(head, everything(head), pause=1)
    await soon(partial(is_well, other))()
    await soon(partial(is_well, head))()


@pytest.mark.rare
async def test_the_own_member_is_gone(site: Site) -> None:
    (head, _, _), (member, _, _) = await with_own_members(site)
    member.has_power = False
    await member.end(signal.SIGKILL)
    await is_named(head, "etcd member does not answer", "journalctl -u clusterware-head-agent-etcd")
    await rest_works(head, everything(head), pause=1)
    member.has_power = True
    await soon(partial(is_well, head))()


async def test_another_head_is_slow_hangs_and_is_gone(site: Site) -> None:
    _, (head, other) = await on_site_etcd(site, 2)

    async def asks_it() -> None:
        await site.hurry(head.daemon.ask("GET", "/head/services?scope=cluster"))

    async def resume() -> None:
        other.daemon.signal(signal.SIGCONT)

    async with slowed(other.daemon.signal):
        await raises_no_alarm(head, everything(head))
    for number, repair in ((signal.SIGSTOP, resume), (signal.SIGKILL, other.restart)):
        with site.without(other):
            other.daemon.signal(number)
            finding = await is_named(head, "it is down", "systemctl status clusterware-head-agent.*heads evict")
            assert finding["subject"] == other.daemon.uid
            await rest_works(head, everything(head), [asks_it])
            await repair()
        await is_well(head)
        await is_well(other)


@pytest.mark.rare
async def test_dns_is_slow_hangs_and_is_gone(site: Site) -> None:
    _, (head, other) = await on_site_etcd(site, 2)
    site.set_dns("0.5")
    await raises_no_alarm(head, everything(head))
    for condition, observed in (("hung", "took more than 1.5 s"), ("gone", "do not resolve")):
        site.set_dns(condition)
        await is_named(head, f"{observed}: 10-0-0-2.test", "fix DNS.*10.0.0.2 10-0-0-2.test")
        await other.restart()

        async def reaches_it() -> None:
            assert [one["check"] for one in await head.problems()] == ["names"]

        await soon(reaches_it)()
        await rest_works(head, [head.controls_services, soon(head.writes_records)], pause=1)
        site.set_dns("")
        await is_well(head)
