"""The contract of `SystemdUnitManager`. Subclass it with a `world` fixture."""

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Protocol

import pytest

from agent.base.errors import Conflict, DependencyFailed, NotFound, TimedOut
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import (
    JobEnded,
    JobType,
    SystemdDisconnected,
    SystemdSilent,
    Unit,
    UnitChanged,
    UnitEvent,
    UnitRemoved,
    UnitSnapshot,
)
from tests.support.systemd.unit_specs import Behaviour, Spec

ONE = "clusterware-t-one.service"
TEMPLATE, INSTANCE = "clusterware-t-many@.service", "clusterware-t-many@7.service"
TIMEOUT = 30.0
PATTERNS = ("clusterware-t-*.service", "elsewhere-t.service")


class World(Protocol):
    """A systemd, with the commands of an operator."""

    def manager(self) -> SystemdUnitManager:
        """A SystemdUnitManager for this systemd, not running yet."""
        ...

    async def install(self, unit: str, spec: Spec) -> None:
        """Write a unit file, without a reload."""
        ...

    async def uninstall(self, unit: str) -> None:
        """Remove a unit file, without a reload."""
        ...

    async def mask(self, unit: str) -> None:
        """Mask a unit."""
        ...

    async def kill(self, unit: str) -> None:
        """SIGKILL a unit's main process."""
        ...

    async def finish_start(self) -> None:
        """Let a slow service become ready."""
        ...

    async def finish_stop(self) -> None:
        """Let the stop of a stubborn service time out."""
        ...

    async def systemctl(self, word: str, unit: str) -> None:
        """Start, stop, enable or disable a unit by hand."""
        ...

    async def reload(self) -> None:
        """daemon-reload."""
        ...

    async def reexec(self) -> None:
        """daemon-reexec."""
        ...

    async def restart_bus(self) -> None:
        """Restart the message bus."""
        ...


class EventRecorder:
    """Records the events of a SystemdUnitManager, and the current units."""

    def __init__(self) -> None:
        self.events: list[UnitEvent] = []
        self.units: dict[str, Unit] = {}
        self._news = asyncio.Event()

    def on_event(self, event: UnitEvent) -> None:
        """For `SystemdUnitManager.run`."""
        self.events.append(event)
        match event:
            case UnitSnapshot(units, _):
                self.units = {unit.name: unit for unit in units}
            case UnitChanged(unit):
                self.units[unit.name] = unit
            case UnitRemoved(name):
                del self.units[name]
            case SystemdDisconnected() | SystemdSilent() | JobEnded():
                pass
        self._news.set()

    async def until(self, condition: Callable[[], object]) -> None:
        """Wait until an event makes the condition true."""
        async with asyncio.timeout(TIMEOUT):
            while not condition():
                self._news.clear()
                await self._news.wait()

    async def state(self, name: str, active_state: str) -> Unit:
        """Wait until a unit is in a state."""
        await self.until(lambda: name in self.units and self.units[name].active_state == active_state)
        return self.units[name]

    def mark(self) -> int:
        """The number of events so far."""
        return len(self.events)

    def states(self, since: int, name: str) -> list[Unit]:
        """The states of a unit since then."""
        states: list[Unit] = []
        for event in self.events[since:]:
            match event:
                case UnitSnapshot(units):
                    states += [unit for unit in units if unit.name == name]
                case UnitChanged(unit) if unit.name == name:
                    states.append(unit)
                case _:
                    pass
        return states


class RunningManager:
    """A running SystemdUnitManager and its events."""

    def __init__(self, manager: SystemdUnitManager) -> None:
        self.manager = manager
        self.recorder = EventRecorder()
        self._task: asyncio.Task[None] | None = None

    async def __aenter__(self) -> RunningManager:
        self.manager.select_units(PATTERNS)
        self._task = asyncio.create_task(self.manager.run(self.recorder.on_event))
        await self.recorder.until(lambda: any(isinstance(event, UnitSnapshot) for event in self.recorder.events))
        return self

    async def __aexit__(self, *_: object) -> None:
        assert self._task is not None
        self._task.cancel()
        await asyncio.wait([self._task])
        assert self._task.cancelled()


