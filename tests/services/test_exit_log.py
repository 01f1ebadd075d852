"""What the journal says about a service that starts, fails or exits, with a fake systemd on a real bus."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from agent.base.loops import Loops
from agent.config import Config, LiveConfig, ServicesConfig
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
    supervisor = Supervisor(DISKS, SystemdUnitManager(DISKS, bus.address), live, Loops(DISKS), StillClock())
    running = asyncio.create_task(supervisor.run())
    await supervisor.wait_until_ready()
    with log_lines() as lines:
        yield Setting(systemd, supervisor, lines)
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


async def test_a_crash_loop_is_counted_in_few_lines(setting: Setting) -> None:
    for _ in range(30):
        await setting.start(STEADY)
        setting.systemd.kill(STEADY)
    await wait_for(lambda: sum(line["exits"] or 1 for line in setting.logged("Service failed")) == 30)
    assert len(setting.logged("Service failed")) < 10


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
