"""The commands that an operator tries when the store hangs."""

import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from tests.support.agents.daemon import ROOT, configure, ready
from tests.support.machine.disk_faults import unanswered

pytestmark = [pytest.mark.release, pytest.mark.root]


def test_report_with_its_doctor_names_the_path_and_the_agent_stops(tmp_path: Path) -> None:
    config, archive = configure(tmp_path), tmp_path / "report.tar.gz"
    with ready(config) as agent, unanswered(tmp_path / "store"):
        words = ["--socket", agent.unix, "report", "--config", config, archive]
        subprocess.run([sys.executable, "-m", "agent.ctl", *words], cwd=ROOT, check=True, timeout=120)
        assert agent.stop()[0] == 0
    with tarfile.open(archive) as files:
        doctor = files.extractfile(f"report/{agent.uid}/doctor.txt")
        assert doctor is not None
        assert f"the file store {tmp_path / 'store'} " in doctor.read().decode()
