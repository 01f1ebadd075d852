"""A program: runs the agent again whenever it ends. Each run is a fork, which saves the time of the imports."""

import ctypes
import importlib
import os
import signal
import sys
from pathlib import Path

from agent.__main__ import main
from agent.config.mode import Mode, SystemdAccess

_PR_SET_PDEATHSIG = 1

if __name__ == "__main__":
    del os.environ["NOTIFY_SOCKET"]  # Nobody reads it, so it would fill up.
    importlib.import_module("agent.app.daemon")
    while child := os.fork():
        os.waitpid(child, 0)
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    Path(os.environ["WRITE_FAULTS_HEAD"], "pid").write_text(str(os.getpid()))
    addresses = tuple(os.environ["ADDRESSES"].split())
    mode = Mode(
        systemd=SystemdAccess.NONE,
        addresses=addresses,
        trusts_every_filesystem=True,
        own_store=Path(sys.argv[-1]).parent / "store",
        runs_etcd_as_child=True,
        etc=Path("/nonexistent/etc"),
    )
    raise SystemExit(main(mode=mode))
