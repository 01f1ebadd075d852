"""State that survives a restart of the agent."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from agent.base.errors import Unavailable
from agent.base.jobs.loops import Loops
from agent.base.state_file import JsonStateFile
from agent.config import Config, LiveConfig, ServicesConfig
from agent.services.actions.request import ActionRequest
from agent.services.actions.request_runner import MAX_RESUME_AGE
from agent.services.restart.policy import DecisionType
from agent.services.saved_state import InterruptedRequest, SavedState, SavedStateFile
from agent.services.supervisor import Supervisor
from agent.services.wire import Service, ServiceAction
from agent.systemd.stop_causes import RelatedUnit, _went_down_by_itself
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import Unit
from tests.support.fakes.clock import StillClock
from tests.support.fakes.memory_state import MemoryState
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS
from tests.support.systemd.fake_systemd import FakeSystemd
from tests.support.systemd.private_bus import PrivateBus
from tests.support.systemd.unit_specs import Behaviour, Spec
from tests.support.waiting import wait_for

ONE = "clusterware-one.service"
GROUP = "clusterware-group.service"
INSTANCE = "database@main.service"
BACKEND = "backend.service"


@dataclass
class Machine:
    """A systemd on which the agent starts several times."""

    systemd: FakeSystemd
    bus: PrivateBus
    clock: StillClock
    path: Path

    @asynccontextmanager
    async def agent(self) -> AsyncIterator[Supervisor]:
        """Run the agent's supervisor."""
        live = LiveConfig(
            Config(services=ServicesConfig(patterns=("clusterware*",), heal_backoff=10.0, heal_per_hour=1))
        )
        state_file = JsonStateFile(DISKS, self.path)
        supervisor = Supervisor(
            DISKS, SystemdUnitManager(DISKS, self.bus.address), live, Loops(DISKS), self.clock, state_file=state_file
        )
        running = asyncio.create_task(supervisor.run())
        await supervisor.wait_until_ready()
        try:
            yield supervisor
        finally:
            running.cancel()
            await asyncio.wait([running])

    async def decides(self, supervisor: Supervisor, verdict: DecisionType, reason: str = "") -> None:
        """Wait for a decision about the failed unit."""
        self.clock.move(2)
        supervisor.apply_config()

        def decided() -> bool:
            found = supervisor.restarter.decisions.get(ONE)
            return found is not None and found.type is verdict and reason in str(found.reason)

        await wait_for(decided)


@pytest.fixture
async def machine(tmp_path: Path) -> AsyncIterator[Machine]:
    """A machine whose only service runs."""
    bus = PrivateBus(tmp_path)
    bus.start()
    systemd = FakeSystemd(bus)
    await systemd.connect()
    systemd.install(ONE, Spec(), "enabled")
    await systemd.ended(systemd.start(ONE))
    yield Machine(systemd, bus, StillClock(), tmp_path / "services.json")
    await systemd.close()
    bus.stop()


async def failed(supervisor: Supervisor) -> None:
    await wait_for(lambda: (unit := supervisor.unit(ONE)) and unit.active_state == "failed")


async def test_a_stop_after_a_failure_is_saved(machine: Machine) -> None:
    async with machine.agent() as first:
        machine.systemd.kill(ONE)
        await failed(first)
        await machine.systemd.ended(machine.systemd.stop(ONE))
        await machine.decides(first, DecisionType.NO_RESTART, "an operator stopped")
        # The failure alone may have been written before.
        await wait_for(lambda: machine.path.exists() and '"stopped":true' in machine.path.read_text().replace(" ", ""))
    async with machine.agent() as second:
        await machine.decides(second, DecisionType.NO_RESTART, "an operator stopped")


@pytest.mark.parametrize("situation", ["undecided", "planned", "paused", "disabled"])
async def test_only_the_stop_that_cancels_a_restart_is_a_change(machine: Machine, situation: str) -> None:
    if situation == "disabled":
        machine.systemd.switch(ONE, "disabled")
    async with machine.agent() as supervisor:
        if situation == "paused":
            await supervisor.pause_restarts([], 3600)
        machine.systemd.kill(ONE)
        await failed(supervisor)
        if situation == "planned":
            await machine.decides(supervisor, DecisionType.WAIT)
        for is_change in (situation != "disabled", False):
            request = await supervisor.parse_request({"status": "stop", "services": [ONE]})
            (result,) = await supervisor.run_actions(request)
            assert result.changed is is_change


