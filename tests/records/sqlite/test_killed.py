"""A killed process loses no commit that it has confirmed."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from agent.records.record import Kind
from agent.records.sqlite.store import SqliteStore
from tests.records.sqlite import killed_commits
from tests.support.machine.disks import DISKS

ROOT = Path(__file__).parents[3]


def commits_until_killed(path: Path, lines: int) -> set[int]:
    """Kill -9 the writer once it has answered that many commits; all the commits that it answered."""
    command = [sys.executable, "-m", "tests.records.sqlite.killed_commits", str(path)]
    with subprocess.Popen(
        command,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        cwd=ROOT,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
    ) as process:
        assert process.stdout is not None
        answered = []
        for line in process.stdout:
            if line.strip().isdigit():
                answered.append(int(line))
            if len(answered) == lines:
                process.kill()
        assert len(answered) >= lines
    return set(answered)


@pytest.mark.release
async def test_a_killed_process_loses_no_commit(tmp_path: Path) -> None:
    path = tmp_path / "agent.db"
    answered: set[int] = set()
    for lines in (1, 40, 7, 120):
        answered |= commits_until_killed(path, lines)
        async with SqliteStore.open(DISKS, path) as store:
            assert store.problem is None
            assert await store.check_integrity() == []
            images = {int(r.uid): r.body for r in await store.list_records(Kind.IMAGE)}
            repos = {int(r.uid): r.body for r in await store.list_records(Kind.REPO)}
            references = await store.list_references()
        assert answered <= set(images)
        assert images == repos
        assert images == {number: killed_commits.pair(number)[0].body for number in images}
        assert references == {f"{side}/{number}" for number in images for side in "ab"}
