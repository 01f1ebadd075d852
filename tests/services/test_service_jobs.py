"""Restarts and requests while systemd is slow, beside each other, and with a bug."""

import asyncio
from collections.abc import Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass

import pytest

from agent.base.errors import TimedOut
from agent.base.jobs.loops import Loops
from agent.base.jobs.monitor import JobFailed
from agent.config import Config, LiveConfig, ServicesConfig
from agent.services.actions.job_order import measure_chains
from agent.services.restart.restarter import RestartCount
from agent.services.supervisor import Supervisor
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import JobType
from tests.support.fakes.clock import StillClock
from tests.support.fakes.memory_state import MemoryState
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS
from tests.support.systemd.fake_systemd import FakeSystemd
from tests.support.systemd.private_bus import PrivateBus
from tests.support.systemd.unit_specs import Behaviour, Spec
from tests.support.waiting import wait_for

ONE = "clusterware-one.service"
TWO = "clusterware-two.service"
SLOW = "clusterware-slow.service"


class WatchedManager(SystemdUnitManager):
    """Tells the test of some calls. It may raise an exception in their place."""

    on_call: Callable[[str], None] = staticmethod(lambda _: None)

    async def read_details(self, unit):
        self.on_call(f"details of {unit}")
        return await super().read_details(unit)

    async def system_state(self):
        state = await super().system_state()
        self.on_call("end of a decision")
        return state

    async def run_job(self, verb, unit, timeout, **options):
        self.on_call(f"job of {unit}")
        return await super().run_job(verb, unit, timeout, **options)


@dataclass
class Machine:
    systemd: FakeSystemd
    bus: PrivateBus
    manager: WatchedManager
    clock: StillClock
    loops: Loops
    saved: MemoryState
    supervisor: Supervisor = None

    @asynccontextmanager
    async def agent(self):
        """Run the supervisor. An exception that would end the agent fails the test."""
        live = LiveConfig(Config(services=ServicesConfig(patterns=("clusterware*",), heal_backoff=10.0)))
        self.supervisor = Supervisor(DISKS, self.manager, live, self.loops, self.clock, state_file=self.saved)
        async with asyncio.TaskGroup() as group:
            running = group.create_task(self.supervisor.run())
            await self.supervisor.wait_until_ready()
            yield self.supervisor
            running.cancel()

    async def reaches(self, name, state):
        await wait_for(lambda: (unit := self.supervisor.unit(name)).active_state == state and not unit.job_id)

    async def crash(self, name):
        """Kill a service, and let the longest back-off pass."""
        self.systemd.kill(name)
        await self.reaches(name, "failed")
        self.pass_hours()

    def pass_hours(self):
        self.clock.move(7200)
        self.supervisor.restarter.run_soon()

    def fail_at(self, call, error, times=()):
        """Raise an error at a call: each time, or only at these."""
        count = 0

        def on_call(made):
            nonlocal count
            count += made == call
            if made == call and (not times or count in times):
                raise error

        self.manager.on_call = on_call

    async def ask(self, actions, *names):
        """Send a request, and return the task of its client."""
        request = await self.supervisor.parse_request({"status": actions, "services": list(names)})
        return asyncio.create_task(self.supervisor.run_actions(request))

    async def called(self, method, times=1):
        await wait_for(lambda: self.systemd.calls.count(method) >= times)

    def failing(self):
        return [(failure.job, failure.subject) for failure in self.loops.jobs.list_failures()]


@pytest.fixture
async def machine(tmp_path):
    bus = PrivateBus(tmp_path)
    bus.start()
    systemd = FakeSystemd(bus)
    await systemd.connect()
    for name in (ONE, TWO):
        systemd.install(name, Spec(), "enabled")
        await systemd.ended(systemd.start(name))
    yield Machine(systemd, bus, WatchedManager(DISKS, bus.address), StillClock(), Loops(DISKS), MemoryState())
    await systemd.close()
    bus.stop()