async def test_a_skipped_daemon_is_reported_after_a_reboot_only_if_it_has_run(machine: Machine) -> None:
    systemd = machine.systemd
    never = "clusterware-never.service"
    systemd.install(never, Spec(), "enabled")
    async with machine.agent():
        await wait_for(lambda: machine.path.exists() and ONE in machine.path.read_text())
    await systemd.ended(systemd.stop(ONE))
    systemd.boot += 1
    systemd.unmet_conditions = {ONE, never}
    for name in (ONE, never):
        await systemd.ended(systemd.start(name))
    async with machine.agent() as supervisor:
        quiet, row = supervisor.events.services
        assert (quiet.state, quiet.level) == ("skipped", "ok")
        assert (row.state, row.level, row.should_run) == ("skipped", "warning", False)
        assert row.reason.endswith("ConditionPathExists=/late")
        systemd.switch(ONE, "disabled")
        await wait_for(lambda: supervisor.events.services[1].level == "ok")


@pytest.mark.parametrize("is_seen", [True, False])
async def test_a_job_that_has_completed_is_no_skipped_daemon_after_a_reboot(machine: Machine, is_seen) -> None:
    systemd = machine.systemd

    def is_saved_as_daemon() -> bool:
        return machine.path.exists() and ONE in json.loads(machine.path.read_text())["daemons"]

    async with machine.agent():
        await wait_for(is_saved_as_daemon)
        if is_seen:
            systemd.exit(ONE)
            await wait_for(lambda: not is_saved_as_daemon())
    if not is_seen:
        systemd.exit(ONE)
        async with machine.agent():
            await wait_for(lambda: not is_saved_as_daemon())
    systemd.boot += 1
    systemd.unmet_conditions = {ONE}
    await systemd.ended(systemd.start(ONE))
    async with machine.agent() as supervisor:
        (row,) = supervisor.events.services
        assert (row.state, row.level) == ("skipped", "ok")


async def test_the_condition_is_named_when_a_start_is_skipped(machine: Machine) -> None:
    async with machine.agent() as supervisor:
        await machine.systemd.ended(machine.systemd.stop(ONE))
        machine.systemd.unmet_conditions.add(ONE)
        machine.systemd.start(ONE)
        await wait_for(lambda: "ConditionPathExists=/late" in supervisor.events.services[0].reason)


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("group", [GROUP, "middle.service"])
async def test_a_failed_part_outside_the_patterns_is_known_until_its_reset(machine: Machine, group: str) -> None:
    def failed_parts(supervisor: Supervisor) -> list[str]:
        return [part.name for unit in supervisor.units for part in unit.failed_parts]

    for name, outer in ((GROUP, ""), ("middle.service", GROUP)):
        machine.systemd.install(name, Spec(Behaviour.ONE_SHOT, part_of=outer))
        await machine.systemd.ended(machine.systemd.start(name))
    parts = ("clusterware-part.service", "part.service")
    for name in parts:
        machine.systemd.install(name, Spec(part_of=group), "enabled")
        await machine.systemd.ended(machine.systemd.start(name))
    async with machine.agent() as first:
        await first.table.wait_until_current(ask_systemd=True)
        for name in parts:
            machine.systemd.kill(name)
        await wait_for(lambda: failed_parts(first))
    async with machine.agent() as second:
        assert failed_parts(second) == ["part.service"]
        await second.table.wait_until_current(ask_systemd=True)
        machine.systemd.exit("part.service")  # Inactive without a job, as after `systemctl reset-failed`.
        await wait_for(lambda: not failed_parts(second))


async def start_group(systemd: FakeSystemd, instance: str = INSTANCE) -> None:
    """Start a group whose only instance is bound to BACKEND, and stops with an error."""
    part = Spec(Behaviour.SULKING, part_of=GROUP, binds_to=BACKEND)
    for name, spec in {BACKEND: Spec(Behaviour.SULKING), instance: part, GROUP: Spec(Behaviour.ONE_SHOT)}.items():
        systemd.install(name, spec)
        await systemd.ended(systemd.start(name))