async def wait_snapshot(recorder: EventRecorder, since: int) -> None:
    """Wait for a UnitSnapshot after that mark."""
    await recorder.until(lambda: any(isinstance(event, UnitSnapshot) for event in recorder.events[since:]))


class ManagerFixture:
    """The fixture of all contracts."""

    @pytest.fixture
    async def running(self, world: World) -> AsyncIterator[RunningManager]:
        """A running SystemdUnitManager, and the installed unit ONE."""
        await world.install(ONE, Spec())
        await world.reload()
        async with RunningManager(world.manager()) as running:
            yield running


class UnitTableContract(ManagerFixture):
    """Events about units."""

    async def test_a_snapshot_has_installed_and_loaded_units(self, world: World) -> None:
        await world.install(ONE, Spec(description="Number one"))
        await world.install(TEMPLATE, Spec())
        await world.install("foreign-t.service", Spec())
        await world.install("clusterware-t-static.service", Spec(install=False))
        await world.mask("clusterware-t-masked.service")
        await world.reload()
        await world.systemctl("start", INSTANCE)
        async with RunningManager(world.manager()) as running:
            units = running.recorder.units
        assert set(units) == {ONE, INSTANCE, "clusterware-t-static.service", "clusterware-t-masked.service"}
        assert (units[ONE].description, units[ONE].file_state) == ("Number one", "disabled")
        assert (units[ONE].active_state, units[ONE].main_pid, units[ONE].since) == ("inactive", 0, 0)
        assert (units[INSTANCE].active_state, units[INSTANCE].sub_state) == ("active", "running")
        assert units[INSTANCE].main_pid > 0
        assert units[INSTANCE].since > 0
        assert units["clusterware-t-static.service"].file_state == "static"
        masked = units["clusterware-t-masked.service"]
        assert (masked.load_state, masked.file_state) == ("masked", "masked")

    async def test_a_failure_is_an_event(self, running: RunningManager, world: World) -> None:
        assert await running.manager.run_job(JobType.START, ONE, TIMEOUT) == "done"
        await world.kill(ONE)
        dead = await running.recorder.state(ONE, "failed")
        assert (dead.result, dead.main_pid, dead.stop_requested) == ("signal", 0, False)

    async def test_starts_and_stops_by_others_are_events(self, running: RunningManager, world: World) -> None:
        await world.systemctl("start", ONE)
        assert (await running.recorder.state(ONE, "active")).main_pid > 0
        await world.systemctl("stop", ONE)
        assert (await running.recorder.state(ONE, "inactive")).main_pid == 0

    async def test_an_alias_is_no_unit_of_its_own(self, world: World) -> None:
        await world.install(ONE, Spec(alias="elsewhere-t.service"))
        await world.systemctl("enable", ONE)
        async with RunningManager(world.manager()) as running:
            assert set(running.recorder.units) == {ONE}
            assert running.recorder.units[ONE].aliases == {"elsewhere-t.service"}

    async def test_an_alias_can_select_a_unit(self, world: World) -> None:
        await world.install("primary-t.service", Spec(alias="elsewhere-t.service"))
        await world.systemctl("enable", "primary-t.service")
        async with RunningManager(world.manager()) as running:
            assert set(running.recorder.units) == {"primary-t.service"}
            await world.systemctl("start", "primary-t.service")
            assert (await running.recorder.state("primary-t.service", "active")).main_pid > 0

    async def test_an_instance_exists_while_it_runs(self, running: RunningManager, world: World) -> None:
        await world.install(TEMPLATE, Spec())
        await world.reload()
        assert await running.manager.run_job(JobType.START, INSTANCE, TIMEOUT) == "done"
        assert (await running.recorder.state(INSTANCE, "active")).file_state == "disabled"
        assert await running.manager.run_job(JobType.STOP, INSTANCE, TIMEOUT) == "done"
        await running.recorder.until(lambda: INSTANCE not in running.recorder.units)

    async def test_a_new_unit_appears_with_its_first_start(self, running: RunningManager, world: World) -> None:
        await world.install("clusterware-t-new.service", Spec(description="Brand new"))
        await world.systemctl("start", "clusterware-t-new.service")
        assert (await running.recorder.state("clusterware-t-new.service", "active")).description == "Brand new"

    async def test_a_daemon_reload_updates_units_without_false_failures(
        self, running: RunningManager, world: World
    ) -> None:
        await world.install("clusterware-t-two.service", Spec())
        await world.reload()
        await running.manager.run_job(JobType.START, ONE, TIMEOUT)
        await world.install(ONE, Spec(description="Edited"))
        await world.uninstall("clusterware-t-two.service")
        mark = running.recorder.mark()
        await world.reload()
        await running.recorder.until(lambda: running.recorder.units[ONE].description == "Edited")
        await running.recorder.until(lambda: "clusterware-t-two.service" not in running.recorder.units)
        assert {unit.active_state for unit in running.recorder.states(mark, ONE)} == {"active"}

    async def test_failures_during_a_daemon_reload_are_events(self, running: RunningManager, world: World) -> None:
        for _ in range(5):
            assert await running.manager.run_job(JobType.START, ONE, TIMEOUT) == "done"
            await asyncio.gather(world.reload(), world.kill(ONE))
            await running.recorder.state(ONE, "failed")
            await running.manager.reset_failed(ONE, TIMEOUT)

    async def test_a_running_unit_without_file_stays_until_it_ends(self, running: RunningManager, world: World) -> None:
        await running.manager.run_job(JobType.START, ONE, TIMEOUT)
        await world.uninstall(ONE)
        await world.reload()
        await running.recorder.until(lambda: running.recorder.units[ONE].load_state == "not-found")
        assert running.recorder.units[ONE].active_state == "active"
        await running.manager.run_job(JobType.STOP, ONE, TIMEOUT)
        await running.recorder.until(lambda: ONE not in running.recorder.units)

    async def test_a_daemon_reexec_causes_no_false_failure(self, running: RunningManager, world: World) -> None:
        await running.manager.run_job(JobType.START, ONE, TIMEOUT)
        mark = running.recorder.mark()
        await world.reexec()
        await wait_snapshot(running.recorder, mark)
        assert {unit.active_state for unit in running.recorder.states(mark, ONE)} == {"active"}
        await world.kill(ONE)
        await running.recorder.state(ONE, "failed")

    async def test_after_a_restart_of_the_bus_comes_a_snapshot(self, running: RunningManager, world: World) -> None:
        await running.manager.run_job(JobType.START, ONE, TIMEOUT)
        mark = running.recorder.mark()
        await world.restart_bus()
        await wait_snapshot(running.recorder, mark)
        assert [event for event in running.recorder.events[mark:] if isinstance(event, SystemdDisconnected)]
        await world.kill(ONE)
        await running.recorder.state(ONE, "failed")
        assert await running.manager.run_job(JobType.START, ONE, TIMEOUT) == "done"

    async def test_new_patterns_select_other_units(self, running: RunningManager, world: World) -> None:
        await world.install("foreign-t.service", Spec())
        await world.reload()
        running.manager.select_units(["foreign-t.service"])
        await running.recorder.until(lambda: set(running.recorder.units) == {"foreign-t.service"})
        await world.systemctl("start", "foreign-t.service")
        await running.recorder.state("foreign-t.service", "active")


