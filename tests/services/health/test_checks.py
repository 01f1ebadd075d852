"""Health checks of services on a fake systemd."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

from agent.base.jobs.loops import Loops
from agent.base.jobs.monitor import JobMonitor
from agent.config import CheckConfig, Config, LiveConfig, ServicesConfig
from agent.services.findings import service_checks
from agent.services.health.check_state import CheckState, ProbeResult
from agent.services.health.checker import HealthChecker
from agent.services.supervisor import Supervisor
from agent.services.wire import ServiceAction
from agent.systemd.unit_manager import SystemdUnitManager
from tests.support.fakes.clock import StillClock
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS
from tests.support.systemd.fake_systemd import FakeSystemd
from tests.support.systemd.private_bus import PrivateBus
from tests.support.systemd.unit_specs import Spec
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

ONE, TWO = "clusterware-one.service", "clusterware-two.service"
CHECK = CheckConfig(tcp="localhost:1", interval=0.01, failures=3, start_period=0.0)
HANGS = ProbeResult("no answer within 10 s")


@dataclass
class Setting:
    """A supervisor with a health checker. `attempt` is the result of each attempt."""

    systemd: FakeSystemd
    supervisor: Supervisor
    live: LiveConfig
    clock: StillClock
    checker: HealthChecker = field(init=False)
    attempt: ProbeResult = field(default_factory=ProbeResult)
    attempts: Counter[str] = field(default_factory=Counter)
    """Target -> number of attempts."""
    paused: set[str] = field(default_factory=set)
    jobs: JobMonitor = field(default_factory=JobMonitor)

    def __post_init__(self) -> None:
        self.checker = HealthChecker(
            self.live,
            self.connect,
            self.clock,
            self.jobs,
            paused=self.paused.__contains__,
            on_failure=self.supervisor.restarter.run_soon,
            on_result=self.supervisor.states.refresh,
        )

    async def connect(self, check: CheckConfig) -> ProbeResult:
        self.attempts[check.tcp] += 1
        if isinstance(self.attempt, Exception):
            raise self.attempt
        return self.attempt

    def configure(self, **checks: CheckConfig) -> None:
        """Configure these checks, each for the service clusterware-NAME."""
        named = {f"clusterware-{name}": check for name, check in checks.items()}
        self.live.config = replace(self.live.config, checks=named)
        self.checker.config_changed.set()

    @property
    def state(self) -> CheckState | None:
        unit = self.supervisor.unit(ONE)
        return self.checker.state(unit) if unit is not None else None

    async def more_attempts(self, check: CheckConfig = CHECK) -> None:
        """Wait for the results of some more attempts."""
        enough = self.attempts[check.tcp] + 5
        await wait_for(lambda: self.attempts[check.tcp] >= enough)

    async def failed(self) -> CheckState:
        await wait_for(lambda: self.state and self.state.failed)
        assert self.state is not None
        return self.state


@pytest.fixture
async def setting(tmp_path: Path) -> AsyncIterator[Setting]:
    bus = PrivateBus(tmp_path)
    bus.start()
    systemd = FakeSystemd(bus)
    await systemd.connect()
    for name in (ONE, TWO):
        systemd.install(name, Spec(), "enabled")
    live = LiveConfig(Config(services=ServicesConfig(patterns=("clusterware*",), heal_backoff=10.0, heal_per_hour=2)))
    clock = StillClock()
    supervisor = Supervisor(
        DISKS,
        SystemdUnitManager(DISKS, bus.address),
        live,
        Loops(DISKS),
        clock,
        restart_wanted=lambda unit: made.checker.needs_restart(unit),
        health=lambda unit: made.checker.health(unit),
    )
    made = Setting(systemd, supervisor, live, clock)
    running = [asyncio.create_task(work) for work in (supervisor.run(), made.checker.run(supervisor.unit))]
    await supervisor.wait_until_ready()
    for name in (ONE, TWO):
        await systemd.ended(systemd.start(name))
    await wait_for(lambda: all(unit.active_state == "active" and not unit.job_id for unit in supervisor.units))
    yield made
    for task in running:
        task.cancel()
    await asyncio.wait(running)
    await systemd.close()
    bus.stop()


async def test_without_checks_no_service_is_contacted(setting: Setting) -> None:
    setting.configure()
    await wait_for(lambda: not setting.checker.config_changed.is_set())
    assert (setting.attempts, setting.state) == ({}, None)


async def test_a_failed_check_is_logged_once(setting: Setting) -> None:
    setting.attempt = HANGS
    with log_lines() as logs:
        setting.configure(one=CHECK)
        assert (await setting.failed()).last_result == HANGS
        await setting.more_attempts()
        setting.attempt = ProbeResult()
        await wait_for(lambda: setting.state and not setting.state.failed)
    output = [line["event"] for line in logs if "ealth check" in line["event"]]
    assert output == ["Health check failed", "Health check passed again"]
    assert {"RestartUnit", "TryRestartUnit"}.isdisjoint(setting.systemd.calls)


async def test_a_reload_changes_and_removes_checks(setting: Setting) -> None:
    setting.attempt = HANGS
    setting.configure(one=CHECK)
    await setting.failed()
    setting.configure(one=replace(CHECK, failures=1000))
    await wait_for(lambda: setting.state is not None and not setting.state.failed)
    setting.configure()
    await wait_for(lambda: setting.state is None)


async def test_a_service_that_is_down_or_paused_is_not_checked(setting: Setting) -> None:
    other = replace(CHECK, tcp="localhost:2")
    setting.configure(one=CHECK, two=other)
    await wait_for(lambda: setting.state)
    setting.paused.add(ONE)
    assert setting.state is None
    setting.paused.clear()
    await setting.systemd.ended(setting.systemd.stop(ONE))
    await wait_for(lambda: (unit := setting.supervisor.unit(ONE)) and unit.active_state == "inactive")
    setting.attempt = HANGS
    attempts = setting.attempts[CHECK.tcp]
    await setting.more_attempts(other)
    assert setting.attempts[CHECK.tcp] == attempts
    assert setting.state is None


async def test_a_failed_check_can_restart_the_service(setting: Setting) -> None:
    setting.attempt = HANGS
    setting.configure(one=replace(CHECK, restart=True))
    await setting.failed()
    # The back-off counts from the run of the restart policy that notices the failure.
    await wait_for(lambda: ONE in setting.supervisor.restarter._down_since)
    await setting.more_attempts()
    assert {"RestartUnit", "TryRestartUnit"}.isdisjoint(setting.systemd.calls)
    setting.clock.move(10)
    await wait_for(lambda: "TryRestartUnit" in setting.systemd.calls)


async def test_an_error_that_a_restart_cannot_fix_causes_no_restart(setting: Setting) -> None:
    setting.attempt = ProbeResult("its certificate is not valid here", restart_may_help=False)
    setting.configure(one=replace(CHECK, restart=True))
    await setting.failed()
    setting.clock.move(3600)
    await setting.more_attempts()
    assert {"RestartUnit", "TryRestartUnit"}.isdisjoint(setting.systemd.calls)


@pytest.mark.parametrize("denied", [set(), {("TryRestartUnit", ONE)}], ids=["today's rule", "rule of 0.6.0"])
async def test_a_restart_by_the_agent_undoes_no_stop(setting, denied):
    setting.systemd.denied = denied
    runner = setting.supervisor.action_runner
    first = setting.supervisor.unit(ONE).main_pid
    assert (await runner.run(ServiceAction.RESTART, ONE, 30, replace=False)).result == "done"
    assert setting.supervisor.unit(ONE).main_pid not in (0, first)
    await setting.systemd.ended(setting.systemd.stop(ONE))
    assert (await runner.run(ServiceAction.RESTART, ONE, 30, replace=False)).result == "skipped"
    assert setting.supervisor.unit(ONE).active_state == "inactive"


async def restart_for_the_check(setting):
    """Let the check fail until the agent has tried one restart."""
    setting.attempt = HANGS
    setting.configure(one=replace(CHECK, restart=True))
    await wait_for(lambda: ONE in setting.supervisor.restarter._down_since)
    setting.clock.move(10)
    setting.supervisor.restarter.run_soon()
    await wait_for(lambda: "TryRestartUnit" in setting.systemd.calls)
    await wait_for(lambda: not setting.supervisor.restarter.is_restarting(ONE))
    setting.attempt = ProbeResult()


@pytest.mark.parametrize("call", ["ResetFailedUnit", "TryRestartUnit"])
async def test_a_service_that_crashes_as_its_restart_begins_does_not_stay_down(setting, call):
    setting.systemd.before[call] = lambda: setting.systemd.kill(ONE)
    await restart_for_the_check(setting)
    assert setting.supervisor.unit(ONE).has_ended
    setting.clock.move(20)
    setting.supervisor.restarter.run_soon()
    await wait_for(lambda: setting.supervisor.unit(ONE).is_active)


async def test_a_service_that_is_stopped_as_its_restart_begins_stays_down(setting):
    setting.systemd.before["ResetFailedUnit"] = lambda: setting.systemd.stop(ONE)
    await restart_for_the_check(setting)
    setting.clock.move(3600)
    await setting.supervisor.restarter.run_once(setting.supervisor.table.units)
    assert ONE not in setting.supervisor.restarter.decisions
    assert setting.supervisor.unit(ONE).active_state == "inactive"


async def test_a_refused_restart_does_not_undo_a_later_clean_exit(setting):
    setting.systemd.denied = {("TryRestartUnit", ONE), ("RestartUnit", ONE)}
    await restart_for_the_check(setting)
    setting.systemd.exit(ONE)
    await wait_for(lambda: setting.supervisor.unit(ONE).has_ended)
    setting.clock.move(3600)
    await setting.supervisor.restarter.run_once(setting.supervisor.table.units)
    assert ONE not in setting.supervisor.restarter.decisions


async def test_a_refused_restart_is_remembered(setting: Setting) -> None:
    setting.systemd.denied = {("TryRestartUnit", ONE), ("RestartUnit", ONE)}
    setting.attempt = HANGS
    setting.configure(one=replace(CHECK, restart=True))

    def remembered() -> bool:
        setting.clock.move(1)
        return ONE in setting.supervisor.states.start_errors

    # Nobody may see that the check failed: the refused restart follows at once.
    await wait_for(remembered)
    assert "cw-headctl config apply" in str(setting.supervisor.states.start_errors[ONE])


async def test_a_start_error_is_kept_until_the_service_is_up(setting: Setting) -> None:
    setting.systemd.denied = {("StartUnit", ONE)}
    setting.systemd.kill(ONE)
    await wait_for(lambda: (unit := setting.supervisor.unit(ONE)) and unit.active_state == "failed")
    setting.clock.move(10)
    setting.supervisor.apply_config()
    await wait_for(lambda: ONE in setting.supervisor.states.start_errors)
    assert "cw-headctl config apply" in str(setting.supervisor.states.start_errors[ONE])
    setting.systemd.denied = set()
    await setting.systemd.ended(setting.systemd.start(ONE))
    await wait_for(lambda: ONE not in setting.supervisor.states.start_errors)


def state_of(setting: Setting) -> str:
    return setting.supervisor.events.service(ONE).state


async def test_the_table_of_services_follows_the_health_check(setting: Setting) -> None:
    setting.attempt = HANGS
    setting.configure(one=CHECK)
    await wait_for(lambda: state_of(setting) == "unhealthy")
    setting.attempt = ProbeResult()
    await wait_for(lambda: state_of(setting) == "ready")


@pytest.mark.parametrize("paused", [set(), {ONE}])
async def test_a_service_is_ready_at_its_first_answer_and_not_after_the_interval(setting: Setting, paused) -> None:
    setting.attempt = HANGS
    setting.paused.update(paused)
    setting.configure(one=replace(CHECK, interval=3600.0, start_period=3e9))
    await wait_for(lambda: setting.attempts)
    setting.supervisor.states.refresh()
    assert state_of(setting) == ("unchecked" if paused else "starting")
    setting.attempt = ProbeResult()
    await wait_for(lambda: state_of(setting) == "ready")


async def test_an_old_answer_does_not_count_during_a_pause(setting: Setting) -> None:
    setting.paused.add(ONE)
    setting.configure(one=CHECK)
    await wait_for(lambda: state_of(setting) == "ready")
    setting.attempt = HANGS
    await setting.more_attempts()

    setting.clock.move(60)
    setting.supervisor.states.refresh()

    assert state_of(setting) == "unchecked"
    setting.attempt = ProbeResult()
    await wait_for(lambda: state_of(setting) == "ready")


@pytest.mark.expects_bug
@pytest.mark.parametrize("before", [ProbeResult(), HANGS])
async def test_a_check_with_a_bug_has_no_result(setting: Setting, before: ProbeResult) -> None:
    setting.attempt = before
    setting.configure(one=replace(CHECK, restart=True))
    await wait_for(lambda: setting.state and setting.state.is_conclusive)
    unit = setting.supervisor.unit(ONE)

    setting.attempt = UnicodeError("label empty or too long")
    await setting.more_attempts()

    assert [(one.job, one.subject) for one in setting.jobs.list_failures()] == [("health check", "clusterware-one")]
    assert (setting.checker.health(unit).has_passed, setting.checker.needs_restart(unit)) == (False, False)
    assert [row.state for row in setting.supervisor.events.services if row.name == "clusterware-one"] != ["ready"]
    setting.attempt = ProbeResult()
    await wait_for(lambda: setting.checker.health(unit).has_passed and not setting.jobs.list_failures())


@pytest.mark.parametrize("has_timed_out", [True, False])
async def test_the_doctor_learns_whether_a_check_has_timed_out(setting: Setting, *, has_timed_out: bool) -> None:
    setting.attempt = ProbeResult("it fails", has_timed_out=has_timed_out)
    setting.configure(one=CHECK)
    await setting.failed()
    result = await service_checks(setting.supervisor, setting.checker, setting.live)[-1].run()
    assert [finding in result.timeouts for finding in result.findings] == [has_timed_out]


async def test_the_result_of_a_check_has_no_secret_of_its_url(setting):
    setting.configure(one=replace(CHECK, tcp="", http="http://localhost:9/health?token=walnut"))
    assert setting.checker.health(setting.supervisor.unit(ONE)).target == "http://localhost:9/health?token=***"