async def current_row(supervisor: Supervisor, name: str) -> Service:
    await supervisor.table.wait_until_current(ask_systemd=True)
    return next(row for row in supervisor.events.services if row.unit == name)


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(("end", "state"), [("gives up", "unhealthy"), ("unbound", "unhealthy"), ("stop", "ready")])
async def test_the_verdict_on_a_failed_part_lasts_until_its_next_run(machine: Machine, end: str, state: str) -> None:
    systemd = machine.systemd
    await start_group(systemd)
    async with machine.agent() as first:
        await wait_for(machine.path.exists)
        if end == "unbound":
            systemd.kill(BACKEND)
        if end == "gives up":
            systemd.give_up(INSTANCE)
        else:
            await systemd.ended(systemd.stop(INSTANCE))
        assert (await current_row(first, GROUP)).state == state
        await wait_for(lambda: INSTANCE in machine.path.read_text())
    # What systemd shows from now on suggests the opposite.
    if end == "stop":
        systemd.kill(BACKEND)
    else:
        await systemd.ended(systemd.start(BACKEND))
    async with machine.agent() as second:
        assert (await current_row(second, GROUP)).state == state
    for name in (BACKEND, INSTANCE):
        await systemd.ended(systemd.start(name))
    await systemd.ended(systemd.stop(INSTANCE))
    async with machine.agent() as third:
        assert (await current_row(third, GROUP)).state == "ready"


async def start_clean_group(systemd: FakeSystemd, part: Spec) -> None:
    """Start a group whose only instance stops without an error. `middle` is bound to BACKEND."""
    units = {BACKEND: Spec(), "middle.service": Spec(binds_to=BACKEND), INSTANCE: replace(part, part_of=GROUP)}
    for name, spec in (units | {GROUP: Spec(Behaviour.ONE_SHOT)}).items():
        systemd.install(name, spec, "enabled")  # The fake unloads any other unit that has stopped.
        await systemd.ended(systemd.start(name))


async def play(systemd: FakeSystemd, steps: str) -> None:
    """Run steps such as `kill backend, stop part`. The fake does not propagate a stop."""
    for verb, word in map(str.split, steps.split(",")):
        name = INSTANCE if word == "part" else f"{word}.service"
        if verb == "auto_restart":
            await systemd.auto_restart(name)
        elif job := getattr(systemd, verb)(name):
            await systemd.ended(job)


BOUND = Spec(binds_to=BACKEND)
ORDERED = Spec(binds_to=BACKEND, after=BACKEND)
INDIRECT = Spec(requires="middle.service")
CLEAN_STOPS = {
    "crash": (BOUND, "kill backend, stop part", "unhealthy"),
    "crash with a slow cleanup": (BOUND, "begin_exit backend, stop part", "unhealthy"),
    "crash and start": (ORDERED, "kill backend, stop part, start backend", "unhealthy"),
    "crash behind a requirement": (INDIRECT, "kill backend, stop part, stop middle", "unhealthy"),
    "crash and repair": (BOUND, "kill backend, stop part, start backend, start part", "ready"),
    "stop of the backend": (ORDERED, "stop part, stop backend", "ready"),
    "unordered stop of the backend": (BOUND, "stop backend, stop part", "ready"),
    "stop, and then a crash": (ORDERED, "stop part, kill backend", "ready"),
    "stop after the crash of a requirement": (Spec(requires=BACKEND), "kill backend, stop part", "ready"),
    "reset of a failure": (BOUND, "kill backend, kill part, reset_failed part", "ready"),
}


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize("case", CLEAN_STOPS)
async def test_a_clean_stop_of_a_part_counts_if_a_crash_has_caused_it(machine: Machine, case: str) -> None:
    part, steps, state = CLEAN_STOPS[case]
    await start_clean_group(machine.systemd, part)
    async with machine.agent() as first:
        await play(machine.systemd, steps)
        assert (await current_row(first, GROUP)).state == state
    machine.path.unlink(missing_ok=True)
    async with machine.agent() as without_memory:
        assert (await current_row(without_memory, GROUP)).state == state


