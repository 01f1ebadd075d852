"""SystemdUnitManager with a fake systemd on a real bus."""

import asyncio
import gc
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from agent.base.errors import Forbidden, Unavailable
from agent.systemd.bus import NO_REPLY
from agent.systemd.unit_manager import JOB_METHODS, SystemdUnitManager
from agent.systemd.units import JobType, SystemdDisconnected, SystemdSilent, UnitSnapshot
from tests.contracts.unit_details import UnitDetailsContract
from tests.contracts.unit_manager import (
    ONE,
    TIMEOUT,
    RunningManager,
    UnitActionsContract,
    UnitTableContract,
    wait_snapshot,
)
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS
from tests.support.systemd.fake_systemd import FakeSystemd, Refusal
from tests.support.systemd.private_bus import PrivateBus
from tests.support.systemd.unit_specs import Behaviour, Spec

SLOW_TO_STOP = "clusterware-t-stubborn.service"


class FakeWorld:
    """The World of the contracts, with the fake systemd."""

    def __init__(self, directory: Path) -> None:
        self.bus = PrivateBus(directory)
        self.systemd = FakeSystemd(self.bus)

    def manager(self) -> SystemdUnitManager:
        return SystemdUnitManager(DISKS, self.bus.address)

    async def install(self, unit: str, spec: Spec) -> None:
        self.systemd.install(unit, spec)

    async def uninstall(self, unit: str) -> None:
        self.systemd.uninstall(unit)

    async def mask(self, unit: str) -> None:
        self.systemd.mask(unit)

    async def kill(self, unit: str) -> None:
        self.systemd.kill(unit)

    async def finish_start(self) -> None:
        self.systemd.may_finish_start.set()

    async def finish_stop(self) -> None:
        self.systemd.may_finish_stop.set()

    async def systemctl(self, word: str, unit: str) -> None:
        match word:
            case "start":
                await self.systemd.ended(self.systemd.start(unit))
            case "stop":
                await self.systemd.ended(self.systemd.stop(unit))
            case _:
                self.systemd.switch(unit, f"{word}d")

    async def reload(self) -> None:
        self.systemd.reload()

    async def reexec(self) -> None:
        await self.systemd.reexec()

    async def restart_bus(self) -> None:
        await self.systemd.disconnect()
        self.bus.stop()
        self.bus.start()
        await self.systemd.connect()


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[FakeWorld]:
    """A running fake systemd."""
    world = FakeWorld(tmp_path)
    world.bus.start()
    await world.systemd.connect()
    yield world
    await world.systemd.close()
    world.bus.stop()


async def answers_at_once(manager: SystemdUnitManager) -> bool:
    """Return whether the questions before a stop end within one turn of the event loop."""
    tasks = [asyncio.create_task(manager.is_shutting_down()), asyncio.create_task(manager.is_restarting(ONE))]
    await asyncio.sleep(0)
    still_waiting = [task.cancel() for task in tasks]
    return not any(still_waiting)


class TestUnitTable(UnitTableContract):
    pass


class TestUnitActions(UnitActionsContract):
    pass


class TestUnitDetails(UnitDetailsContract):
    pass


