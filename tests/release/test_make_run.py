"""`make run HEADS=3`, as a newcomer sees it."""

from __future__ import annotations

import re
import subprocess

from tests.support.heads.layers import CHECKOUT
from tests.support.make_run import read_printed_commands


def test_each_printed_command_works_in_a_cluster_of_throw_away_heads() -> None:
    """One head is switched off, reported, removed, and joins again."""
    run = subprocess.Popen(
        ["make", "--no-print-directory", "run", "HEADS=3"],
        cwd=CHECKOUT,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    printed = []
    try:
        for command in read_printed_commands(run):
            done = subprocess.run(command, shell=True, capture_output=True, text=True, cwd=CHECKOUT, timeout=60)
            expected = (0, 3) if re.search("cw-headctl (--all-heads services|status)", command) else (0,)
            assert done.returncode in expected, f"{command}: {done.stdout}{done.stderr}"
            printed.append(done.stdout)
    finally:
        run.terminate()
        said, _ = run.communicate(timeout=30)
    assert "Stopped. Everything was removed." in said
    assert printed[3].startswith("head3")
    assert printed[-1].count(" up ") == 3
