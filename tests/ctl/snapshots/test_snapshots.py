"""The output, the exit status and the requests of every command, for answers that real agents gave."""

import difflib
import re
from pathlib import Path

import pytest

from tests.ctl.snapshots.recording import RECORDINGS, read_cases
from tests.ctl.snapshots.transcript import EXPECTED, list_snapshots, replay
from tests.support.ctl.running import ctl


@pytest.mark.release
@pytest.mark.parametrize("name", list_snapshots())
def test_the_commands_match_their_snapshot(name: str) -> None:
    expected = (EXPECTED / f"{name}.txt").read_text(encoding="utf-8").split("\n")
    if difference := list(difflib.unified_diff(expected, replay(name).split("\n"), "expected", "actual", lineterm="")):
        pytest.fail("\n".join([*difference, "If this change is intended, run: make snapshots"]), pytrace=False)


def test_every_command_has_a_snapshot() -> None:
    def show_help(*words: str) -> str:
        return ctl(Path("/nonexistent"), "help", *words).stdout

    commands = []
    for group in re.findall(r"(?m)^  ([a-z]+) ", show_help()):
        section = show_help(group).partition("Commands:\n")[2].partition("\n\n")[0]
        commands += [group, *(f"{group} {name}" for name in re.findall(r"(?m)^  ([a-z-]+)", section))]
    lines = [f"{case.command} " for path in RECORDINGS.glob("*/*.json") for case in read_cases(path)]
    assert "heads evict" in commands
    assert [command for command in commands if not any(line.startswith(f"{command} ") for line in lines)] == []
