"""What the agent's process holds after many repetitions, also outside Python's heap: `python -m tests.soak.growth`.

The agent is that of the deb, under its unit. Exits with 1 if mappings, descriptors or threads grow.
"""

import argparse
import os
import sys
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from tests.support.booted import packages
from tests.support.booted.installing import dpkg
from tests.support.booted.own_files import OWN_STORE
from tests.support.booted.unit_files import UnitFiles
from tests.support.heads import Head, Heads
from tests.support.heads.cluster import PORT, STATE
from tests.support.heads.head import wait_for

SERVICE = "clusterware-job"
NOISE = {"mappings": 30, "descriptors": 8, "threads": 6}
"""Pools start threads on demand, each with its stack, and a periodic job may have files open."""


class Footprint(NamedTuple):
    mappings: int
    descriptors: int
    threads: int
    resident_kib: int


class Workload:
    """Repeats the daily work of a running agent."""

    def __init__(self, head: Head) -> None:
        self._head = head
        self._units = UnitFiles(head)
        self._units.add(SERVICE, unit="StartLimitIntervalSec=0")
        wait_for(lambda: self._units.row(SERVICE), "the agent to list the service")
        self._token = head.run("cw-headctl", "token", "--lifespan", "1d", "--permissions", "HeadsRead").stdout.strip()
        self._process = Path(f"/proc/{min(head.processes())}")  # A restart of the agent fails the next measurement.

    def fail_service(self) -> None:
        assert self._units.result("start", SERVICE)["result"] == "done"
        self._head.systemctl("kill", "--signal=KILL", SERVICE)
        wait_for(lambda: self._units.row(SERVICE)["active_state"] == "failed", "the agent to see the failure")

    def do_everything(self) -> None:
        head = self._head
        self.fail_service()
        assert self._units.act("restart,stop", SERVICE).status == 200
        options = ("--cacert", f"{STATE}/ca.pem", "-H", f"Authorization: Bearer {self._token}")
        head.run("curl", "-fsS", *options, f"https://{head.address}:{PORT}/heads/down")
        head.write(f"{head.store}/changing.iso", os.urandom(16))
        assert head.api("GET", "/head/files/unused").status == 200
        assert head.api("POST", "/database/clean").status == 200

    def measure_growth(self, step, repetitions: int) -> Footprint:
        """A periodic job starts dozens of threads for a few seconds. So only a growth that lasts counts."""
        before = self._measure()
        for _ in range(repetitions):
            step()
        samples = []

        def is_level() -> bool:
            samples.append(Footprint(*(now - then for now, then in zip(self._measure(), before, strict=True))))
            return not find_leaks(samples[-1])

        with suppress(TimeoutError):
            wait_for(is_level, "idle threads to end", 30)
        return samples[-1]

    def _measure(self) -> Footprint:
        return Footprint(
            mappings=len((self._process / "maps").read_text().splitlines()),
            descriptors=len(os.listdir(self._process / "fd")),
            threads=len(os.listdir(self._process / "task")),
            resident_kib=int((self._process / "statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") // 1024,
        )


def find_leaks(growth: Footprint) -> dict[str, int]:
    return {name: getattr(growth, name) for name, noise in NOISE.items() if getattr(growth, name) > noise}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--failures", type=int, default=2000, help="as many again fill the caches first")
    failures = parser.parse_args().failures
    with Heads(installed=False, checks_answers=False) as run:
        head = run.boot()
        dpkg(head, packages.current())
        head.start_agent(OWN_STORE)
        workload = Workload(head)
        print(f"Growth in the warm-up: {workload.measure_growth(workload.fail_service, failures)}", flush=True)
        growth = workload.measure_growth(workload.fail_service, failures)
    print(f"Growth in {failures} more failures of a service: {growth}")
    return 1 if find_leaks(growth) else 0


if __name__ == "__main__":
    sys.exit(main())
