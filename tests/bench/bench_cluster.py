"""How live heads take faults: three heads with the default heartbeat, then fifteen at rest and at work.

A row a case: what was measured, and the goal. Times run from the moment of the fault. From the environment: ROUNDS,
how often what is cheap is repeated, and CASES, words of which the names of the cases to run contain one. The heads'
disks are in memory: on real ones every write to etcd costs an fsync more. Nothing else should run beside it.
"""

import os
from collections.abc import Iterable

from tests.bench.cluster import cases, endpoints
from tests.bench.cluster.cases import Case, Row
from tests.bench.cluster.cost import MANY, cost
from tests.bench.sizes import rounds
from tests.support.heads import Heads
from tests.support.heads.cluster import Cluster

ROUNDS = rounds(3)
WANTED = os.environ.get("CASES", "").split()

OF_THREE: tuple[Case, ...] = (
    cases.power_off,
    cases.killed_for_good,
    cases.clean_stop,
    cases.removal,
    cases.leader_killed,
)


def main() -> None:
    """Print the table."""
    names = [case.__name__ for case in (*OF_THREE, cost, endpoints.endpoints)]
    for word in WANTED:
        assert any(word in name for name in names), f"there is no case {word}. There are: {', '.join(names)}"
    with Heads() as heads:
        _run(heads, 3, OF_THREE)
        if _wanted("cost"):
            _print(f"{MANY} heads", cost(heads))
        if _wanted("endpoints"):
            _print(f"{endpoints.MANY} heads", endpoints.endpoints(heads))


def _run(heads: Heads, count: int, chosen: Iterable[Case]) -> None:
    """Form a cluster, and run each case that is wanted on it."""
    wanted = [case for case in chosen if _wanted(case.__name__)]
    if not wanted:
        return
    cluster = Cluster(heads)
    machines = heads.boot_all(*(f"of{count}-{number}" for number in range(1, count + 1)))
    cluster.start(machines)
    cluster.settled()
    for case in wanted:
        _print(f"{count} heads", case(cluster, ROUNDS))
        cluster.repair()
        cluster.settled()
    heads.shut_down_all(machines)


def _wanted(name: str) -> bool:
    return not WANTED or any(word in name for word in WANTED)


def _print(where: str, rows: Iterable[Row]) -> None:
    for row in rows:
        print(f"{where}: {row.case}: {row.figure} (goal: {row.goal})", flush=True)


if __name__ == "__main__":
    main()
