"""`heads ok-to-stop` on agents that ask each other about their services and boot sets."""

from contextlib import AsyncExitStack

import pytest

from agent.boot.wire import SERVED_SETS
from agent.records.record import Kind
from agent.records.record_store import Put
from agent.systemd.units import UnitSnapshot
from tests.support.agents.local_head import CLUSTER, QUICK, LocalHead, connected_heads
from tests.support.ctl.running import unit
from tests.support.fakes.memory_store import MemoryStore
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

WORKS = UnitSnapshot((unit("clusterware-dhcpd"),))
FAILED = UnitSnapshot((unit("clusterware-dhcpd", active_state="failed", sub_state="failed", main_pid=0),))


async def obstacle(asked, about):
    return (await asked.data("GET", f"/head/{about.uid}/ok-to-stop"))["obstacle"]


async def wait_until_up(*heads):
    await wait_for(lambda: all(one.state_of(other) == "up" for one in heads for other in heads))


async def test_the_last_working_service_holds_its_head_whichever_head_is_asked(tmp_path):
    async with connected_heads(tmp_path, 2) as (one, two):
        await wait_until_up(one, two)
        one.units.report(WORKS)
        two.units.report(FAILED)
        assert await obstacle(one, one) == await obstacle(two, one) == "last-service"
        assert await obstacle(one, two) is None
        done = await one.ctl("heads", "ok-to-stop")
        assert done.returncode == 3
        assert done.stdout.count("To see why") == 1
        assert f"--head {two.uid} services status clusterware-dhcpd" in done.stdout
        assert (await one.ctl("heads", "ok-to-stop", "--quorum-only")).returncode == 0
        two.units.report(WORKS)
        assert await obstacle(one, one) is None


async def test_the_services_of_a_witness_do_not_count(tmp_path):
    async with connected_heads(tmp_path, 2) as (one, two):
        await wait_until_up(one, two)
        await one.know(two, witness=True)
        for own, other in ((WORKS, FAILED), (FAILED, WORKS)):
            one.units.report(own)
            two.units.report(other)
            assert await obstacle(one, one) is None
            assert await obstacle(one, two) is None


async def test_the_last_boot_set_holds_its_head_but_hides_no_other_obstacle(tmp_path):
    async with AsyncExitStack() as stack:
        one, two = [
            await stack.enter_async_context(
                LocalHead(tmp_path, number, f"{QUICK}\n[boot]\ndirectory = {tmp_path}/boot{number}\n").built()
            )
            for number in (2, 3)
        ]
        for head, other in ((one, two), (two, one)):
            await head.records.commit(Put(Kind.CLUSTER, "cluster", {"id": CLUSTER}))
            await head.know(other)
        await stack.enter_async_context(one.serving())
        (tmp_path / "kernel").write_bytes(bytes(100))
        await one.ctl("bootconfigs", "add", "gpu", "--kernel", str(tmp_path / "kernel"))
        assert await obstacle(one, one) == "last-head"
        await stack.enter_async_context(two.serving())  # It has its own database, so it stays behind.
        await wait_until_up(one, two)
        assert await obstacle(one, one) == "last-boot-set"
        assert "bootconfigs show gpu" in (await one.ctl("heads", "ok-to-stop")).stdout


async def test_one_other_head_that_serves_every_set_spares_the_rest_their_scan(tmp_path):
    records = MemoryStore(backend="etcd")
    async with AsyncExitStack() as stack:
        heads = []
        for number in (1, 2, 3):
            settings = f"{QUICK}\n[boot]\ndirectory = {tmp_path}/boot{number}\n"
            heads.append(
                await stack.enter_async_context(LocalHead(tmp_path, number, settings, records=records).running())
            )
        one, two, three = heads
        for head in heads:
            await head.agent.registry.load()
            (head.store / "kernel").write_bytes(bytes(100))
            (head.store / "kernel").chmod(0o644)
        await wait_until_up(*heads)
        await one.data("POST", "/bootconfigs", {"name": "gpu", "kernel": {"filename": "kernel"}})
        await wait_for(lambda: all((tmp_path / f"boot{number}/gpu").exists() for number in (1, 2, 3)))

        assert await obstacle(one, one) is None
        assert not three.agent.api.http_metrics.by_route[SERVED_SETS.path, "GET"].status_counts

        (two.store / "kernel").unlink()
        assert await obstacle(one, one) is None
        assert two.agent.api.http_metrics.by_route[SERVED_SETS.path, "GET"].status_counts == {200: 2}
        (three.store / "kernel").unlink()
        assert await obstacle(one, one) == "last-boot-set"


@pytest.mark.parametrize("is_witness", [False, True])
async def test_a_head_that_shuts_down_is_named_whichever_head_is_asked(tmp_path, is_witness):
    async with connected_heads(tmp_path, 2) as (one, two):
        await wait_until_up(one, two)
        await one.know(two, witness=is_witness)
        two.units.shuts_down = True
        for asked in (one,) if is_witness else (one, two):
            check = await asked.data("GET", f"/head/{one.uid}/ok-to-stop")
            assert check["obstacle"] == (None if is_witness else "last-head")
            assert f"{two.uid} is shutting down" in check["reason"]
        assert (await one.data("GET", f"/head/{two.uid}/ok-to-stop"))["ok"]


async def test_a_head_that_shuts_down_provides_no_service(tmp_path):
    async with connected_heads(tmp_path, 3) as (one, two, three):
        await wait_until_up(one, two, three)
        one.units.report(WORKS)
        two.units.report(WORKS)
        assert await obstacle(one, one) is None
        two.units.shuts_down = True
        assert await obstacle(one, one) == "last-service"
        assert await obstacle(one, two) is None
        three.units.report(WORKS)
        assert await obstacle(one, one) is None


async def test_a_head_that_shuts_down_serves_no_boot_set(tmp_path):
    records = MemoryStore(backend="etcd")
    async with AsyncExitStack() as stack:
        heads = []
        for number in (1, 2, 3):
            settings = f"{QUICK}\n[boot]\ndirectory = {tmp_path}/boot{number}\n" if number < 3 else QUICK
            heads.append(
                await stack.enter_async_context(LocalHead(tmp_path, number, settings, records=records).running())
            )
        one, two, _ = heads
        for head in heads:
            await head.agent.registry.load()
            (head.store / "kernel").write_bytes(bytes(100))
            (head.store / "kernel").chmod(0o644)
        await wait_until_up(*heads)
        await one.data("POST", "/bootconfigs", {"name": "gpu", "kernel": {"filename": "kernel"}})
        await wait_for(lambda: all((tmp_path / f"boot{number}/gpu").exists() for number in (1, 2)))

        assert await obstacle(one, one) is None
        two.units.shuts_down = True
        assert await obstacle(one, one) == "last-boot-set"
        assert await obstacle(one, two) is None


async def test_a_head_in_maintenance_counts_while_it_runs_and_is_named(tmp_path):
    async with connected_heads(tmp_path, 2) as (one, two):
        await wait_until_up(one, two)
        await one.know(two, description="spare")
        await one.data("PUT", f"/head/{two.uid}/maintenance", {"duration": "1h"})
        assert (await one.data("GET", "/head/self/ok-to-stop"))["in_maintenance"] == [two.uid]
        assert (await one.data("GET", f"/head/{two.uid}/ok-to-stop"))["in_maintenance"] == []
        done = await one.ctl("heads", "ok-to-stop")
        assert done.returncode == 0
        assert "spare is in maintenance" in done.stdout
        two.units.shuts_down = True
        assert (await one.data("GET", "/head/self/ok-to-stop"))["in_maintenance"] == []