@pytest.mark.release
async def test_a_timeout_at_the_start_of_a_restart_only_delays_it(machine):
    async with machine.agent():
        machine.fail_at("end of a decision", TimedOut("systemd is slow"), times=[2])
        with log_lines() as lines:
            await machine.crash(ONE)
            await machine.reaches(ONE, "active")
    assert machine.failing() == []
    assert "Job failed" not in [line["event"] for line in lines]


@pytest.mark.parametrize("is_stopped", [False, True])
async def test_a_restart_that_only_reset_the_failure_is_repeated_unless_somebody_stops_it(machine, is_stopped):
    async with machine.agent() as supervisor:
        machine.fail_at(f"job of {ONE}", TimedOut("systemd is slow"), times=[1])
        await machine.crash(ONE)
        await machine.reaches(ONE, "inactive")
        await wait_for(lambda: ONE in supervisor.states.start_errors)
        if is_stopped:
            await machine.systemd.ended(machine.systemd.stop(ONE))
        await machine.crash(TWO)  # The policy looks at ONE first.
        await machine.reaches(TWO, "active")
        await machine.reaches(ONE, "inactive" if is_stopped else "active")
        await wait_for(lambda: not supervisor.restarter.is_restarting(ONE))
        counted = supervisor.restarter.restart_counts.get(ONE, RestartCount()).starts
        assert counted == (0 if is_stopped else 1)  # The first attempt got no job.


async def test_a_service_that_is_stopped_during_the_last_decision_is_not_restarted(machine):
    stopped = asyncio.Event()

    class SlowManager(WatchedManager):
        async def system_state(self):
            if supervisor.restarter.is_restarting(ONE) and not stopped.is_set():
                await machine.systemd.ended(machine.systemd.stop(ONE))
                await wait_for(lambda: supervisor.unit(ONE).stop_requested)
                stopped.set()
            return await super().system_state()

    machine.manager = SlowManager(DISKS, machine.bus.address)
    async with machine.agent() as supervisor:
        await machine.crash(ONE)
        await wait_for(lambda: stopped.is_set() and not supervisor.restarter.is_restarting(ONE))
    assert "StartUnit" not in machine.systemd.calls


async def test_a_request_at_any_moment_of_a_decision_does_not_end_later_restarts(machine):
    """A request cancels the restart. One of these orders does so before the restart's first step."""
    async with machine.agent() as supervisor:
        request = await supervisor.parse_request({"status": "start", "services": [ONE]})
        for turns in range(6):
            requests = []

            async def system_state(turns=turns, requests=requests):
                state = await SystemdUnitManager.system_state(machine.manager)
                if not requests:
                    requests.append(asyncio.create_task(supervisor.run_actions(request)))
                    for _ in range(turns):
                        await asyncio.sleep(0)
                return state

            machine.manager.system_state = system_state
            await machine.crash(ONE)
            await wait_for(lambda requests=requests: requests and requests[0].done())
            await machine.reaches(ONE, "active")
            # A restart that still decides would set off the request of the next round too early.
            await wait_for(lambda: not supervisor.restarter.is_restarting(ONE))
        await machine.crash(ONE)
        await machine.reaches(ONE, "active")


@pytest.mark.release
@pytest.mark.expects_bug
@pytest.mark.parametrize(
    ("call", "jobs"), [(f"details of {ONE}", ["restart policy", "service exit"]), (f"job of {ONE}", ["restart"])]
)
async def test_a_bug_with_one_service_stops_no_restart_of_another(machine, call, jobs):
    async with machine.agent():
        machine.fail_at(call, KeyError("odd"))
        await machine.crash(ONE)
        await wait_for(machine.failing)
        await machine.crash(TWO)
        await machine.reaches(TWO, "active")
        assert machine.failing() == [(job, "clusterware-one") for job in jobs]

        machine.manager.on_call = lambda _: None
        await wait_for(lambda: machine.pass_hours() or machine.supervisor.unit(ONE).active_state == "active")
        await wait_for(lambda: (jobs[0], "clusterware-one") not in machine.failing())
        await machine.crash(ONE)  # Only the next exit runs its job again.
        await wait_for(lambda: not machine.failing())


