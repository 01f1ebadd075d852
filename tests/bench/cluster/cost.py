"""The CPU and memory of an agent at rest: alone, and as one of fifteen."""

from __future__ import annotations

import statistics
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from agent.app.composition import FIRST_BACKUP_DELAY
from tests.bench.cluster.cases import Row
from tests.support.heads import Head, Heads
from tests.support.heads.cluster import STATE, Cluster, everywhere

MANY = 15
WINDOW = 60.0
"""Seconds over which CPU is measured."""


def cpu(head: Head) -> float:
    """Return the CPU seconds of the agent's threads, from schedstat (proc(5)). Clock ticks are too coarse."""
    (pid,) = head.processes()
    threads = Path(f"/proc/{pid}/task").iterdir()
    return sum(int((thread / "schedstat").read_text().split()[0]) for thread in threads) / 1e9


def resident(head: Head) -> float:
    """The agent's resident memory in MiB."""
    (pid,) = head.processes()
    return int(Path(f"/proc/{pid}/status").read_text().split("VmRSS:")[1].split()[0]) / 1024


def at_rest(heads: Sequence[Head]) -> tuple[list[float], list[float]]:
    """Share of one CPU, and MiB, of each head's agent."""
    before = [cpu(head) for head in heads]
    since = time.monotonic()
    time.sleep(WINDOW)
    took = time.monotonic() - since
    return [(cpu(head) - was) / took for head, was in zip(heads, before, strict=True)], [resident(h) for h in heads]


def cost(heads: Heads) -> Iterator[Row]:
    """Measure a single head and a cluster of fifteen at the same time, after each head has made its first backup."""
    machines = heads.boot_all(*(f"c{number:02}" for number in range(MANY + 1)))
    try:
        single, cluster = Cluster(heads), Cluster(heads)
        single.start(machines[:1])
        cluster.start(machines[1:])
        cluster.settled(seconds=120)
        assert single.well(machines[0])
        everywhere(
            machines, lambda head: any(head.path(f"{STATE}/backups").glob("*.db")), "a backup", 2 * FIRST_BACKUP_DELAY
        )
        (alone, *shares), (small, *sizes) = at_rest(machines)
    finally:
        heads.shut_down_all(machines)
    yield Row(
        f"{MANY} heads at rest: CPU of each agent",
        f"median {statistics.median(shares):.2%}, max {max(shares):.2%} (alone {alone:.2%})",
        "<= 1 %",
    )
    yield Row(
        f"{MANY} heads at rest: RSS of each agent",
        f"median {statistics.median(sizes):.1f} MiB, max {max(sizes):.1f} MiB (alone {small:.1f} MiB)",
        "alone + 2 MiB",
    )
