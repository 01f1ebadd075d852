"""The start, memory and CPU of an idle agent on a booted head, against a process that does nothing.

The baseline imports the same libraries, listens on a Unix socket and waits. Both are started in turn and told apart
by nothing but what they do. Ratios are of medians over interleaved rounds.
"""

import os
import statistics
import time

from tests.bench.main_process import main_process
from tests.bench.processor_time import processor_time
from tests.bench.sizes import IS_TINY, rounds
from tests.support.agents.daemon import ROOT, read_allocator_settings
from tests.support.heads import Head, Heads
from tests.support.heads.layers import PYTHON

ROUNDS = rounds(15)
IDLE = 0.5 if IS_TINY else float(os.environ.get("IDLE", "30"))
"""Seconds over which idle CPU is measured."""

BASELINE = """\
import sys, time
sys.path.insert(0, "/usr/lib/clusterware-head-agent/lib")
import aiohttp.web, aiosqlite, structlog, msgspec, jwt, pydbus, systemd.daemon, systemd.journal, sqlite3, asyncio
from gi.repository import Gio, GLib
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
async def main():
    server = await asyncio.start_unix_server(lambda r, w: None, "/run/baseline.sock")
    systemd.daemon.notify("READY=1")
    await asyncio.sleep(3600)
asyncio.run(main())
"""

UNITS = {
    "bench-baseline": f"{PYTHON} -I /usr/local/lib/baseline.py",
    "bench-agent": "/usr/sbin/clusterware-head-agent --config /etc/bench.ini",
}
CONFIG = """\
[head]
uid = benchbenchbenchbenchbenchbench00
[api]
listen = 127.0.0.1:52399
socket = /run/bench.sock
drain = 0s
[state]
directory = /var/lib/bench
"""


def prepare(head: Head) -> None:
    """Two services that systemd times from exec to READY."""
    head.write("/usr/local/lib/baseline.py", BASELINE)
    head.write("/etc/bench.ini", CONFIG)
    for name, command in UNITS.items():
        head.write(f"/etc/systemd/system/{name}.service", f"[Service]\nType=notify\nExecStart={command}\n")
    allocator = " ".join(f"{name}={value}" for name, value in read_allocator_settings(ROOT).items())
    head.write("/etc/systemd/system/bench-agent.service.d/allocator.conf", f"[Service]\nEnvironment={allocator}\n")
    head.systemctl("daemon-reload")


def start(head: Head, unit: str) -> float:
    """Seconds from exec to READY, by systemd's own clock."""
    head.systemctl("start", unit)
    begun, ready = (
        int(head.show(unit, name)) for name in ("ExecMainStartTimestampMonotonic", "ActiveEnterTimestampMonotonic")
    )
    return (ready - begun) / 1e6


def resident(head: Head, unit: str) -> float:
    """Resident memory in MiB."""
    pid = head.show(unit, "MainPID")
    status = head.run("cat", f"/proc/{pid}/status").stdout
    return int(status.split("VmRSS:")[1].split()[0]) / 1024


def cpu(head: Head, unit: str) -> float:
    """The CPU seconds that the service has used."""
    pid = main_process(head, f"{unit}.service")
    return processor_time(pid)


def main() -> None:
    """Print the figures and their ratios."""
    took: dict[str, list[float]] = {unit: [] for unit in UNITS}
    memory: dict[str, list[float]] = {unit: [] for unit in UNITS}
    with Heads() as heads:
        head = heads.boot("bench")
        prepare(head)
        for round_ in range(ROUNDS + 1):
            for unit in UNITS:
                seconds = start(head, unit)
                time.sleep(0.5)
                if round_:  # the first makes certificates and fills caches
                    took[unit].append(seconds)
                    memory[unit].append(resident(head, unit))
                head.systemctl("stop", unit)
        head.systemctl("start", "bench-agent")
        time.sleep(0 if IS_TINY else 3)
        before = cpu(head, "bench-agent")
        time.sleep(IDLE)
        idle = (cpu(head, "bench-agent") - before) / IDLE
        # A hung agent would be idle, too.
        head.run("cw-headctl", "--socket", "/run/bench.sock", "heads", "ls")
    _row("exec to READY, s", took, "1.3")
    _row("resident memory, MiB", memory, "1.25")
    print(f"idle CPU over {IDLE:.0f} s: {idle:.3%} (goal: under 0.15 %)")


def _row(what: str, values: dict[str, list[float]], goal: str) -> None:
    baseline, agent = (statistics.median(values[unit]) for unit in UNITS)
    ratio = agent / baseline
    print(f"{what}: baseline {baseline:.3f}, agent {agent:.3f}, ratio {ratio:.2f} (goal: at most {goal})")


if __name__ == "__main__":
    main()