@pytest.mark.expects_bug
@pytest.mark.parametrize("client_waits", [True, False])
async def test_a_bug_in_a_request_is_logged_with_or_without_its_client(machine, client_waits):
    async with machine.agent() as supervisor:
        request = await supervisor.parse_request({"status": "stop,start", "services": [ONE]})
        client = asyncio.create_task(supervisor.run_actions(request))

        def on_call(call):
            if not client_waits:
                client.cancel()
            if call == f"job of {ONE}":
                raise KeyError("odd")

        machine.manager.on_call = on_call
        with log_lines() as lines:
            (result,) = await asyncio.gather(client, return_exceptions=True)
            await wait_for(machine.failing)

    assert isinstance(result, JobFailed if client_waits else asyncio.CancelledError)
    assert [line["job"] for line in lines if line["event"] == "Job raised an exception"] == ["service action"]
    assert (await machine.saved.read())["sequences"] == {}


@pytest.mark.expects_bug
async def test_an_interrupted_request_with_a_bug_is_dropped(machine):
    request = {"units": [ONE], "actions": ["stop", "start"], "began": machine.clock.now().timestamp()}
    await machine.saved.write({"sequences": {"key": request}})
    machine.fail_at(f"job of {ONE}", KeyError("odd"))
    async with machine.agent():
        await wait_for(machine.failing)
    assert machine.failing() == [("interrupted request", "")]
    assert (await machine.saved.read())["sequences"] == {}


@pytest.mark.parametrize(("action", "survivors"), [("restart", (77,)), ("start", ())])
async def test_a_restart_reports_the_processes_that_have_outlived_it(machine, action, survivors):
    machine.systemd.lasting_pids[ONE] = [77]
    async with machine.agent() as supervisor:
        request = await supervisor.parse_request({"status": action, "services": [ONE, TWO]})
        one, two = [service.actions[0] for service in await supervisor.run_actions(request)]
    assert (one.result, one.detail, one.survivors, two.survivors) == ("done", None, survivors, ())


async def test_no_restart_is_announced_for_a_service_that_is_stopped_during_the_first_decision(machine):
    class SlowManager(WatchedManager):
        async def system_state(self):
            if not supervisor.unit(ONE).stop_requested:
                machine.systemd.stop(ONE)
                await wait_for(lambda: supervisor.unit(ONE).stop_requested)
            return await super().system_state()

    machine.manager = SlowManager(DISKS, machine.bus.address)
    async with machine.agent() as supervisor:
        with log_lines() as lines:
            await machine.crash(ONE)
            await wait_for(lambda: "Failed unit left alone" in [line["event"] for line in lines])
    assert "Starting failed unit again" not in [line["event"] for line in lines]


@pytest.mark.parametrize(("refuses_stop", "method"), [(False, "RestartUnit"), (True, "StartUnit")])
async def test_a_start_does_not_wait_for_the_restart_delay_if_it_may_restart(machine, refuses_stop, method):
    machine.systemd.install(ONE, Spec(refuses_stop=refuses_stop), "enabled")
    machine.systemd.reload()
    async with machine.agent():
        machine.systemd.await_restart(ONE)
        await machine.reaches(ONE, "activating")
        one, two = await (await machine.ask("start", ONE, TWO))
    assert (one.actions[0].result, one.changed, two.changed) == ("done", True, False)
    jobs = [call for call in machine.systemd.calls if call in ("StartUnit", "RestartUnit")]
    assert sorted(jobs) == sorted([method, "StartUnit"])


