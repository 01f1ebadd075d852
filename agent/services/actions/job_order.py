"""The order in which a request queues its jobs. systemd orders only those that are queued at the same time."""

import asyncio
from collections.abc import Mapping, Sequence
from graphlib import CycleError, TopologicalSorter

from agent.services.actions.runner import ActionRunner
from agent.systemd.units import JobType


async def order_jobs(runner: ActionRunner, job: JobType | None, units: Sequence[str]) -> dict[str, list[str]]:
    """Return for each unit those of the others whose jobs are queued first. With a cycle there is no order."""
    if len(units) == 1 or job in (None, JobType.RELOAD):
        return {}
    pairs = set[tuple[str, str]]().union(*await asyncio.gather(*map(runner.read_order, units)))
    if job is not JobType.START:  # A restart begins with a stop.
        pairs = {(later, earlier) for earlier, later in pairs}
    upheld = set[tuple[str, str]]()
    if job is JobType.STOP:  # An upholder would start a unit again that stops first. That matters more than After=.
        found = await asyncio.gather(*map(runner.find_upholders, units))
        upheld = {(upholder, name) for name, upholders in zip(units, found, strict=True) for upholder in upholders}
    return _list_predecessors(pairs | upheld, units) or _list_predecessors(upheld, units)


def measure_chains(job: JobType | None, predecessors: Mapping[str, Sequence[str]]) -> dict[str, int]:
    """Return for each unit how many jobs may run in a row until its own has ended."""
    lengths: dict[str, int] = {}
    for name in TopologicalSorter(predecessors).static_order():
        lengths[name] = 1 + max((lengths[other] for other in predecessors[name]), default=0)
    if job and job.is_restart:  # The unit that stops first starts last.
        chained = [one for name, others in predecessors.items() if others for one in (name, *others)]
        lengths |= dict.fromkeys(chained, max(lengths.values(), default=1))
    return lengths


def _list_predecessors(pairs: set[tuple[str, str]], units: Sequence[str]) -> dict[str, list[str]]:
    predecessors: dict[str, list[str]] = {name: [] for name in units}
    for first, second in pairs:
        if first in predecessors and second in predecessors:
            predecessors[second].append(first)
    try:
        TopologicalSorter(predecessors).prepare()
    except CycleError:
        return {}
    return predecessors
