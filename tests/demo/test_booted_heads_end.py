"""The test heads disappear when the process that booted them is killed."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.heads.head import wait_for
from tests.support.heads.layers import CHECKOUT

pytestmark = [pytest.mark.booted, pytest.mark.release]

_PROGRAM = """
import signal
from tests.support.heads import Heads
with Heads(installed=False) as heads:
    head = heads.boot()
    print(heads._keeper.pid, *heads._groups, flush=True)
    signal.pause()
"""


def test_nothing_is_left_of_a_killed_run() -> None:
    with subprocess.Popen(
        [sys.executable, "-c", _PROGRAM], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, cwd=CHECKOUT
    ) as run:
        assert run.stdout is not None
        keeper, *groups = run.stdout.readline().split()
        assert all(os.path.isdir(group) for group in groups)
        mounts = Path("/proc/self/mounts").read_text()
        run.kill()
        try:
            run.wait(20)
        finally:
            run.kill()

    wait_for(lambda: not Path("/proc", keeper).exists(), "the keeper to end")
    assert [group for group in groups if os.path.exists(group)] == []
    assert "/run/heads" not in mounts
