"""The benchmark of the scan still builds stores in which the agent finds the expected files."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.bench.scan import RATIOS
from tests.support.agents.daemon import ROOT


@pytest.mark.release
def test_each_layout_is_measured(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "tests.bench.scan", "3000", "1", str(tmp_path)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert done.stdout.count("times as long") == len(RATIOS)