@pytest.mark.parametrize(
    ("earlier", "later"),
    [
        (["start"], "stop"),
        (["start"], "restart"),
        (["enable,start"], "disable,stop"),
        (["start,enable"], "stop"),
        (["start", "start"], "stop"),
        (["start", "reload", "enable"], "stop"),
    ],
)
async def test_a_stop_or_restart_does_not_wait_behind_a_start(machine, earlier, later):
    machine.systemd.install(SLOW, Spec(Behaviour.SLOW, reloads=True))
    async with machine.agent() as supervisor:
        clients = [await machine.ask(actions, SLOW, ONE) for actions in earlier]
        await wait_for(lambda: supervisor.unit(SLOW).active_state == "activating")
        clients[0].cancel()
        last = await machine.ask(later, SLOW, ONE)
        if later == "restart":
            await machine.called("RestartUnit", 2)
            machine.systemd.may_finish_start.set()
        await wait_for(lambda: last.done() and all(client.done() for client in clients))
        assert {action.result for service in last.result() for action in service.actions} == {"done"}
        await machine.reaches(SLOW, "active" if later == "restart" else "inactive")


async def test_a_reload_waits_for_a_start(machine):
    machine.systemd.install(SLOW, Spec(Behaviour.SLOW, reloads=True))
    async with machine.agent():
        await machine.ask("start", SLOW)
        await machine.called("StartUnit")
        reload = await machine.ask("reload", SLOW)
        await (await machine.ask("enable", SLOW))
        machine.systemd.may_finish_start.set()
        (service,) = await reload
    assert service.actions[0].result == "done"


async def test_a_restart_of_the_agent_does_not_resume_a_start_that_a_stop_has_followed(machine):
    machine.systemd.install(SLOW, Spec(Behaviour.SLOW))
    async with machine.agent() as supervisor:
        client = await machine.ask("enable,start", SLOW, ONE)
        await wait_for(lambda: supervisor.unit(SLOW).active_state == "activating")
        await (await machine.ask("stop", ONE))
        saved = (await machine.saved.read())["sequences"]
        client.cancel()
    assert [request["units"] for request in saved.values()] == [[SLOW]]


@pytest.mark.parametrize(("action", "result"), [("enable", "failed"), ("disable", "done")])
async def test_a_failure_of_systemctl_comes_with_the_state_of_the_unit_file(machine, action, result):
    machine.systemd.helper_result = "failed"
    async with machine.agent():
        (service,) = await (await machine.ask(action, ONE))
    assert service.actions[0].result == result
    assert service.actions[0].detail.startswith(f"its unit file is {action}d now, and `systemctl {action}` has failed")


async def run_slow_service(machine):
    """Start a service whose next start hangs."""
    machine.systemd.install(SLOW, Spec(Behaviour.SLOW, reloads=True), "enabled")
    machine.systemd.may_finish_start.set()
    await machine.systemd.ended(machine.systemd.start(SLOW))
    machine.systemd.may_finish_start.clear()


async def hang_in_restart(machine, actions, *others):
    client = await machine.ask(actions, SLOW, *others)
    await wait_for(lambda: machine.supervisor.unit(SLOW).active_state == "activating")
    return client


async def results_of(client, name=SLOW):
    """Wait for the answer to a request, and return the results of its actions on one service."""
    await wait_for(client.done)
    (service,) = [service for service in client.result() if f"{service.name}.service" == name]
    return " ".join(action.result for action in service.actions)


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize(
    ("first", "waiting", "stop"),
    [
        ("restart", [], "stop"),
        ("restart", ["restart", "reload", "start"], "stop"),
        ("restart", ["enable,restart", "enable"], "disable,stop"),
        ("restart,enable", ["stop,start"], "stop"),
        ("enable,restart,reload", ["disable", "reload,restart"], "stop"),
    ],
)
async def test_a_stop_does_not_wait_behind_a_restart_and_no_earlier_request_undoes_it(machine, first, waiting, stop):
    await run_slow_service(machine)
    async with machine.agent() as supervisor:
        restart = await hang_in_restart(machine, first, ONE)
        clients = [await machine.ask(actions, SLOW, ONE) for actions in waiting]
        assert set((await results_of(await machine.ask(stop, SLOW, ONE))).split()) == {"done"}
        assert "failed" in await results_of(restart)
        await wait_for(lambda: all(client.done() for client in clients))
        for name in (SLOW, ONE):
            await machine.reaches(name, "inactive")
            assert "disable" not in stop or supervisor.unit(name).file_state == "disabled"


