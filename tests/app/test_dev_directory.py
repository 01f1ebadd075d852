"""Which directories --dev accepts."""

import subprocess
from pathlib import Path

import pytest

from agent.app.dev_directory import open_directory
from agent.base.errors import Conflict


def start_in(directory: Path) -> None:
    with open_directory(directory):
        pass


@pytest.mark.parametrize(
    "script",
    [
        "mkdir etc; touch etc/fstab",
        "mkdir -p srv/tftp/pxelinux.cfg var/lib/tftpboot tftpboot; touch srv/tftp/menu",
        "mkdir srv; ln -s ../store srv/tftp",
    ],
)
def test_the_places_that_the_agent_reads_are_accepted_only_in_its_own_directory(tmp_path: Path, script: str) -> None:
    own = tmp_path / "own"
    foreign = tmp_path / "foreign"
    start_in(own)
    foreign.mkdir()
    for directory in (own, foreign):
        subprocess.run(["sh", "-ec", script], cwd=directory, check=True)
    before = sorted(foreign.rglob("*"))

    start_in(own)
    with pytest.raises(Conflict, match="did not make"):
        start_in(foreign)

    assert sorted(foreign.rglob("*")) == before


@pytest.mark.parametrize(
    ("script", "name"),
    [
        ("mkdir -p srv/tftp srv/www", "srv/www"),
        ("mkdir -p var/lib/dpkg", "var/lib/dpkg"),
        ("touch srv", "srv"),
        ("ln -s store var", "var"),
        ("ln -s store state", "state"),
    ],
)
def test_other_files_beside_those_places_are_refused(tmp_path: Path, script: str, name: str) -> None:
    start_in(tmp_path)
    subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True)

    with pytest.raises(Conflict, match=f"did not make: '{name}'"):
        start_in(tmp_path)
