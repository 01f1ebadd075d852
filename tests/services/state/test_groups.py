"""Which failed parts a group has, what they mean for it, and what the units of other programs cost."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from agent.services.state.facts import ServiceFacts
from agent.services.state.row import to_service
from agent.systemd.unit_tracker import UnitTracker
from agent.systemd.units import Unit, UnitChanged, UnitEvent
from tests.support.systemd.fake_systemd import FakeSystemd
from tests.support.systemd.private_bus import PrivateBus
from tests.support.systemd.unit_specs import Behaviour, Spec

pytestmark = pytest.mark.release

GROUP = "our-group.service"
A = "a.service"
B = "b.service"
INNER = "inner.service"
ENABLED = "our-enabled.service"
EMPTY = Spec(Behaviour.ONE_SHOT)
PART = Spec(part_of=GROUP)
BOUND = Spec(binds_to=GROUP)
CLIENT = Spec(binds_to=GROUP, after=GROUP)
WELL = ("ready", "ok")
DEGRADED = ("ready", "warning")
BROKEN = ("unhealthy", "failed")


@dataclass
class Machine:
    """A systemd, and the tracker of its units `our-*`."""

    systemd: FakeSystemd
    tracker: UnitTracker
    events: list[UnitEvent]

    async def start(self, specs: dict[str, Spec]) -> None:
        for name, spec in specs.items():
            self.systemd.install(name, spec, "enabled" if name == ENABLED else "")
        self.systemd.reload()
        await self.catch_up()
        for name in specs:
            await self.systemd.ended(self.systemd.start(name))
        await self.catch_up()

    async def catch_up(self) -> None:
        assert self.tracker.systemd is not None
        await self.tracker.systemd.version()  # The answer follows all earlier signals.
        await self.tracker.wait_until_current()

    async def verdict(self) -> tuple[str, str]:
        await self.catch_up()
        row = to_service(ServiceFacts(self.tracker.units[GROUP]))
        return row.state, row.level


@pytest.fixture
async def machine(tmp_path: Path) -> AsyncIterator[Machine]:
    bus = PrivateBus(tmp_path)
    bus.start()
    machine = Machine(FakeSystemd(bus), UnitTracker(bus.address), [])
    await machine.systemd.connect()
    machine.tracker.select_units(["our-*.service"])
    running = asyncio.create_task(machine.tracker.run(machine.events.append))
    await machine.tracker.connected.wait()
    yield machine
    running.cancel()
    await asyncio.wait([running])
    await machine.systemd.close()
    bus.stop()


CASES = {
    "the only daemon": ({A: PART, GROUP: replace(EMPTY, wants=A)}, BROKEN),
    "optional": ({A: PART, B: PART}, DEGRADED),
    "required": ({A: PART, B: PART, GROUP: replace(EMPTY, requires=A)}, BROKEN),
    "bound in both directions": ({A: BOUND, B: PART, GROUP: replace(EMPTY, binds_to=A)}, BROKEN),
    "instance": ({"a@1.service": PART, B: PART}, BROKEN),
    "bound": ({A: BOUND, B: BOUND}, DEGRADED),
    "client": ({A: CLIENT}, WELL),
    "wanted, and starts later": ({A: CLIENT, GROUP: replace(EMPTY, wants=A)}, BROKEN),
    "required, and starts later": ({A: CLIENT, GROUP: replace(EMPTY, requires=A)}, BROKEN),
    "only a client runs": ({A: PART, B: CLIENT}, BROKEN),
    "the other part has no daemon": ({A: PART, B: replace(EMPTY, part_of=GROUP)}, BROKEN),
    "the other part is supervised": ({A: PART, "our-b.service": PART}, DEGRADED),
    "supervised": ({ENABLED: PART}, WELL),
    "in the patterns, but disabled": ({"our-a.service": PART}, BROKEN),
    "in the patterns, but static": ({"our-a.service": replace(PART, install=False)}, BROKEN),
    "in a supervised group": (
        {A: Spec(part_of="our-b.service"), "our-b.service": replace(EMPTY, part_of=GROUP)},
        WELL,
    ),
    "required through a nested group": (
        {
            A: Spec(part_of=INNER),
            B: PART,
            INNER: replace(EMPTY, part_of=GROUP, requires=A),
            GROUP: replace(EMPTY, requires=INNER),
        },
        BROKEN,
    ),
    "cycle": ({A: PART, GROUP: replace(EMPTY, part_of=A)}, BROKEN),
    "the unit has its own daemon": ({A: PART, GROUP: Spec()}, WELL),
}


@pytest.mark.parametrize("case", CASES)
async def test_the_state_of_a_group_after_the_first_unit_has_failed(machine: Machine, case: str) -> None:
    specs, expected = CASES[case]
    await machine.start({GROUP: EMPTY} | specs)
    assert await machine.verdict() == WELL
    machine.systemd.kill(next(iter(specs)))
    assert await machine.verdict() == expected
    machine.systemd.reload()
    assert await machine.verdict() == expected


async def test_a_group_follows_its_other_parts_and_finds_a_new_one(machine: Machine) -> None:
    systemd = machine.systemd
    await machine.start({GROUP: EMPTY, A: PART})
    systemd.kill(A)
    assert await machine.verdict() == BROKEN
    systemd.install(B, PART)
    await systemd.ended(systemd.start(B))
    assert await machine.verdict() == DEGRADED
    await systemd.ended(systemd.stop(B))
    assert await machine.verdict() == BROKEN


async def test_an_instance_that_fails_in_a_requested_stop_does_not_fail_its_group(machine: Machine) -> None:
    systemd = machine.systemd
    instance = "a@1.service"
    await machine.start({GROUP: EMPTY, instance: replace(PART, behaviour=Behaviour.SULKING)})
    await systemd.ended(systemd.stop(instance))
    assert await machine.verdict() == WELL
    systemd.reload()
    assert await machine.verdict() == WELL
    await systemd.ended(systemd.start(instance))
    systemd.kill(instance)
    assert await machine.verdict() == BROKEN


BINDINGS = {
    "crash": ("", "kill b, stop a", BROKEN),
    "crash and restart by systemd": ("", "kill b, auto_restart b, stop a", BROKEN),
    "crash and start": (B, "kill b, start b, stop a", BROKEN),
    "crash further down": ("", "kill inner, stop b, stop a", BROKEN),
    "stop of the part": (B, "stop a", WELL),
    "ordered stop of both": (B, "stop a, stop b", WELL),
    "unordered stop of both": ("", "stop b, stop a", WELL),
    "stop after an old crash": (B, "kill b, stop a, auto_restart b, start a, stop a", WELL),
    "stop of both after an old crash": ("", "kill b, stop a, auto_restart b, start a, stop b, stop a", WELL),
}
"""After= of the part a, which is bound to b; what happens; the verdict. The fake does not propagate a stop."""


@pytest.mark.parametrize("case", BINDINGS)
async def test_the_stop_of_a_part_is_no_excuse_if_its_bound_unit_has_crashed(machine: Machine, case: str) -> None:
    after, steps, expected = BINDINGS[case]
    systemd = machine.systemd
    part = Spec(Behaviour.SULKING, part_of=GROUP, binds_to=B, after=after)
    await machine.start({GROUP: EMPTY, INNER: Spec(binds_to=B), B: Spec(Behaviour.SULKING, binds_to=INNER), A: part})
    for verb, name in map(str.split, steps.split(",")):
        if verb == "auto_restart":
            await systemd.auto_restart(f"{name}.service")
        elif job := getattr(systemd, verb)(f"{name}.service"):
            await systemd.ended(job)
    assert await machine.verdict() == expected


async def test_a_new_part_that_announces_its_own_end_has_failed(machine: Machine) -> None:
    await machine.start({GROUP: EMPTY})
    await machine.start({A: PART})
    machine.systemd.give_up(A)
    assert await machine.verdict() == BROKEN


async def test_a_group_that_starts_after_the_failure_has_the_failed_part(machine: Machine) -> None:
    machine.systemd.install(GROUP, EMPTY)
    await machine.start({A: PART})
    machine.systemd.kill(A)
    await machine.catch_up()
    await machine.systemd.ended(machine.systemd.start(GROUP))
    assert await machine.verdict() == BROKEN


async def test_a_part_that_is_starting_keeps_its_group_ready(machine: Machine) -> None:
    systemd = machine.systemd
    systemd.may_finish_start.set()
    await machine.start({GROUP: EMPTY, A: PART, B: replace(PART, behaviour=Behaviour.SLOW)})
    systemd.kill(A)
    await systemd.ended(systemd.stop(B))
    systemd.may_finish_start.clear()
    systemd.start(B)
    assert await machine.verdict() == DEGRADED


async def test_a_signal_during_a_read_is_newer_than_its_result(machine: Machine) -> None:
    systemd = machine.systemd
    await machine.start({GROUP: EMPTY, A: PART, B: PART})
    # The first list has the groups, the second one their parts, and the third one the failed parts.
    lists = iter([None, None, lambda: systemd.exit(B)])

    def on_list() -> None:
        if step := next(lists):
            step()
        else:
            systemd.before["ListUnitsByPatterns"] = on_list

    systemd.before["ListUnitsByPatterns"] = on_list
    machine.events.clear()
    systemd.kill(A)
    assert await machine.verdict() == BROKEN
    assert not any(event.unit.has_running_part for event in machine.events if isinstance(event, UnitChanged))


@pytest.mark.parametrize("suffix", ["service", "timer"])
async def test_the_failure_of_another_unit_reads_none_of_the_earlier_ones(machine: Machine, suffix: str) -> None:
    others = [f"other@{number}.{suffix}" for number in range(4)]
    await machine.start({GROUP: EMPTY, A: PART} | dict.fromkeys(others, Spec()))
    for name in others:
        machine.systemd.asked.clear()
        machine.systemd.kill(name)
        await machine.catch_up()
        assert machine.systemd.asked <= {GROUP, A, name}


async def test_a_reload_reads_no_failed_service_of_another_program(machine: Machine) -> None:
    await machine.start({GROUP: EMPTY, A: Spec(), B: Spec()})
    machine.systemd.kill(A)
    machine.systemd.kill(B)
    machine.systemd.uninstall(B)
    machine.systemd.asked.clear()
    machine.systemd.reload()
    await machine.catch_up()
    assert machine.systemd.asked == {GROUP}


@pytest.mark.parametrize(("name", "alias"), [("our-a.service", ""), (A, "our-a.service")])
async def test_a_masked_requirement_is_found_from_the_unit_that_needs_it(
    machine: Machine, name: str, alias: str
) -> None:
    await machine.start({B: Spec(), name: Spec(requires=B, alias=alias)})
    assert machine.tracker.units[name].is_startable
    machine.systemd.mask(B)
    machine.systemd.reload()
    await machine.catch_up()
    assert machine.tracker.units[name].unloadable == Unit(B, load_state="masked", file_state="masked")


EXITS = {
    "the only daemon": ("stop b, exit a", BROKEN),
    "both daemons": ("exit a, exit b", BROKEN),
    "one of two daemons": ("exit a", WELL),
    "a stop of the last one": ("exit a, stop b", WELL),
    "only stops": ("stop a, stop b", WELL),
    "a new start": ("stop b, exit a, start a", WELL),
    "a new start and a stop": ("stop b, exit a, start a, stop a", WELL),
    "the start of another one": ("stop b, exit a, start b", WELL),
    "a stop of the group": ("stop b, exit a, stop our-group", ("stopped", "ok")),
}


@pytest.mark.parametrize("is_unloaded", [False, True])
@pytest.mark.parametrize("case", EXITS)
async def test_a_group_is_unhealthy_if_its_last_daemon_has_exited(
    machine: Machine, case: str, *, is_unloaded: bool
) -> None:
    steps, expected = EXITS[case]
    systemd = machine.systemd
    for name in (A, B):  # The fake keeps only an enabled unit loaded.
        systemd.install(name, PART, "" if is_unloaded else "enabled")
        await systemd.ended(systemd.start(name))
    await machine.start({GROUP: EMPTY})
    for verb, name in map(str.split, steps.split(",")):
        if job := getattr(systemd, verb)(f"{name}.service"):
            await systemd.ended(job)
        systemd.unload(f"{name}.service")
        await machine.catch_up()
    assert await machine.verdict() == expected
    systemd.reload()
    assert await machine.verdict() == expected


@pytest.mark.parametrize(
    ("spec", "verb", "expected"),
    [(PART, "exit", BROKEN), (PART, "stop", WELL), (replace(EMPTY, part_of=GROUP), "exit", WELL)],
)
async def test_timestamps_show_an_exit_that_was_not_signalled(
    machine: Machine, spec: Spec, verb: str, expected: tuple[str, str]
) -> None:
    systemd = machine.systemd
    systemd.install(A, spec, "enabled")
    await systemd.ended(systemd.start(A))
    if job := getattr(systemd, verb)(A):
        await systemd.ended(job)
    await machine.start({GROUP: EMPTY})
    assert await machine.verdict() == expected


async def test_the_advice_for_an_unloaded_daemon_is_a_start_and_a_restart_of_the_group_forgets_it(
    machine: Machine,
) -> None:
    systemd = machine.systemd
    await machine.start({A: PART, GROUP: EMPTY})
    systemd.exit(A)
    systemd.unload(A)
    assert await machine.verdict() == BROKEN
    assert to_service(ServiceFacts(machine.tracker.units[GROUP])).command == f"systemctl start {A}"
    await systemd.ended(systemd.stop(GROUP))
    await systemd.ended(systemd.start(GROUP))
    assert await machine.verdict() == WELL