async def test_a_stop_does_not_wait_for_the_restart_of_another_service_of_the_same_request(machine):
    await run_slow_service(machine)
    async with machine.agent():
        client = await hang_in_restart(machine, "restart,start", ONE)
        assert await results_of(await machine.ask("stop", ONE), ONE) == "done"
        assert [request["units"] for request in (await machine.saved.read())["sequences"].values()] == [[SLOW]]
        machine.systemd.may_finish_start.set()
        assert await results_of(client) == "done done"
        assert (await results_of(client, ONE)).endswith(("failed", "skipped"))
        await machine.reaches(ONE, "inactive")


@pytest.mark.parametrize("origin", ["policy", "resumed request"])
async def test_a_stop_does_not_wait_behind_a_reload_that_waits_for_a_restart_without_a_client(machine, origin):
    await run_slow_service(machine)
    if origin == "resumed request":
        request = {"units": [SLOW], "actions": ["restart", "start"], "began": machine.clock.now().timestamp() + 1e9}
        await machine.saved.write({"sequences": {"key": request}})
    async with machine.agent() as supervisor:
        if origin == "policy":
            await machine.crash(SLOW)
        await wait_for(lambda: supervisor.unit(SLOW).active_state == "activating")
        reload = await machine.ask("reload", SLOW)
        assert await results_of(await machine.ask("stop", SLOW)) == "done"
        assert await results_of(reload) == "failed"
        await machine.reaches(SLOW, "inactive")
        assert not (await machine.saved.read())["sequences"]


@pytest.mark.parametrize(("later", "method"), [("restart", "RestartUnit"), ("reload", "ReloadUnit")])
async def test_a_request_during_a_slow_restart_runs_after_it(machine, later, method):
    await run_slow_service(machine)
    async with machine.agent():
        first = await hang_in_restart(machine, "restart")
        calls = machine.systemd.calls.count(method)
        second = await machine.ask(later, SLOW)
        await (await machine.ask("disable,start", TWO))  # This takes longer than the way to a job.
        assert machine.systemd.calls.count(method) == calls
        machine.systemd.may_finish_start.set()
        assert await results_of(first) == await results_of(second) == "done"
        assert machine.systemd.calls.count(method) == calls + 1


async def test_a_stop_lets_a_running_reload_finish_and_withdraws_no_later_start(machine):
    await run_slow_service(machine)
    machine.systemd.may_finish_reload.clear()
    async with machine.agent():
        clients = [await machine.ask(action, SLOW) for action in ("reload", "stop", "start")]
        await machine.called("ReloadUnit")
        await (await machine.ask("disable,start", TWO))  # This takes longer than the way to a job.
        machine.systemd.may_finish_start.set()
        machine.systemd.may_finish_reload.set()
        assert [await results_of(client) for client in clients] == ["done"] * 3
        await machine.reaches(SLOW, "active")


async def uphold_one(machine, upholder):
    machine.systemd.install(upholder, Spec(upholds=ONE), "enabled")
    await machine.systemd.ended(machine.systemd.start(upholder))


@pytest.mark.parametrize("actions", ["stop", "disable,stop"])
@pytest.mark.parametrize("upholder", ["stack.service", "multi-user.target"])
async def test_the_stop_of_an_upheld_service_fails_and_names_the_other_unit(machine, actions, upholder):
    await uphold_one(machine, upholder)
    machine.systemd.lasting_pids[ONE] = [77]
    async with machine.agent():
        (service,) = await (await machine.ask(actions, ONE))
    stop = service.actions[-1]
    assert stop.result == "failed"
    assert upholder in stop.detail
    assert "kill" not in stop.detail
    assert (f"systemctl stop {upholder} {ONE}" in stop.detail) is (upholder == "stack.service")


