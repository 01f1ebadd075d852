"""The cases of `bench_cluster`: each does one thing to live heads and says what came of it."""

import signal
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from tests.heads.stolen_credentials import StolenCredentials
from tests.simulator.soak import percentile
from tests.support.heads.cluster import ETCD, Cluster, everywhere, wait_for_etcd
from tests.support.heads.head import Head, wait_for
from tests.support.heads.watching import Watched, watching
from tests.support.heads.writing import Written, missing, remove, writing

TIMEOUT = 60.0
"""Seconds after which a case is given up."""
STEADY_WRITES = 10
"""So many writes show that a head can write. A single one may have been committed before the fault."""


class Row(NamedTuple):
    """One line of the table."""

    case: str
    figure: str
    goal: str


Case = Callable[[Cluster, int], Iterator[Row]]
"""Given a cluster that is well and how often to repeat what is cheap to repeat; leaves it well."""


def spread(values: Sequence[float]) -> str:
    """Describe some seconds. A 99th percentile needs at least 100 of them."""
    p99 = f"p99 {percentile(values, 99):.2f} s, " if len(values) >= 100 else ""
    return f"p50 {statistics.median(values):.2f} s, {p99}max {max(values):.2f} s of {len(values)}"


def power_off(cluster: Cluster, rounds: int) -> Iterator[Row]:
    """Power-off of a head in turn."""
    yield from _deaths(cluster, rounds, "power-off", cluster.run.power_off, cluster.run.power_on)


def killed_for_good(cluster: Cluster, rounds: int) -> Iterator[Row]:
    """An agent killed -9 and kept from restarting, each head in turn."""
    yield from _deaths(cluster, rounds, "agent killed -9 permanently", Head.kill_for_good, Head.revive)


def _deaths(
    cluster: Cluster, rounds: int, what: str, kill: Callable[[Head], None], revive: Callable[[Head], None]
) -> Iterator[Row]:
    took: dict[str, list[float]] = {"": [], " (etcd's leader)": []}
    for number in range(rounds):
        gone = cluster.heads[number % len(cluster.heads)]
        leads = cluster.etcd_leader() is gone
        rest = cluster.others(gone)
        with watching(rest) as seen:
            since = time.monotonic()
            kill(gone)
            found = seen.took(rest, gone.uid, "down", since, TIMEOUT)
            _check_still_up(seen, rest, since)
        took[" (etcd's leader)" if leads else ""] += found
        revive(gone)
        cluster.settled(seconds=TIMEOUT)
    for who, found in took.items():
        if found:
            goal = "<= 9 s" if who and what == "power-off" else "p50 <= 5.5 s, p99 <= 6.5 s"
            yield Row(f"{what}{who}: down on every other", spread(found), goal)


def clean_stop(cluster: Cluster, rounds: int) -> Iterator[Row]:
    """A clean stop, and the start after it."""
    stops: list[float] = []
    for number in range(rounds):
        gone = cluster.heads[number % len(cluster.heads)]
        rest = cluster.others(gone)
        with watching(rest) as seen:
            since = time.monotonic()
            gone.stop_agent()
            stops += seen.took(rest, gone.uid, "down", since, TIMEOUT)
            _check_still_up(seen, rest, since)
        gone.systemctl("start", "clusterware-head-agent.socket", "clusterware-head-agent.service")
        cluster.settled()
    yield Row("clean stop: down on every other", spread(stops), "<= 1 s")


def _check_still_up(seen: Watched, running: Sequence[Head], since: float) -> None:
    false_alarms = seen.said(["down"], since, of=[head.uid for head in running])
    assert not false_alarms, f"a running head was reported as down: {false_alarms}"


def removal(cluster: Cluster, rounds: int) -> Iterator[Row]:
    """A live head removed, whose certificate and token a stranger tries on all others over open connections."""
    took = []
    thief = cluster.run.host("thief")
    for number in range(rounds):
        gone = cluster.heads[number % len(cluster.heads)]
        rest = cluster.others(gone)
        with tempfile.TemporaryDirectory() as directory:
            stolen = StolenCredentials.of(gone, cluster, thief, Path(directory))
            if not stolen.opens_everything():
                raise RuntimeError("cannot measure a removal: what was stolen opened nothing before it")
            since = time.monotonic()
            with ThreadPoolExecutor(1) as pool:  # The request also waits until etcd has removed the member.
                removed = pool.submit(rest[0].api, "DELETE", f"/head/{gone.uid}")
                wait_for(stolen.opens_nothing, "the removed head to be shut out", TIMEOUT)
                took.append(time.monotonic() - since)
                assert removed.result().status == 200, removed.result()
            stolen.close()
        cluster.heads.remove(gone)
        cluster.settled()
        gone.run("cw-headctl", "join", "--force", *cluster.invitation(rest[0]))
        cluster.heads.append(gone)
        cluster.settled()
    yield Row("removal: token, certificate, open connections dead everywhere", spread(took), "<= 1 s")


def leader_killed(cluster: Cluster, rounds: int) -> Iterator[Row]:
    """etcd's leader killed -9 while all heads write."""
    gaps: list[float] = []
    for _ in range(rounds):
        leader = cluster.etcd_leader()
        with writing(cluster.heads) as done:
            wait_for_writes(done)
            since = time.monotonic()
            leader.signal(signal.SIGKILL, ETCD)
            wait_for_writes(done)
            # systemd starts the member again, and its return may interrupt the writes once more.
            wait_for_etcd(leader, "maintenance/status")
            wait_for_writes(done)
            until = time.monotonic()
        gaps += [written.longest_gap(since, until) for written in done]
        cluster.settled()
        check_no_write_lost(done)
        remove(cluster.heads[0], done)
    yield Row("etcd's leader killed -9: longest time without a write, each head", spread(gaps), "<= 3 s")


def wait_for_writes(done: Sequence[Written], timeout: float = TIMEOUT) -> None:
    """Wait until each head writes. Raises TimeoutError, because a gap that has not ended has no length."""
    goals = [(written, len(written.moments) + STEADY_WRITES) for written in done]
    wait_for(lambda: all(len(written.moments) >= goal for written, goal in goals), "each head to write", timeout)


def check_no_write_lost(done: Sequence[Written], timeout: float = TIMEOUT) -> None:
    """Raise TimeoutError unless each head gets all acknowledged writes."""
    heads = [written.head for written in done]
    everywhere(heads, lambda head: not missing(head, done), "all acknowledged writes", timeout)
