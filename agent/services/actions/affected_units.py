"""The other units to which systemd passes on a job. Its own result says nothing about them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping

from msgspec import Struct

from agent.base.advice import Message, Text, command, operands
from agent.base.errors import TimedOut
from agent.base.service_names import short_name
from agent.services.state.unit_status import has_lost_process, join_short_names
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import JobType, Unit, UnitDetails

MAX_UNITS = 100
"""The most units whose relations are read."""
_POLL_INTERVAL = 0.2
"""Seconds. The agent gets no signals about units that are not its services."""
_SETTLE = 1.0
"""Seconds for which such a unit is given to fail. A client can watch the others itself."""


class AffectedUnits(Struct, frozen=True):
    """The units that a job reaches, as they were before it."""

    verb: JobType
    running: Mapping[str, Unit] = {}
    """Those that run, and are stopped, restarted or reloaded with it."""
    started: tuple[str, ...] = ()
    """Its parts and requirements that are started with it."""
    wanted: tuple[str, ...] = ()
    """The others that are started with it. They may fail."""

    @property
    def names(self) -> tuple[str, ...]:
        """The units on which the result depends."""
        return (*self.running, *self.started)


class Outcome(Struct, frozen=True):
    """What has become of the affected units."""

    failure: Text = ""
    culprits: tuple[str, ...] = ()
    note: Text = ""
    """About the units that may fail."""


async def find_affected(manager: SystemdUnitManager, verb: JobType, unit: str, details: UnitDetails) -> AffectedUnits:
    """Find the units that a job will reach, also through others. Raises AgentError."""
    known = {unit: details}

    async def follow(relation: Callable[[UnitDetails], Collection[str]]) -> list[str]:
        found = [unit]
        for name in found:  # It grows meanwhile.
            if name not in known and len(known) < MAX_UNITS:
                known[name] = await manager.read_details(name)
            found += [other for other in relation(known.get(name, UnitDetails())) if other not in found]
        return found[1:]

    running = await manager.read_units(await follow(lambda one: _passes_on(verb, one)))
    starts = details.also_starts if verb in (JobType.START, JobType.RESTART) else ()
    needed = await follow(lambda one: [name for name in (*one.parts, *one.requires) if name in starts])
    return AffectedUnits(verb, running, tuple(needed), tuple(name for name in starts if name not in needed))


def _passes_on(verb: JobType, details: UnitDetails) -> tuple[str, ...]:
    return {
        JobType.START: (),
        JobType.STOP: tuple(dict.fromkeys((*details.also_stops, *details.stop_propagated_to))),
        JobType.RESTART: details.also_stops,
        JobType.RELOAD: details.also_reloads,
    }[verb]


async def wait_for_outcome(
    manager: SystemdUnitManager, affected: AffectedUnits, timeout: float, is_followed: Callable[[str], object]
) -> Outcome:
    """Wait until the jobs of the units have ended, and judge their states. Raises AgentError, also TimedOut."""
    deadline = asyncio.get_running_loop().time() + timeout
    while busy := await manager.find_busy(affected.names):
        if asyncio.get_running_loop().time() >= deadline:
            raise TimedOut(f"it has reached {join_short_names(busy)} too, which has not finished. systemd continues")
        await asyncio.sleep(_POLL_INTERVAL)
    if affected.verb is not JobType.STOP and not all(map(is_followed, affected.names)):
        await asyncio.sleep(_SETTLE)
    return judge(affected, await manager.read_units((*affected.names, *affected.wanted)))


def judge(affected: AffectedUnits, now: Mapping[str, Unit]) -> Outcome:
    """Compare the units with what the job should lead to. `now` lacks those that systemd has unloaded. Pure."""
    faults = {
        name: fault
        for name in affected.names
        if (fault := _find_fault(affected.verb, affected.running.get(name), now.get(name, Unit(name))))
    }
    if faults:
        what = ", ".join(f"{short_name(name)} {fault}" for name, fault in faults.items())
        look = command("systemctl", "status", *operands(*faults))
        return Outcome(Message("the {} has reached other units: {}. Run: {}", affected.verb, what, look), tuple(faults))
    failed = [name for name in affected.wanted if name in now and _has_failed(now[name])]
    return Outcome(note=f"{join_short_names(failed)}, which it does not require, has failed" if failed else "")


def _find_fault(verb: JobType, before: Unit | None, now: Unit) -> str:
    if verb is JobType.STOP:
        return "" if now.has_ended else "still runs"
    if _has_failed(now) or has_lost_process(now):
        return "has failed"
    if now.has_ended and before is not None and before.is_active:
        return "is down now"
    return "could not reload" if verb is JobType.RELOAD and now.reload_result != "success" else ""


def _has_failed(unit: Unit) -> bool:
    return (unit.active_state == "failed" and not unit.job_id) or unit.sub_state.startswith("auto-restart")
