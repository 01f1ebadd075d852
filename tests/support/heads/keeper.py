"""The keeper process: owns the namespaces and control groups of a run. It ends them when its standard input closes.

`Heads` runs it as the first process of a new PID, mount and network namespace. It prints its control groups.
"""

import contextlib
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

PREFIX = "cw-heads."


def hierarchies() -> list[Path]:
    """Return the cgroup hierarchies: the unified one, and that of systemd on hybrid machines."""
    unified: list[Path] = []
    named: list[Path] = []
    for line in Path("/proc/self/mounts").read_text().splitlines():
        _, place, kind, options, *_ = line.split()
        if kind == "cgroup2":
            unified.append(Path(place))
        elif kind == "cgroup" and "name=systemd" in options.split(","):
            named.append(Path(place))
    return unified[:1] + named[:1]


def find_own_group() -> Path:
    """Return the control group of this process, in the unified hierarchy."""
    own = next(x for x in Path("/proc/self/cgroup").read_text().splitlines() if x.startswith("0::"))
    return hierarchies()[0] / own[3:].lstrip("/")


def take_down(group: Path) -> None:
    """Kill all processes in a control group, and remove the group. The `sweep` of another run may be doing the same."""
    with contextlib.suppress(OSError), open(group / "cgroup.kill", "r+") as kill:
        kill.write("1")  # The hybrid hierarchy has no such file.
    deadline = time.monotonic() + 10
    for path in [Path(place) for place, _, _ in os.walk(group, topdown=False)]:  # rglob fails if one vanishes.
        while path.is_dir():
            try:
                path.rmdir()
            except OSError:
                if time.monotonic() > deadline:
                    return
                time.sleep(0.02)


def sweep() -> None:
    """Remove the control groups of runs whose keeper was killed."""
    for base in _list_parents():
        for group in base.glob(f"{PREFIX}*"):
            if not Path("/proc", group.name.removeprefix(PREFIX).partition(".")[0]).exists():
                take_down(group)


def _list_parents() -> list[Path]:
    """Return where the groups of a run go. Below the own group, their CPU time counts for the test."""
    if Path("/run/systemd/system").is_dir():
        return [find_own_group()]  # The keeper is in a scope with Delegate=yes.
    return [find_own_group(), *hierarchies()[1:]]


def main(run: str) -> None:
    """Create the control groups, wait for the end of standard input, and remove everything."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    groups = [parent / f"{PREFIX}{run}" for parent in _list_parents()]
    for group in groups:
        group.mkdir()
    # A private /run hides the network namespaces, the state of nspawn, and the files of the heads.
    subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "heads", "/run"], check=True)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # The first process of a PID namespace gets all orphans.
    print(*groups, flush=True)
    while os.read(0, 4096):
        pass
    for group in groups:
        take_down(group)


if __name__ == "__main__":
    main(sys.argv[1])
