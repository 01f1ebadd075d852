"""The CPU and memory of an agent at rest: alone, and as one of fifteen."""

import statistics
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from agent.database.build import FIRST_BACKUP_DELAY
from tests.bench.cluster.cases import Row
from tests.bench.main_process import main_process
from tests.bench.processor_time import processor_time
from tests.bench.sizes import IS_TINY
from tests.support.heads import Head, Heads
from tests.support.heads.cluster import Cluster

MANY = 2 if IS_TINY else 15
WINDOW = 0.5 if IS_TINY else 60.0
"""Seconds over which CPU is measured."""


def cpu(head: Head) -> float:
    """Return the CPU seconds that the agent has used."""
    pid = main_process(head)
    return processor_time(pid)


def resident(head: Head) -> float:
    """The agent's resident memory in MiB."""
    pid = main_process(head)
    return int(Path(f"/proc/{pid}/status").read_text().split("VmRSS:")[1].split()[0]) / 1024


def at_rest(heads: Sequence[Head]) -> tuple[list[float], list[float]]:
    """Share of one CPU, and MiB, of each head's agent."""
    before = [cpu(head) for head in heads]
    since = time.monotonic()
    time.sleep(WINDOW)
    took = time.monotonic() - since
    return [(cpu(head) - was) / took for head, was in zip(heads, before, strict=True)], [resident(h) for h in heads]


def cost(heads: Heads) -> Iterator[Row]:
    """Measure two single heads and a cluster of fifteen at the same time, after each head has made its first backup.

    The single head on etcd shows what the other fourteen heads cost. The one on SQLite has never used TLS or etcd.
    """
    machines = heads.boot_all(*(f"c{number:02}" for number in range(MANY + 2)))
    try:
        sqlite, etcd, cluster = Cluster(heads), Cluster(heads), Cluster(heads)
        sqlite.start(machines[:1])
        etcd.start(machines[1:2])
        machines[1].run("cw-headctl", "token", "--join")  # The first token moves the records to etcd.
        cluster.start(machines[2:])
        cluster.settled(seconds=120)
        assert sqlite.well(machines[0])
        etcd.settled()
        for head in machines:  # An agent puts its first backup off for an hour if the joins have delayed its database.
            head.run("cw-headctl", "database", "backup")
        if not IS_TINY:
            time.sleep(FIRST_BACKUP_DELAY)
        (alone, _, *shares), (on_sqlite, on_etcd, *sizes) = at_rest(machines)
        cluster.settled()  # Heads that have lost each other would be cheap.
    finally:
        heads.shut_down_all(machines)
    yield Row(
        f"{MANY} heads at rest: CPU of each agent",
        f"median {statistics.median(shares):.2%}, max {max(shares):.2%} (alone {alone:.2%})",
        "<= 1 %",
    )
    for engine, baseline in (("etcd", on_etcd), ("SQLite", on_sqlite)):
        more = [size - baseline for size in sizes]
        yield Row(
            f"{MANY} heads at rest: RSS of each agent above a single head on {engine} ({baseline:.1f} MiB)",
            f"median {statistics.median(more):.2f} MiB, max {max(more):.2f} MiB",
            "-",
        )
