"""The copy of a member's data is private, complete and short-lived. No etcd runs on it."""

from __future__ import annotations

import asyncio
import stat
from pathlib import Path

import pytest

from agent.base.errors import TimedOut, Unavailable
from agent.cluster.member.copy import MemberCopy
from agent.cluster.member.settings import DATABASE_FILE
from agent.systemd.units import JobType
from tests.support.fakes.clock import StillClock
from tests.support.machine.disks import DISKS


class Copy:
    """A `MemberCopy`, and a systemd whose start of the temporary etcd times out."""

    def __init__(self, directory: Path) -> None:
        self.data = directory / "member"
        (self.data / DATABASE_FILE).parent.mkdir(parents=True)
        (self.data / DATABASE_FILE).touch()
        self.scratch = directory / "copy"
        self.jobs: list[JobType] = []
        self.mode = 0
        self.names: set[str] = set()
        self._copy = MemberCopy(DISKS, self, directory / "etcd", self.scratch, StillClock())

    async def run_job(self, verb: JobType, *_: object) -> str:
        self.jobs.append(verb)
        await DISKS.state.run(self.data.stat)  # Another copy can go on meanwhile.
        if verb is JobType.START:
            self.mode = stat.S_IMODE(self.scratch.stat().st_mode)
            self.names = {path.name for path in self.scratch.iterdir()}
            raise TimedOut("the job does not end")
        return "done"

    async def refusal(self, *, with_log: bool = True) -> str:
        with pytest.raises(Unavailable) as refused:
            async with self._copy.open(self.data, "3.6.12", with_log=with_log):
                pass
        return refused.value.reason


@pytest.fixture
def copy(tmp_path: Path) -> Copy:
    return Copy(tmp_path)


async def test_a_copy_is_private_and_is_removed(copy: Copy) -> None:
    await copy.refusal()
    assert copy.mode == 0o700
    assert not copy.scratch.exists()


async def test_nothing_of_an_interrupted_copy_is_used(copy: Copy) -> None:
    copy.scratch.mkdir()
    (copy.scratch / "former").touch()
    assert "does not answer" in await copy.refusal()
    assert "former" not in copy.names


async def test_copies_take_turns_and_each_stops_the_unit_before_and_after(copy: Copy) -> None:
    await asyncio.gather(copy.refusal(), copy.refusal())
    assert copy.jobs == [JobType.STOP, JobType.START, JobType.STOP] * 2


async def test_no_etcd_starts_without_the_database_file(copy: Copy) -> None:
    (copy.data / DATABASE_FILE).unlink()
    await copy.refusal()
    assert copy.jobs == []


async def test_no_etcd_starts_without_the_tool_that_it_needs(copy: Copy) -> None:
    assert "needs etcdutl" in await copy.refusal(with_log=False)


async def test_no_etcd_starts_on_a_failed_restore(copy: Copy, tmp_path: Path) -> None:
    (tmp_path / "etcdutl").symlink_to("/bin/false")
    assert await copy.refusal(with_log=False) == "etcdutl ends with status 1"