class UnitActionsContract(ManagerFixture):
    """Jobs and other actions."""

    async def test_events_of_a_job_come_before_its_result(self, running: RunningManager) -> None:
        assert await running.manager.run_job(JobType.START, ONE, TIMEOUT) == "done"
        first = running.recorder.units[ONE]
        assert (first.active_state, first.main_pid > 0, first.since > 0) == ("active", True, True)
        assert await running.manager.run_job(JobType.RESTART, ONE, TIMEOUT) == "done"
        second = running.recorder.units[ONE]
        assert (second.active_state, second.main_pid != first.main_pid) == ("active", True)
        assert await running.manager.run_job(JobType.STOP, ONE, TIMEOUT) == "done"
        assert running.recorder.units[ONE].active_state == "inactive"

    @pytest.mark.parametrize("patterns", [[], ["elsewhere-t.service"]])
    async def test_a_job_has_its_result_whatever_is_selected(
        self, running: RunningManager, patterns: list[str]
    ) -> None:
        running.manager.select_units(patterns)
        await running.recorder.until(lambda: not running.recorder.units)
        for verb in (JobType.STOP, JobType.START, JobType.RESTART, JobType.STOP):
            assert await running.manager.run_job(verb, ONE, TIMEOUT) == "done"
        assert not running.recorder.units

    async def test_several_callers_get_the_result_of_one_job(self, running: RunningManager) -> None:
        jobs = [running.manager.run_job(JobType.START, ONE, TIMEOUT) for _ in range(5)]
        assert await asyncio.gather(*jobs) == ["done"] * 5

    async def test_a_slow_start_is_activating_with_a_process(self, running: RunningManager, world: World) -> None:
        await world.install("clusterware-t-slow.service", Spec(Behaviour.SLOW))
        await world.reload()
        starting = asyncio.create_task(running.manager.run_job(JobType.START, "clusterware-t-slow.service", TIMEOUT))
        unit = await running.recorder.state("clusterware-t-slow.service", "activating")
        assert unit.main_pid > 0
        await world.finish_start()
        assert await starting == "done"

    async def test_a_reload_needs_a_unit_that_supports_it(self, running: RunningManager, world: World) -> None:
        await world.install("clusterware-t-reloads.service", Spec(reloads=True))
        await world.reload()
        await running.manager.run_job(JobType.START, ONE, TIMEOUT)
        await running.manager.run_job(JobType.START, "clusterware-t-reloads.service", TIMEOUT)
        assert await running.manager.run_job(JobType.RELOAD, "clusterware-t-reloads.service", TIMEOUT) == "done"
        with pytest.raises(Conflict) as refused:
            await running.manager.run_job(JobType.RELOAD, ONE, TIMEOUT)
        assert refused.value.code == "unsupported"

    async def test_masked_and_missing_units_do_not_start(self, running: RunningManager, world: World) -> None:
        await world.mask("clusterware-t-masked.service")
        await world.reload()
        with pytest.raises(DependencyFailed, match="masked"):
            await running.manager.run_job(JobType.START, "clusterware-t-masked.service", TIMEOUT)
        with pytest.raises(NotFound):
            await running.manager.run_job(JobType.START, "clusterware-t-nowhere.service", TIMEOUT)

    async def test_a_failed_stop_is_still_a_requested_stop(self, running: RunningManager, world: World) -> None:
        await world.install("clusterware-t-sulking.service", Spec(Behaviour.SULKING))
        await world.reload()
        await running.manager.run_job(JobType.START, "clusterware-t-sulking.service", TIMEOUT)
        await running.manager.run_job(JobType.STOP, "clusterware-t-sulking.service", TIMEOUT)
        await running.recorder.until(lambda: running.recorder.units["clusterware-t-sulking.service"].stop_requested)
        assert running.recorder.units["clusterware-t-sulking.service"].active_state == "failed"
        async with RunningManager(world.manager()) as later:
            assert later.recorder.units["clusterware-t-sulking.service"].stop_requested
        await running.manager.run_job(JobType.START, "clusterware-t-sulking.service", TIMEOUT)
        assert not running.recorder.units["clusterware-t-sulking.service"].stop_requested

    async def test_a_failure_is_no_requested_stop_after_a_reconnect(
        self, running: RunningManager, world: World
    ) -> None:
        await running.manager.run_job(JobType.START, ONE, TIMEOUT)
        await world.kill(ONE)
        await running.recorder.state(ONE, "failed")
        async with RunningManager(world.manager()) as later:
            assert (later.recorder.units[ONE].active_state, later.recorder.units[ONE].stop_requested) == (
                "failed",
                False,
            )

    async def test_a_slow_stop_times_out_and_continues(self, running: RunningManager, world: World) -> None:
        await world.install("clusterware-t-stubborn.service", Spec(Behaviour.STUBBORN))
        await world.reload()
        await running.manager.run_job(JobType.START, "clusterware-t-stubborn.service", TIMEOUT)
        with pytest.raises(TimedOut):
            await running.manager.run_job(JobType.STOP, "clusterware-t-stubborn.service", 0.3)
        await world.finish_stop()
        unit = await running.recorder.state("clusterware-t-stubborn.service", "failed")
        assert unit.result == "timeout"
        await running.recorder.until(lambda: running.recorder.units["clusterware-t-stubborn.service"].stop_requested)

    async def test_reset_failed_resets_the_start_limit(self, running: RunningManager, world: World) -> None:
        name = "clusterware-t-crashing.service"
        await world.install(name, Spec(Behaviour.CRASHING))
        await world.reload()
        await running.manager.run_job(JobType.START, name, TIMEOUT)
        await running.recorder.until(
            lambda: (u := running.recorder.units[name]).active_state == "failed" and u.restarts == 3
        )
        assert (running.recorder.units[name].result, running.recorder.units[name].stop_requested) == (
            "exit-code",
            False,
        )
        assert await running.manager.run_job(JobType.START, name, TIMEOUT) == "failed"
        await running.manager.reset_failed(name, TIMEOUT)
        assert await running.manager.run_job(JobType.START, name, TIMEOUT) == "done"

    async def test_reset_failed_ignores_an_unloaded_unit(self, running: RunningManager) -> None:
        await running.manager.reset_failed("clusterware-t-unloaded.service", TIMEOUT)

    async def test_enable_and_disable(self, running: RunningManager) -> None:
        assert await running.manager.enable(ONE, TIMEOUT) == "enabled"
        assert running.recorder.units[ONE].file_state == "enabled"
        assert await running.manager.disable(ONE, TIMEOUT) == "disabled"
        assert running.recorder.units[ONE].file_state == "disabled"
        assert not [name for name in running.recorder.units if name.startswith("clusterware-head-agent-")]

    async def test_an_instance_can_be_enabled(self, running: RunningManager, world: World) -> None:
        await world.install(TEMPLATE, Spec())
        await world.reload()
        await running.manager.run_job(JobType.START, INSTANCE, TIMEOUT)
        assert await running.manager.enable(INSTANCE, TIMEOUT) == "enabled"
        assert await running.manager.disable(INSTANCE, TIMEOUT) == "disabled"

    async def test_a_unit_without_install_section_stays_static(self, running: RunningManager, world: World) -> None:
        await world.install("clusterware-t-static.service", Spec(install=False))
        await world.reload()
        assert await running.manager.enable("clusterware-t-static.service", TIMEOUT) == "static"

    async def test_a_manual_enable_is_an_event(self, running: RunningManager, world: World) -> None:
        await world.systemctl("enable", ONE)
        await running.recorder.until(lambda: running.recorder.units[ONE].file_state == "enabled")
        await world.systemctl("disable", ONE)
        await running.recorder.until(lambda: running.recorder.units[ONE].file_state == "disabled")
