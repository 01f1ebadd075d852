"""What the failed units of another program cost the agent: at a further failure, a daemon-reload, and its start.

A socket with Accept=yes leaves such a unit for each bad connection. The baseline is the same head without them.
"""

import itertools
import statistics
from collections.abc import Callable

from tests.bench.main_process import main_process
from tests.bench.processor_time import processor_time
from tests.bench.sizes import IS_TINY, rounds
from tests.support.booted.unit_files import SLEEP, UnitFiles
from tests.support.heads import Head, Heads
from tests.support.heads.head import UNIT, wait_for

ROUNDS = rounds(5)
FAILED_UNITS = 20 if IS_TINY else 2000
FAILURES = 1 if IS_TINY else 10
"""In each round."""
GROUP = "clusterware-group"
_numbers = itertools.count()


def catch_up(head: Head) -> None:
    """Wait until the agent has handled all signals. It asks systemd before it answers this request."""
    wait_for(lambda: head.api("GET", f"/head/service/{GROUP}").status == 200, "the agent to know the group", 60)


def fail_units(head: Head, count: int) -> None:
    """Let new instances fail."""
    names = [f"connection@{next(_numbers)}" for _ in range(count)]
    assert head.run("systemctl", "start", *names, check=False, timeout=300).returncode


def used_time(head: Head) -> float:
    """Return the milliseconds that the agent has run, once it has caught up."""
    catch_up(head)
    return processor_time(main_process(head, UNIT)) * 1000


def measure(head: Head) -> dict[str, float]:
    """Return the median processor time of each event, in milliseconds."""

    def cost_of(event: Callable[[], object]) -> float:
        before = used_time(head)
        event()
        return used_time(head) - before

    def cost_of_start() -> float:
        head.systemctl("reset-failed", UNIT)  # Otherwise it would reach its start limit.
        head.systemctl("restart", UNIT)
        return used_time(head)

    samples = {
        "a failure": [cost_of(lambda: fail_units(head, 1)) for _ in range(ROUNDS * FAILURES)],
        "a daemon-reload": [cost_of(lambda: head.systemctl("daemon-reload")) for _ in range(ROUNDS)],
        "the agent's start": [cost_of_start() for _ in range(ROUNDS)],
    }
    return {name: statistics.median(costs) for name, costs in samples.items()}


def main() -> None:
    """Print the figures and their ratios."""
    with Heads() as heads:
        head = heads.boot("bench")
        units = UnitFiles(head)
        units.add("connection@", "Type=oneshot\nExecStart=/bin/false")
        units.run(GROUP, "Type=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true")
        part = units.run("database", SLEEP, f"PartOf={GROUP}.service")
        head.start_agent()
        baseline = measure(head)
        head.systemctl("reset-failed")
        for done in range(0, FAILED_UNITS, 100):
            fail_units(head, min(100, FAILED_UNITS - done))
        assert len(head.systemctl("list-units", "--failed", "--no-legend", "connection@*").splitlines()) == FAILED_UNITS
        costs = measure(head)
        head.systemctl("kill", "--signal=KILL", part)
        units.wait_finding(GROUP, part)
    print(f"Processor time without and with {FAILED_UNITS} failed units:")
    for name, cost in costs.items():
        print(f"{name}: baseline {baseline[name]:.1f} ms, with them {cost:.1f} ms, ratio {cost / baseline[name]:.2f}")


if __name__ == "__main__":
    main()
