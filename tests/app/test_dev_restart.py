"""A signal ends an agent with --dev at any moment of its restart."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.agents.dev_agent import CHECKOUT, TIMEOUT

RESTARTING_DAEMON = """
import asyncio, os, signal, sys
import pytest
from agent.app.dev import run_dev

def send(moment):
    name, _, wanted = cases[0].partition(" ")
    if moment == wanted:
        signal.raise_signal(signal.Signals[name])

async def serve(signals):
    if runs > 1:
        send("before the next run")
    signals.begin_run()
    if runs == 1:
        send("before the request")
        signals.request_restart()
        send("during the stop")
        await asyncio.sleep(0)
        send("after the last await")
    await asyncio.wait_for(signals.stop.wait(), 5)
    return os.EX_TEMPFAIL if signals.restart_requested else 0

def run_daemon(path, live, signals, on_ready):
    global runs
    runs += 1
    status = asyncio.run(serve(signals))
    send("after the loop")
    return status

cases = sys.argv[1:]
while cases:
    runs = 0
    status = run_dev(None, run_daemon)
    print(f"{cases.pop(0)}: status {status}, {runs} runs")
"""
RUNS = {
    "before the request": 1,
    "during the stop": 1,
    "after the last await": 1,
    "after the loop": 1,
    "before the next run": 2,
}


@pytest.mark.release
def test_a_signal_ends_the_restarts_and_removes_the_temporary_directory(tmp_path: Path) -> None:
    cases = {f"{name} {moment}": runs for name in ("SIGINT", "SIGTERM") for moment, runs in RUNS.items()}

    output = subprocess.check_output(
        [sys.executable, "-c", RESTARTING_DAEMON, *cases],
        cwd=CHECKOUT,
        env=os.environ | {"TMPDIR": str(tmp_path)},
        text=True,
        timeout=TIMEOUT,
    )

    assert output.splitlines() == [f"{case}: status 0, {runs} runs" for case, runs in cases.items()]
    assert not list(tmp_path.iterdir())
