"""A command that a signal ends leaves no unfinished file."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.agents.daemon import ROOT, configure
from tests.support.ctl.scripted_agent import ok, scripted

pytestmark = [
    pytest.mark.release,
    pytest.mark.uid0,
    pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGTERM, signal.SIGINT], ids=lambda number: number.name),
]

_INTERRUPTED = """
import os, signal, sys
from agent.ctl.__main__ import run

number, name, directory = int(sys.argv.pop(1)), sys.argv.pop(1), sys.argv.pop(1)
call = getattr(os, name)

def call_and_signal(*args, **options):
    result = call(*args, **options)
    if os.listdir(directory):
        signal.raise_signal(number)
    return result

setattr(os, name, call_and_signal)
sys.exit(run())
"""


def interrupt(number: int, after: str, directory: Path, *words: str | Path) -> int:
    """Run a command that gets a signal after a function of `os`, once it has made a file. Returns its status."""
    directory.mkdir()
    argv = ["env", "--default-signal", sys.executable, "-c", _INTERRUPTED, str(int(number)), after, directory, *words]
    return subprocess.run(argv, cwd=ROOT, check=False).returncode


@pytest.mark.parametrize("after", ["open", "stat"])
def test_report(tmp_path: Path, number: int, after: str) -> None:
    directory = tmp_path / "reports"
    words = ("--socket", tmp_path / "none", "report", directory / "report.tar.gz", "--config", configure(tmp_path))
    assert interrupt(number, after, directory, *words) == -number
    assert list(directory.iterdir()) == []


def test_database_save(tmp_path: Path, number: int) -> None:
    directory = tmp_path / "saves"
    with scripted(tmp_path, {"GET /database/records": ok({"records": []})}) as agent:
        words = ("--socket", agent.socket, "database", "save", directory / "saved.json")
        assert interrupt(number, "fsync", directory, *words) == -number
    assert list(directory.iterdir()) == []