async def test_a_part_stays_down_after_its_bound_unit_has_recovered(machine: Machine) -> None:
    systemd = machine.systemd
    await start_clean_group(systemd, BOUND)
    async with machine.agent() as first:
        systemd.hang()  # The second crash replaces the timestamps of the first before the agent reads them.
        await play(systemd, "kill backend, stop part, auto_restart backend, kill backend")
        systemd.resume()
        assert "database@main (stopped because" in (await current_row(first, GROUP)).reason
        assert first.states.find_failed_unit(first.unit(GROUP)) is None
        await first._saved.save()
    await play(systemd, "start backend, stop backend")
    async with machine.agent() as second:
        assert (await current_row(second, GROUP)).state == "unhealthy"


async def test_a_part_that_a_crash_stops_during_its_start_counts_too(machine: Machine) -> None:
    systemd = machine.systemd
    systemd.may_finish_start.set()
    await start_clean_group(systemd, replace(BOUND, behaviour=Behaviour.SLOW))
    await play(systemd, "stop part")
    systemd.may_finish_start.clear()
    async with machine.agent() as supervisor:
        systemd.start(INSTANCE)
        assert (await current_row(supervisor, GROUP)).state == "ready"
        await play(systemd, "kill backend, stop part")
        assert (await current_row(supervisor, GROUP)).state == "unhealthy"


async def test_a_later_crash_does_not_explain_a_stop_that_the_agent_has_missed(machine: Machine) -> None:
    await start_clean_group(machine.systemd, ORDERED)
    await play(machine.systemd, "stop part, kill backend, auto_restart backend")
    async with machine.agent() as supervisor:
        assert (await current_row(supervisor, GROUP)).state == "ready"


def test_a_requested_stop_that_begins_during_a_read_is_no_recovery_from_a_crash() -> None:
    before_the_stop = Unit(BACKEND, active_state="active", restarts=1, job_id=7)
    part = RelatedUnit(INSTANCE, started_at=1, left_active_at=2)
    assert not _went_down_by_itself(part, RelatedUnit(BACKEND, left_active_at=3), before_the_stop, part.started_at)


async def test_a_new_part_that_stops_during_a_read_is_read_again(machine: Machine) -> None:
    systemd = machine.systemd
    await start_clean_group(systemd, BOUND)
    new = "database@new.service"
    has_stopped = asyncio.Event()

    def stop_after_the_list_of_parts() -> None:
        if new in systemd.asked:
            systemd.exit(new)
            has_stopped.set()
        else:
            systemd.next["ListUnitsByPatterns"] = stop_after_the_list_of_parts

    async with machine.agent() as supervisor:
        assert (await current_row(supervisor, GROUP)).state == "ready"
        systemd.install(new, replace(BOUND, part_of=GROUP), "enabled")
        await systemd.ended(systemd.start(new))
        systemd.next["ListUnitsByPatterns"] = stop_after_the_list_of_parts
        systemd.kill(BACKEND)
        await has_stopped.wait()  # A row is current only as of the request for it.
        assert (await current_row(supervisor, GROUP)).state == "unhealthy"


@pytest.mark.parametrize(("has_crashed", "level"), [(True, "warning"), (False, "ok")])
async def test_a_supervised_part_is_reported_if_its_bound_unit_has_crashed(machine: Machine, has_crashed, level):
    systemd = machine.systemd
    name = f"clusterware-{INSTANCE}"
    await start_group(systemd, name)
    async with machine.agent():
        if has_crashed:
            systemd.kill(BACKEND)
        else:
            await systemd.ended(systemd.stop(BACKEND))
        await systemd.ended(systemd.stop(name))
        await wait_for(lambda: machine.path.exists() and BACKEND in machine.path.read_text())
    async with machine.agent() as second:
        assert (await current_row(second, name)).level == level


@pytest.mark.release
async def test_a_stop_after_a_failure_is_logged_as_no_planned_restart_and_no_unclean_stop(machine: Machine) -> None:
    systemd = machine.systemd
    await start_group(systemd, other := f"clusterware-{INSTANCE}")
    async with machine.agent() as first:
        with log_lines() as lines:
            systemd.kill(ONE)
            await wait_for(lambda: "Service failed" in [line["event"] for line in lines])
        await machine.decides(first, DecisionType.WAIT)
        with log_lines() as lines:
            await systemd.ended(systemd.stop(ONE))
            await wait_for(lambda: '"stopped":true' in machine.path.read_text().replace(" ", ""))
        (reason,) = [line["reason"] for line in lines if line.get("service_state") == "stopped"]
        assert reason.endswith("an operator stopped it")
    with log_lines() as lines:
        async with machine.agent():
            await systemd.ended(systemd.stop(other))  # Its line follows any about the earlier failure.
            await wait_for(lambda: [line for line in lines if line.get("unit") == other and "summary" in line])
    assert [line["unit"] for line in lines if line["event"] == "Service failed to stop cleanly"] == [other]