@pytest.mark.parametrize("reason", ["stopped", "masked"])
async def test_a_stop_succeeds_if_the_unit_that_upholds_the_service_cannot_start_it(machine, reason):
    await uphold_one(machine, "stack.service")
    if reason == "stopped":
        await machine.systemd.ended(machine.systemd.stop("stack.service"))
    else:
        machine.systemd.mask(ONE)
        machine.systemd.reload()
    async with machine.agent():
        assert await results_of(await machine.ask("stop", ONE), ONE) == "done"


async def test_one_request_stops_a_service_after_the_unit_that_upholds_it(machine):
    stack = "clusterware-stack.service"

    class LateManager(WatchedManager):
        async def run_job(self, verb, unit, timeout, **options):
            for _ in range(30 if unit == stack else 0):
                await self.system_state()
            return await super().run_job(verb, unit, timeout, **options)

    machine.systemd.install(stack, Spec(Behaviour.STUBBORN, upholds=ONE), "enabled")
    await machine.systemd.ended(machine.systemd.start(stack))
    machine.manager = LateManager(DISKS, machine.bus.address)
    async with machine.agent():
        client = await machine.ask("stop", ONE, stack)
        await machine.called("StopUnit", 2)
        machine.systemd.may_finish_stop.set()
        assert await results_of(client, ONE) == "done"
        await machine.reaches(ONE, "inactive")


async def test_services_that_uphold_each_other_do_not_block_their_stop(machine):
    machine.systemd.install(ONE, Spec(upholds=TWO), "enabled")
    machine.systemd.install(TWO, Spec(upholds=ONE), "enabled")
    machine.systemd.reload()
    async with machine.agent():
        await wait_for((await machine.ask("stop", ONE, TWO)).done)


@pytest.mark.parametrize(("action", "first"), [("start", ONE), ("stop", TWO), ("restart", TWO)])
async def test_jobs_are_queued_in_the_order_of_the_units(machine, action, first):
    queued = []

    class LateManager(WatchedManager):
        async def run_job(self, verb, unit, timeout, **options):
            for _ in range(30 if unit == first else 0):
                await self.system_state()
            queued.append((unit, timeout))
            return await super().run_job(verb, unit, timeout, **options)

    machine.systemd.install(TWO, Spec(after=ONE), "enabled")
    machine.systemd.reload()
    for name in (ONE, TWO) if action == "start" else ():
        await machine.systemd.ended(machine.systemd.stop(name))
    machine.manager = LateManager(DISKS, machine.bus.address)
    async with machine.agent():
        await (await machine.ask(action, ONE, TWO))
    (unit, timeout), (_, later_timeout) = queued
    assert unit == first
    # The unit that stops first in a restart starts last.
    assert later_timeout / timeout == pytest.approx(1 if action == "restart" else 2, rel=0.2)


@pytest.mark.parametrize(
    ("job", "lengths"),
    [(JobType.STOP, [1, 2, 3, 1]), (JobType.RESTART, [3, 3, 3, 1]), (JobType.TRY_RESTART, [3, 3, 3, 1])],
)
def test_a_job_has_the_time_of_all_that_it_may_wait_for(job, lengths):
    predecessors = {"web": [], "app": ["web"], "db": ["app", "web"], "unrelated": []}
    assert measure_chains(job, predecessors) == dict(zip(predecessors, lengths, strict=True))


async def test_a_stop_by_pattern_says_how_to_start_what_a_pattern_would_not(machine):
    machine.systemd.install(TWO, Spec(), "disabled")
    machine.systemd.reload()
    async with machine.agent():
        one, two = await (await machine.ask("stop", "clusterware-*"))
    assert one.actions[0].detail is None
    assert "cw-headctl services start clusterware-two" in two.actions[0].detail
