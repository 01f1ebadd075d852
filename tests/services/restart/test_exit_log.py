"""What the journal says about a service that starts, fails or exits, with a fake systemd on a real bus."""

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from agent.base.jobs.loops import Loops
from agent.config import Config, LiveConfig, ServicesConfig
from agent.services.restart.incidents import Incident, Starter
from agent.services.state.failure_cause import describe_cause
from agent.services.supervisor import Supervisor
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import Unit
from tests.support.fakes.clock import StillClock
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS
from tests.support.systemd.fake_systemd import FakeSystemd
from tests.support.systemd.private_bus import PrivateBus
from tests.support.systemd.unit_specs import Behaviour, Spec
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

STEADY = "clusterware-steady.service"
SLOW = "clusterware-slow.service"
SULKING = "clusterware-sulking.service"
OPTIONAL = "clusterware-optional.service"


@dataclass
class Setting:
    """A supervisor that restarts nothing, its systemd, and its journal."""

    systemd: FakeSystemd
    supervisor: Supervisor
    lines: Sequence[Mapping[str, Any]]
    clock: StillClock

    def logged(self, event: str) -> list[Mapping[str, Any]]:
        return [line for line in self.lines if line["event"] == event]

    async def first(self, event: str) -> Mapping[str, Any]:
        await wait_for(lambda: self.logged(event))
        return self.logged(event)[0]

    async def start(self, name: str) -> None:
        await self.systemd.ended(self.systemd.start(name))


@pytest.fixture
async def setting(tmp_path: Path) -> AsyncIterator[Setting]:
    bus = PrivateBus(tmp_path)
    bus.start()
    systemd = FakeSystemd(bus)
    await systemd.connect()
    systemd.install(STEADY, Spec(), "enabled")
    systemd.install(SLOW, Spec(Behaviour.SLOW), "enabled")
    systemd.install(SULKING, Spec(Behaviour.SULKING), "enabled")
    systemd.install(OPTIONAL, Spec())
    live = LiveConfig(Config(services=ServicesConfig(patterns=("clusterware*",), heal=False)))
    supervisor = Supervisor(DISKS, SystemdUnitManager(DISKS, bus.address), live, Loops(DISKS), clock := StillClock())
    running = asyncio.create_task(supervisor.run())
    await supervisor.wait_until_ready()
    with log_lines() as lines:
        yield Setting(systemd, supervisor, lines, clock)
    running.cancel()
    await asyncio.wait([running])
    await systemd.close()
    bus.stop()


async def test_a_crash_has_its_signal_although_the_service_runs_again(setting: Setting) -> None:
    await setting.start(STEADY)
    setting.systemd.kill(STEADY)
    await setting.start(STEADY)
    line = await setting.first("Service failed")
    assert (line["log_level"], line["reason"]) == ("warning", "it ended with signal KILL (signal)")


@pytest.mark.parametrize(("name", "event"), [(STEADY, "Service is down"), (SLOW, "Service state changed")])
async def test_a_service_that_fails_at_its_start_has_a_line_with_its_state(setting, name, event):
    setting.systemd.start(name)
    await wait_for(lambda: setting.supervisor.unit(name).main_pid)
    setting.systemd.kill(name)
    await setting.first("Service failed")
    assert [line["event"] for line in setting.lines if line.get("service_state") == "failed"] == [event]


async def test_a_crash_loop_is_counted_in_few_lines(setting: Setting) -> None:
    for _ in range(30):
        await setting.start(STEADY)
        setting.systemd.kill(STEADY)
    await setting.start(OPTIONAL)  # Signals keep their order, so the agent then knows of all exits.
    await wait_for(lambda: setting.supervisor.unit(OPTIONAL).is_active)
    setting.clock.move(3600)
    await wait_for(lambda: sum(line["exits"] or 1 for line in setting.logged("Service failed")) == 30)
    assert len(setting.logged("Service failed")) < 10
    assert len([line for line in setting.lines if "service_state" in line]) < 10


@pytest.mark.parametrize("state", ["active", "inactive"])
async def test_a_crash_loop_has_an_end(setting: Setting, state: str) -> None:
    for _ in range(3):
        await setting.start(STEADY)
        setting.systemd.kill(STEADY)
    await wait_for(lambda: 3 in [line["total_exits"] for line in setting.logged("Service failed")])
    before = len(setting.lines)
    await setting.start(STEADY)
    if state == "inactive":
        setting.systemd.stop(STEADY)
    await wait_for(lambda: (unit := setting.supervisor.unit(STEADY)).active_state == state and not unit.job_id)
    setting.clock.move(10)
    line = await setting.first("Crash loop ended")
    assert (line["state"], line["total_exits"]) == (state, 3)
    events = [line["event"] for line in setting.lines[before:] if line["event"] != "Failed unit left alone"]
    assert events == ["Crash loop ended"] + ["Service is up"] * (state == "active")