@pytest.mark.parametrize("steps", [("stop",), ("kill", "stop"), ("exit",)])
async def test_only_a_stop_is_blamed_on_an_operator_also_by_the_next_agent(machine: Machine, steps) -> None:
    async def blames_operator(supervisor: Supervisor) -> bool:
        """Then there is no cause to look for in the journal."""
        await supervisor.table.wait_until_current(ask_systemd=True)
        (problem,) = supervisor.states.assess(supervisor.unit(ONE)).problems
        return not any("logs" in command.words for command in problem.advice.commands)

    async with machine.agent() as first:
        for step in steps:
            if job := getattr(machine.systemd, step)(ONE):
                await machine.systemd.ended(job)
            assert await blames_operator(first) is (step == "stop")
        await first._saved.save()
    async with machine.agent() as second:
        assert await blames_operator(second) is ("stop" in steps)


async def test_a_stop_names_only_the_caller_who_has_caused_it(machine: Machine) -> None:
    async with machine.agent() as supervisor:

        async def run(actions: str, caller: str) -> str:
            request = await supervisor.parse_request({"status": actions, "services": [ONE]})
            (result,) = await supervisor.run_actions(request, caller)
            return result.reason

        assert "an operator stopped it (alice)" in await run("stop", "alice")
        assert "an operator stopped it (alice)" in await run("stop", "bob")
        await run("start,stop,start", "carol")
        assert ONE not in supervisor.states.stopped_by


async def test_restarts_of_the_last_hour_are_saved(machine: Machine) -> None:
    async with machine.agent() as first:
        machine.systemd.kill(ONE)
        await failed(first)
        machine.clock.move(20)
        first.apply_config()
        await wait_for(lambda: (unit := first.unit(ONE)) and unit.active_state == "active")
        await wait_for(lambda: machine.path.exists() and '"restarts":{"' in machine.path.read_text())
        machine.systemd.kill(ONE)
        await failed(first)
    async with machine.agent() as second:
        await machine.decides(second, DecisionType.LIMIT_REACHED)


@pytest.mark.parametrize("clock_error", [0, 7 * 86400], ids=["right clock", "clock is behind"])
async def test_restarts_before_a_reboot_do_not_count(machine: Machine, clock_error: int) -> None:
    """Until it is synchronized, the clock may show a time before these restarts."""
    saved = {"boot": machine.systemd.boot - 1, "restarts": {ONE: [machine.clock.now().timestamp()]}}
    machine.path.write_text(json.dumps(saved))
    machine.clock.move(60 + clock_error / 2)
    machine.clock.set_back(clock_error)
    async with machine.agent() as supervisor:
        machine.systemd.kill(ONE)
        await failed(supervisor)
        await machine.decides(supervisor, DecisionType.WAIT)


async def test_a_pause_is_saved_until_it_ends(machine: Machine) -> None:
    async with machine.agent() as first:
        await first.pause_restarts(["clusterware-one"], 3600)
        machine.systemd.kill(ONE)
        await failed(first)
    async with machine.agent() as second:
        assert second.paused_until == {"clusterware-one": "2030-05-01T13:00:00.000Z"}
        await machine.decides(second, DecisionType.NO_RESTART, "paused")
        machine.clock.move(3600)
        second.apply_config()
        await wait_for(lambda: (unit := second.unit(ONE)) and unit.active_state == "active")


async def test_resuming_all_services_ends_every_pause(machine: Machine) -> None:
    async with machine.agent() as supervisor:
        await supervisor.pause_restarts(["clusterware-one"], 3600)
        await supervisor.pause_restarts([], 60)
        assert set(supervisor.paused_until) == {"clusterware-one", "*"}
        await supervisor.pause_restarts([], 0)
        assert supervisor.paused_until == {}


