"""`make record-answers`: run the commands of the scenarios against real agents. Needs root."""

import asyncio
import os
import subprocess
import sys

import structlog

from agent.peers.event_loop import EventLoop
from tests.ctl.snapshots.recorder import cluster, single_head
from tests.ctl.snapshots.recorder.site import SITE
from tests.ctl.snapshots.session import PROGRAMS

_SCENARIOS = {
    "single": single_head.record_all,
    "three": cluster.record_three_heads,
    "two": cluster.record_two_heads,
}
_INSIDE = "--in-namespaces"
_PREPARE = f'mount -t tmpfs -o size=4G,mode=755 site {SITE} && hostname head && ip link set lo up && exec "$@"'


def main(names: list[str]) -> int:
    """Record each scenario in its own namespaces, so that no path, name or address is that of this machine."""
    if names[:1] == [_INSIDE]:
        os.environ["PATH"] = f"{PROGRAMS}:{os.environ['PATH']}"
        structlog.configure(logger_factory=structlog.ReturnLoggerFactory())
        with asyncio.Runner(loop_factory=EventLoop) as runner:
            runner.run(_SCENARIOS[names[1]]())
        return 0
    if not _SCENARIOS.keys() >= set(names):
        sys.exit(f"The scenarios are {', '.join(_SCENARIOS)}")
    unshare = ["unshare", "--mount-proc", "--net", "--uts", "--pid", "--kill-child", "sh", "-c", _PREPARE, "sh"]
    for name in names or _SCENARIOS:
        if status := subprocess.call([*unshare, sys.executable, "-m", __package__, _INSIDE, name]):
            return status
    return 0


sys.exit(main(sys.argv[1:]))
