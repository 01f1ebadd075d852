"""Restarts of failed services, with the real adapter and a fake systemd on a real bus. Tests move the clock."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from agent.base.errors import TimedOut
from agent.base.jobs.loops import Loop, Loops
from agent.config import Config, LiveConfig, ServicesConfig
from agent.services.supervisor import Supervisor
from agent.services.wire import ActionStatus, ServiceAction
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import JobType
from tests.support.fakes.clock import StillClock
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS
from tests.support.systemd.fake_systemd import FakeSystemd
from tests.support.systemd.private_bus import PrivateBus
from tests.support.systemd.unit_specs import Behaviour, Spec
from tests.support.waiting import wait_for

ONE = "clusterware-one.service"


@dataclass
class Setting:
    """A supervisor with a restart policy, and its systemd."""

    systemd: FakeSystemd
    supervisor: Supervisor
    clock: StillClock
    loop: Loop
    live: LiveConfig
    manager: SystemdUnitManager

    async def fail(self, name: str = ONE) -> None:
        """Start the unit, then kill it."""
        await self.systemd.ended(self.systemd.start(name))
        self.systemd.kill(name)
        await wait_for(lambda: self.state(name) == "failed")

    def state(self, name: str = ONE) -> str:
        unit = self.supervisor.unit(name)
        return unit.active_state if unit is not None else ""

    async def pass_time(self, seconds: float) -> None:
        """Move the clock, and wait for the next run of the restart policy."""
        self.clock.move(seconds)
        turned = self.loop.last_run
        self.supervisor.apply_config()
        await wait_for(lambda: self.loop.last_run > turned)
        await asyncio.sleep(0.05)  # for what it should not have begun to be seen

    def starts(self) -> int:
        return self.systemd.calls.count("StartUnit")


@pytest.fixture
async def setting(tmp_path: Path) -> AsyncIterator[Setting]:
    bus = PrivateBus(tmp_path)
    bus.start()
    systemd = FakeSystemd(bus)
    await systemd.connect()
    systemd.install(ONE, Spec(), "enabled")
    live = LiveConfig(Config(services=ServicesConfig(patterns=("clusterware*",), heal_backoff=10.0, heal_per_hour=2)))
    clock = StillClock()
    manager = SystemdUnitManager(DISKS, bus.address)
    supervisor = Supervisor(DISKS, manager, live, loops := Loops(DISKS), clock)
    running = asyncio.create_task(supervisor.run())
    await supervisor.wait_until_ready()
    yield Setting(systemd, supervisor, clock, loops.all[0], live, manager)
    running.cancel()
    await asyncio.wait([running])
    await systemd.close()
    bus.stop()


async def test_a_failed_unit_is_restarted_after_the_back_off(setting: Setting) -> None:
    await setting.fail()
    await setting.pass_time(9)
    assert (setting.starts(), setting.state()) == (0, "failed")
    await setting.pass_time(1)
    await wait_for(lambda: setting.state() == "active")
    assert setting.systemd.calls.index("ResetFailedUnit") < setting.systemd.calls.index("StartUnit")


async def test_the_back_off_doubles_up_to_the_hourly_limit(setting: Setting) -> None:
    for pause in (10, 20):
        await setting.fail()
        await setting.pass_time(pause - 1)
        assert setting.state() == "failed"
        await setting.pass_time(1)
        await wait_for(lambda: setting.state() == "active")
    await setting.fail()
    with log_lines() as logs:
        await setting.pass_time(1000)
        await wait_for(lambda: any(line["event"] == "Healing paused" for line in logs))
    assert (setting.starts(), setting.state()) == (2, "failed")
    await setting.pass_time(3600)
    await wait_for(lambda: setting.state() == "active")


async def test_the_start_limit_of_systemd_does_not_prevent_a_restart(setting: Setting) -> None:
    name = "clusterware-crash.service"
    setting.systemd.install(name, Spec(Behaviour.CRASHING), "enabled")
    setting.systemd.reload()
    await wait_for(lambda: setting.state(name))
    await setting.systemd.ended(setting.systemd.start(name))
    await wait_for(lambda: (u := setting.supervisor.unit(name)) and u.restarts == 3 and u.active_state == "failed")

    def mend() -> None:
        setting.systemd.install(name, Spec(), "enabled")
        setting.systemd.reload()

    # The limit holds until the reset. A later crash could reach the agent before it has judged the start.
    setting.systemd.next["ResetFailedUnit"] = mend
    await setting.pass_time(2)
    with log_lines() as logs:
        await setting.pass_time(10)
        await wait_for(lambda: any(line["event"] == "Unit started again" for line in logs))
        await setting.pass_time(10)
        await wait_for(lambda: any(line["event"] == "Service is up" for line in logs))


@pytest.mark.release
async def test_in_a_crash_loop_each_restart_by_the_agent_has_its_result(setting: Setting) -> None:
    name = "clusterware-crash.service"
    setting.systemd.install(name, Spec(Behaviour.CRASHING), "enabled")
    setting.systemd.reload()
    await wait_for(lambda: setting.state(name))

    def has_given_up() -> bool:
        unit = setting.supervisor.unit(name)
        is_restarting = setting.supervisor.restarter.is_restarting(name)
        return (unit.restarts, unit.active_state, is_restarting) == (3, "failed", False)

    with log_lines() as logs:
        setting.systemd.start(name)
        for starts in (1, 2):
            await wait_for(has_given_up)
            await setting.pass_time(2)
            await setting.pass_time(20)
            await wait_for(lambda starts=starts: setting.supervisor.action_runner.result_counts.total() == starts)
        await wait_for(has_given_up)
    events = [line["event"] for line in logs]
    assert (events.count("Unit failed"), events.count("Starting failed unit again")) == (1, 2)
    assert events.count("Service action") == 2
    assert events.count("Unit started again") + events.count("Unit could not be started again") == 2


async def test_a_stopped_unit_stays_down_even_if_the_stop_failed(setting: Setting) -> None:
    name = "clusterware-sulk.service"
    setting.systemd.install(name, Spec(Behaviour.SULKING), "enabled")
    setting.systemd.reload()
    await wait_for(lambda: setting.state(name))
    await setting.systemd.ended(setting.systemd.start(name))
    await setting.systemd.ended(setting.systemd.stop(name))
    await wait_for(lambda: setting.state(name) == "failed")
    await setting.pass_time(2)
    await setting.pass_time(7200)
    assert (setting.starts(), setting.state(name)) == (0, "failed")


async def test_a_masked_unit_is_not_restarted(setting: Setting) -> None:
    await setting.fail()
    setting.systemd.mask(ONE)
    setting.systemd.reload()
    await wait_for(lambda: (unit := setting.supervisor.unit(ONE)) and unit.load_state == "masked")
    await setting.pass_time(7200)
    assert setting.starts() == 0


async def test_each_decision_is_logged_once(setting: Setting) -> None:
    with log_lines() as logs:
        await setting.fail()
        for _ in range(4):
            await setting.pass_time(2)
        await setting.pass_time(10)
        await wait_for(lambda: any(line["event"] == "Unit started again" for line in logs))
    events = [line["event"] for line in logs]
    for event in ("Unit failed", "Starting failed unit again", "Service action", "Unit started again"):
        assert events.count(event) == 1, events
    assert "stopped" not in [line.get("service_state") for line in logs[events.index("Unit failed") :]]


async def test_a_restart_that_polkit_refuses_names_the_next_command(setting: Setting) -> None:
    await setting.fail()
    setting.systemd.denied = {("StartUnit", ONE), ("ResetFailedUnit", ONE)}
    with log_lines() as logs:
        await setting.pass_time(10)
        await wait_for(lambda: any(line["event"] == "Unit could not be started again" for line in logs))
    refused = next(line for line in logs if line["event"] == "Unit could not be started again")
    assert "cw-headctl config apply" in refused["reason"]
    await setting.pass_time(5)
    assert setting.starts() == 1


async def test_restarts_are_counted_until_the_unit_disappears(setting: Setting) -> None:
    results = setting.supervisor.action_runner.result_counts
    for starts, pause in enumerate((10, 20), 1):
        await setting.fail()
        await setting.pass_time(pause)
        # The unit is active before the agent judges the start. A kill in between would make that a failure.
        await wait_for(lambda starts=starts: results[ServiceAction.START, ActionStatus.DONE] == starts)
    await setting.fail()
    await setting.pass_time(60)
    restarter = setting.supervisor.restarter
    await wait_for(lambda: restarter.reached_limit(ONE))
    assert (restarter.restart_counts[ONE].starts, restarter.restart_counts[ONE].limits_reached) == (2, 1)
    assert results[ServiceAction.START, ActionStatus.DONE] == 2
    restarter.forget(ONE)
    assert ONE not in restarter.restart_counts


async def test_during_maintenance_nothing_is_restarted(setting: Setting) -> None:
    setting.supervisor.restarter.pauses.pause_head("the head is in maintenance until 2030-05-01T16:00:00.000Z")
    await setting.fail()
    await setting.pass_time(1000)
    await wait_for(lambda: ONE in setting.supervisor.restarter.decisions)
    assert (setting.starts(), setting.state()) == (0, "failed")
    assert "maintenance until 2030-05-01T16" in setting.supervisor.restarter.decisions[ONE].reason
    setting.supervisor.restarter.pauses.pause_head("")
    await setting.pass_time(1)
    await wait_for(lambda: setting.state() == "active")


async def attempt_after(setting: Setting, seconds: float) -> None:
    """Expect no attempt in the second before, and wait for the end of one."""
    results = setting.supervisor.action_runner.result_counts
    before = results.total()
    await setting.pass_time(seconds - 1)
    assert results.total() == before
    await setting.pass_time(1)
    await wait_for(lambda: results.total() == before + 1 and not setting.supervisor.restarter.is_restarting(ONE))


async def test_attempts_use_up_no_limit_while_polkit_hangs(setting: Setting) -> None:
    await setting.fail()
    setting.systemd.polkit_error = "org.freedesktop.DBus.Error.NoReply"
    with log_lines() as logs:
        for _ in range(3):
            setting.systemd.before["ResetFailedUnit"] = lambda: setting.clock.move(25)
            await attempt_after(setting, 10)
    events = [line["event"] for line in logs]
    assert events.count("Unit could not be started again") == 3
    assert events.count("Starting failed unit again") == 1
    setting.systemd.polkit_error = ""
    await attempt_after(setting, 10)
    assert setting.state() == "active"
    assert setting.supervisor.restarter.restart_counts[ONE].starts == 1

    setting.systemd.kill(ONE)
    await wait_for(lambda: setting.state() == "failed")
    with log_lines() as logs:
        await attempt_after(setting, 20)
    assert "Starting failed unit again" in [line["event"] for line in logs]


@pytest.mark.release
async def test_a_start_that_times_out_with_a_job_counts(setting: Setting) -> None:
    await setting.fail()
    setting.live.config = Config(services=replace(setting.live.config.services, timeout=0.3))
    may_start = asyncio.Event()
    setting.systemd.programs[ONE] = lambda _: may_start.wait()  # As while it waits for another unit.
    await attempt_after(setting, 10)
    assert setting.supervisor.action_runner.result_counts == {(ServiceAction.START, ActionStatus.TIMEOUT): 1}
    may_start.set()
    await wait_for(lambda: setting.state() == "active")
    setting.systemd.kill(ONE)
    await wait_for(lambda: setting.state() == "failed")
    await attempt_after(setting, 20)


@pytest.mark.parametrize(
    "error",
    [
        "NoReply",
        pytest.param("Timeout", marks=pytest.mark.release),
        pytest.param("TimedOut", marks=pytest.mark.release),
    ],
)
async def test_polkit_is_named_if_systemd_answers_other_calls(setting: Setting, error: str) -> None:
    setting.systemd.polkit_error = f"org.freedesktop.DBus.Error.{error}"
    for action in (ServiceAction.START, ServiceAction.STOP, ServiceAction.DISABLE):
        result = await setting.supervisor.action_runner.run(action, ONE, 5)
        assert result.result is ActionStatus.TIMEOUT
        assert "polkit does not" in result.detail
        assert "systemctl works for root" in result.detail


@pytest.mark.release
async def test_polkit_is_not_blamed_if_systemd_hangs(setting: Setting) -> None:
    setting.systemd.hang()
    with pytest.raises(TimedOut, match=f"cannot stop {ONE}: systemd did not answer in time"):
        await setting.manager.run_job(JobType.STOP, ONE, 0.3)