class TestOnlyHere:
    @pytest.fixture
    async def running(self, world: FakeWorld) -> AsyncIterator[RunningManager]:
        world.systemd.install(ONE, Spec())
        async with RunningManager(world.manager()) as running:
            yield running

    async def test_a_time_beyond_the_calendar_is_not_known(self, world: FakeWorld) -> None:
        """USEC_INFINITY is how systemd writes a time that does not exist."""
        world.systemd.install(ONE, Spec())
        await world.systemd.ended(world.systemd.start(ONE))
        unit = world.systemd._units[ONE]
        unit.since["ActiveEnter"] = 2**64 - 1
        async with RunningManager(world.manager()) as running:
            assert (await running.manager.read_units([ONE]))[ONE].since == 0

    async def test_an_old_systemd_is_logged_once(self, world: FakeWorld) -> None:
        world.systemd.version = "250-12.el9_1"
        with log_lines() as lines:
            async with RunningManager(world.manager()) as running:
                mark = running.recorder.mark()
                world.systemd.reload()
                await wait_snapshot(running.recorder, mark)
        reasons = [line["reason"] for line in lines if line["event"] == "Version is not supported"]
        assert reasons == ["the agent needs systemd 252 or newer, and this machine has 250"]

    async def test_before_the_first_snapshot_calls_fail(self, world: FakeWorld) -> None:
        with pytest.raises(Unavailable):
            await world.manager().reset_failed(ONE, 0.05)

    async def test_a_refusal_by_polkit_names_the_next_command(self, running: RunningManager, world: FakeWorld) -> None:
        world.systemd.denied = {
            ("StartUnit", ONE),
            ("StartUnit", "clusterware-head-agent-enable@clusterware-t-one.service"),
        }
        with pytest.raises(Forbidden, match=f"this agent may not start {ONE}: run `cw-headctl config apply`"):
            await running.manager.run_job(JobType.START, ONE, TIMEOUT)
        with pytest.raises(Forbidden, match=f"this agent may not enable {ONE}: run `cw-headctl config apply`"):
            await running.manager.enable(ONE, TIMEOUT)

    async def test_reading_a_unit_does_not_cause_another_read(self, running: RunningManager, world: FakeWorld) -> None:
        mark = running.recorder.mark()
        world.systemd.reload()
        await wait_snapshot(running.recorder, mark)
        await running.manager.run_job(JobType.START, ONE, TIMEOUT)
        await running.manager.run_job(JobType.STOP, ONE, TIMEOUT)
        asked = len(world.systemd.calls)
        await running.manager.reset_failed(ONE, TIMEOUT)
        assert len(world.systemd.calls) - asked < 5

    async def test_the_result_of_a_job_with_a_lost_signal_is_inferred(
        self, running: RunningManager, world: FakeWorld
    ) -> None:
        world.systemd.deaf = True
        starting = asyncio.create_task(running.manager.run_job(JobType.START, ONE, TIMEOUT))
        await running.recorder.state(ONE, "active")
        assert not starting.done()
        await world.restart_bus()
        assert await starting == "done"

    async def test_a_job_waits_for_systemd_to_come_back(self, running: RunningManager, world: FakeWorld) -> None:
        await world.systemd.disconnect()
        await running.recorder.until(lambda: isinstance(running.recorder.events[-1], SystemdDisconnected))
        starting = asyncio.create_task(running.manager.run_job(JobType.START, ONE, TIMEOUT))
        await asyncio.sleep(0)
        assert not starting.done()
        await world.systemd.connect()
        assert await starting == "done"

    @pytest.mark.parametrize("is_noticed", [True, False])
    @pytest.mark.parametrize(
        ("verb", "state"), [(JobType.RESTART, "running"), (JobType.STOP, "stopping"), (JobType.STOP, "running")]
    )
    async def test_the_reason_for_a_stop_is_known_across_a_reexec(
        self, running: RunningManager, world: FakeWorld, verb: JobType, state: str, *, is_noticed: bool
    ) -> None:
        world.systemd.install(SLOW_TO_STOP, Spec(behaviour=Behaviour.STUBBORN))
        await running.manager.run_job(JobType.START, SLOW_TO_STOP, TIMEOUT)
        world.systemd.state = state
        world.systemd._queue(JOB_METHODS[verb], SLOW_TO_STOP)
        world.systemd.hang()
        if is_noticed:
            await world.systemd.disconnect()
            await running.recorder.until(lambda: isinstance(running.recorder.events[-1], SystemdDisconnected))
        answers = asyncio.gather(running.manager.is_restarting(SLOW_TO_STOP), running.manager.is_shutting_down())
        await asyncio.sleep(0)
        if not is_noticed:
            await world.systemd.disconnect()
        world.systemd.resume()
        await world.systemd.connect()
        assert await answers == [verb is JobType.RESTART, state == "stopping"]

    async def test_a_stop_does_not_need_the_units_after_a_reexec(
        self, running: RunningManager, world: FakeWorld
    ) -> None:
        def time_out() -> None:
            world.systemd.before["ListUnitsByPatterns"] = time_out
            raise Refusal(NO_REPLY, "there are many units")

        await world.systemd.begin_reexec()
        await running.recorder.until(lambda: any("is not on" in str(event) for event in running.recorder.events))
        world.systemd.before["ListUnitsByPatterns"] = time_out
        world.systemd.state = "stopping"
        await world.systemd.connect()
        assert await running.manager.is_shutting_down()

    @pytest.mark.release
    async def test_a_stop_goes_on_if_systemd_stays_away(self, running: RunningManager, world: FakeWorld) -> None:
        await world.systemd.disconnect()
        assert not await running.manager.is_restarting(ONE)

    async def test_a_stop_does_not_wait_after_the_bus_ends(self, running: RunningManager, world: FakeWorld) -> None:
        assert await answers_at_once(world.manager())
        await world.systemd.begin_reexec()  # Then no call is pending whose error would hide the end of the bus.
        await running.recorder.until(lambda: any("is not on" in str(event) for event in running.recorder.events))
        world.bus.stop()
        mark = running.recorder.mark()
        world.bus.start()
        await running.recorder.until(lambda: any("is not on" in str(event) for event in running.recorder.events[mark:]))
        assert await answers_at_once(running.manager)

    async def test_a_stop_does_not_wait_for_a_bus_that_refuses(self, running: RunningManager, world: FakeWorld) -> None:
        Path(world.bus.address.removeprefix("unix:path=")).unlink()
        await world.systemd.begin_reexec()
        await running.recorder.until(lambda: any("cannot connect" in str(event) for event in running.recorder.events))
        assert await answers_at_once(running.manager)

    async def test_a_stop_does_not_wait_for_a_tracker_that_has_ended(self, world: FakeWorld) -> None:
        async with RunningManager(world.manager()) as running:
            pass
        assert await answers_at_once(running.manager)

    async def test_a_stop_does_not_wait_for_a_systemd_that_hangs(self, world: FakeWorld) -> None:
        async with RunningManager(SystemdUnitManager(DISKS, world.bus.address, max_silence=0.2)) as running:
            world.systemd.hang()
            await running.recorder.until(lambda: isinstance(running.recorder.events[-1], SystemdSilent))
            assert await answers_at_once(running.manager)

    async def test_a_failure_during_a_full_read_is_not_lost(self, running: RunningManager, world: FakeWorld) -> None:
        """The signal for the end of the reload went to the old connection."""
        await running.manager.run_job(JobType.START, ONE, TIMEOUT)
        await world.systemd.begin_reexec()
        await running.recorder.until(lambda: isinstance(running.recorder.events[-1], SystemdDisconnected))
        world.systemd.next["ListUnitsByPatterns"] = lambda: world.systemd.kill(ONE)
        await world.systemd.connect()
        await running.recorder.state(ONE, "failed")

    async def test_calls_over_the_limit_of_the_bus_wait(self, running: RunningManager) -> None:
        calls = [running.manager.reset_failed(ONE, TIMEOUT) for _ in range(200)]
        assert await asyncio.gather(*calls) == [None] * 200

    async def test_the_agent_reconnects_after_each_restart_of_the_bus(
        self, running: RunningManager, world: FakeWorld
    ) -> None:
        for _ in range(3):
            mark = running.recorder.mark()
            await world.restart_bus()
            await wait_snapshot(running.recorder, mark)
            await running.manager.run_job(JobType.RESTART, ONE, TIMEOUT)
            gc.collect()  # freeing a connection in this thread caused a deadlock

    async def test_the_agent_connects_when_the_bus_starts(self, tmp_path: Path) -> None:
        world = FakeWorld(tmp_path / "late")
        (tmp_path / "late").mkdir()
        running = RunningManager(world.manager())
        task = asyncio.create_task(running.manager.run(running.recorder.on_event))
        running.manager.select_units([ONE])
        await running.recorder.until(
            lambda: any(isinstance(event, SystemdDisconnected) for event in running.recorder.events)
        )
        world.bus.start()
        await world.systemd.connect()
        await running.recorder.until(lambda: any(isinstance(event, UnitSnapshot) for event in running.recorder.events))
        task.cancel()
        await asyncio.wait([task])
        await world.systemd.close()
        world.bus.stop()