def test_the_summaries_of_a_crash_loop_become_rare_until_its_cause_changes() -> None:
    incident = Incident(0)
    logged = []
    for now in range(12000):
        status = 1 if now < 11500 else 2
        incident.record_exit(Unit(STEADY, result="exit-code", main_exit=f"exit status {status}"), now)
        if incident.is_line_due(now):
            incident.record_line(now)
            logged.append(now)
    assert logged == [0, 1, 2, 62, 182, 422, 902, 1862, 3782, 7382, 10982, 11500]


def fail_runs(incident: Incident, starter: Starter, times: range) -> list[int]:
    """Let a run fail at each of the times. Return those at which a line is logged."""
    logged = []
    for now in times:
        incident.record_start(starter)
        incident.record_exit(Unit(STEADY, result="exit-code"), now)
        if incident.is_line_due(now):
            incident.record_line(now)
            logged.append(now)
    return logged


@pytest.mark.parametrize("starter", [Starter.EXTERNAL, Starter.REQUEST])
def test_a_long_crash_loop_does_not_delay_the_line_about_a_restart_by_hand(starter: Starter) -> None:
    incident = Incident(0)
    fail_runs(incident, Starter.RESTART_POLICY, range(0, 90000, 30))
    assert len(fail_runs(incident, starter, range(90000, 90010))) == 10
    assert not fail_runs(incident, Starter.RESTART_POLICY, range(90010, 90100))
    incident.record_start(starter)
    incident.record_line(90100)  # A summary of the earlier exits.
    incident.record_exit(Unit(STEADY, result="exit-code"), 90101)
    assert incident.is_line_due(90101)


def test_the_failures_of_a_timer_become_rare_and_hide_no_request() -> None:
    incident = Incident(0)
    assert len(fail_runs(incident, Starter.EXTERNAL, range(0, 3600, 5))) < 25
    assert fail_runs(incident, Starter.REQUEST, range(3600, 3602)) == [3600, 3601]


@pytest.mark.parametrize(("first_end", "same_exits"), [(FakeSystemd.kill, 2), (FakeSystemd.exit, None)])
async def test_only_exits_of_one_kind_are_counted_as_repeats(setting, first_end, same_exits):
    for end in (first_end, FakeSystemd.kill):
        await setting.start(STEADY)
        end(setting.systemd, STEADY)
    await wait_for(lambda: 2 in [line["total_exits"] for line in setting.logged("Service failed")])
    assert setting.logged("Service failed")[-1]["same_exits"] == same_exits


def test_a_slow_crash_loop_does_not_end_with_each_run() -> None:
    incident = Incident(0)
    for now in (30, 60, 90):
        incident.record_exit(Unit(STEADY, result="signal"), now)
        incident.record_up(now)
    running = Unit(STEADY, active_state="active")
    assert [incident.is_over(running, now, will_restart=False) for now in (149, 150)] == [False, True]


@pytest.mark.parametrize(("name", "level"), [(STEADY, "warning"), (OPTIONAL, "info")])
async def test_an_exit_without_an_error_is_a_warning_if_the_service_should_run(
    setting: Setting, name: str, level: str
) -> None:
    await setting.start(name)
    setting.systemd.exit(name)
    line = await setting.first("Service exited")
    assert (line["log_level"], line["reason"]) == (level, "it ended with exit status 0")
    assert ("Restart=always" in line.get("todo", "")) == (level == "warning")


async def test_a_requested_stop_is_no_warning(setting: Setting) -> None:
    for name in (STEADY, SULKING):
        await setting.start(name)
        await setting.systemd.ended(setting.systemd.stop(name))
    assert (await setting.first("Service failed to stop cleanly"))["unit"] == SULKING
    assert not setting.logged("Service exited") + setting.logged("Service failed")
    assert [line["state"] for line in setting.logged("Service is down")] == ["inactive", "failed"]


async def test_a_service_is_not_up_while_it_is_activating(setting: Setting) -> None:
    setting.systemd.start(SLOW)
    await wait_for(lambda: (unit := setting.supervisor.unit(SLOW)) and unit.active_state == "activating")
    assert not setting.logged("Service is up")
    setting.systemd.may_finish_start.set()
    assert (await setting.first("Service is up"))["state"] == "active"


@pytest.mark.parametrize(
    ("result", "exit_description", "cause"),
    [
        ("exit-code", "exit status 32 of ExecStop=", "it ended with exit status 32 of ExecStop= (exit-code)"),
        ("exit-code", "exit status 0", "it failed (exit-code)"),
        ("resources", "signal TERM", "systemd could not start its program (resources)"),
        ("oom-kill", "signal KILL", "it ran out of memory, and ended with signal KILL (oom-kill)"),
        ("start-limit-hit", "exit status 0", "it was started too often (start-limit-hit)"),
    ],
)
def test_the_cause_has_no_misleading_exit_status(result: str, exit_description: str, cause: str) -> None:
    assert describe_cause(Unit(STEADY, result=result), exit_description) == cause