async def test_changes_at_the_same_time_are_saved_one_after_the_other(machine: Machine) -> None:
    async with machine.agent() as supervisor:
        await asyncio.gather(*(supervisor.pause_restarts([], seconds) for seconds in range(3600, 3620)))
    async with machine.agent() as second:
        assert second.paused_until == {"*": "2030-05-01T13:00:19.000Z"}


async def interrupt(machine: Machine, *actions: ServiceAction) -> None:
    """Stop the agent during actions on a service that is slow to stop."""
    machine.systemd.install(ONE, Spec(Behaviour.STUBBORN), "enabled")
    machine.systemd.reload()
    async with machine.agent() as first:
        asking = asyncio.create_task(first.run_actions(ActionRequest(actions, (ONE,))))
        await wait_for(lambda: (unit := first.unit(ONE)) and unit.active_state == "deactivating")
    with pytest.raises(Unavailable):
        await asking


async def test_the_next_agent_finishes_an_interrupted_request(machine: Machine) -> None:
    await interrupt(machine, ServiceAction.STOP, ServiceAction.START)
    async with machine.agent() as second:
        with log_lines() as logs:
            machine.systemd.may_finish_stop.set()
            await wait_for(lambda: (unit := second.unit(ONE)) and unit.active_state == "active")
            await wait_for(
                lambda: [line["action"] for line in logs if line["event"] == "Service action"][-1:] == ["start"]
            )
        await wait_for(lambda: '"sequences":{}' in machine.path.read_text())


async def test_an_old_interrupted_request_is_dropped(machine: Machine) -> None:
    await interrupt(machine, ServiceAction.STOP, ServiceAction.START)
    machine.clock.move(MAX_RESUME_AGE + 1)
    with log_lines() as logs:
        async with machine.agent() as second:
            machine.systemd.may_finish_stop.set()
            await wait_for(lambda: (unit := second.unit(ONE)) and unit.active_state == "failed")
    assert [line["action"] for line in logs if line["event"] == "Interrupted request dropped"] == [["stop", "start"]]
    assert machine.systemd.calls.count("StartUnit") == 0


async def test_a_damaged_file_is_ignored_with_a_warning(machine: Machine) -> None:
    machine.path.write_text('{"paused": 7}')
    with log_lines() as logs:
        async with machine.agent() as supervisor:
            assert supervisor.paused_until == {}
    assert [line for line in logs if line["event"] == "Saved state of services not readable"]


async def test_a_pause_that_cannot_be_saved_is_refused(machine: Machine) -> None:
    async with machine.agent() as supervisor:
        machine.path.with_name(".services.json.new").mkdir()
        with pytest.raises(Unavailable):
            await supervisor.pause_restarts([], 60)
        assert supervisor.paused_until == {}


REQUEST = {"units": [ONE], "actions": ["stop", "start"], "began": 1.0}
DROPPED = "Interrupted request dropped"
NOT_READABLE = "Saved state of services not readable"


@pytest.mark.parametrize(
    ("name", "entry", "event"),
    [
        ("sequences", REQUEST | {"actions": ["stop", "freeze"]}, DROPPED),
        ("sequences", REQUEST | {"actions": []}, DROPPED),
        ("sequences", REQUEST | {"units": []}, DROPPED),
        ("sequences", REQUEST | {"units": ["a\0.service"]}, DROPPED),
        ("sequences", REQUEST | {"actions": [{"name": "stop"}]}, NOT_READABLE),
        ("sequences", REQUEST | {"began": 1e300}, NOT_READABLE),
        ("sequences", REQUEST | {"began": float("nan")}, NOT_READABLE),
        ("paused", 1e18, NOT_READABLE),
        ("paused", None, NOT_READABLE),
        ("restarts", [-1e300], NOT_READABLE),
        ("boot", 1, NOT_READABLE),
    ],
)
async def test_an_invalid_entry_is_dropped_and_the_others_stay(name: str, entry: object, event: str) -> None:
    file = MemoryState()
    file.content = {"paused": {ONE: 5.0}, "sequences": {"good": REQUEST}, "of a later version": {"a": 1}}
    file.content.setdefault(name, {})["bad"] = entry
    saved = SavedStateFile(file)
    with log_lines() as logs:
        await saved.load()
    assert saved.state == SavedState(paused={ONE: 5.0}, sequences={"good": InterruptedRequest(**REQUEST)})
    assert [line["event"] for line in logs if "services.json" in line["reason"]] == [event]
