"""The copy of a member's data is private, complete and short-lived. No etcd runs on it."""

from __future__ import annotations

import asyncio
import itertools
import stat
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.base.errors import TimedOut, Unavailable
from agent.cluster.member.copy import START_TIMEOUT, MemberCopy
from agent.cluster.member.settings import DATABASE_FILE
from agent.systemd.units import JobType
from tests.support.fakes.clock import StillClock
from tests.support.machine.disks import DISKS


class Copy:
    """A `MemberCopy`, and a systemd whose start of the temporary etcd times out, unless it has a `result`."""

    def __init__(self, directory: Path, clock: object = None) -> None:
        self.data = directory / "member"
        (self.data / DATABASE_FILE).parent.mkdir(parents=True)
        (self.data / DATABASE_FILE).touch()
        self.scratch = directory / "copy"
        self.jobs: list[JobType] = []
        self.result: str | None = None
        self.mode = 0
        self.names: set[str] = set()
        self._copy = MemberCopy(DISKS, self, directory / "etcd", self.scratch, clock or StillClock())

    async def run_job(self, verb: JobType, *_: object) -> str:
        self.jobs.append(verb)
        await DISKS.state.run(self.data.stat)  # Another copy can go on meanwhile.
        if verb is JobType.START:
            self.mode = stat.S_IMODE(self.scratch.stat().st_mode)
            self.names = {path.name for path in self.scratch.iterdir()}
            if self.result is None:
                raise TimedOut("the job does not end")
            return self.result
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


async def test_an_etcd_that_ends_is_not_awaited_and_its_reason_is_shown(copy: Copy, tmp_path: Path) -> None:
    copy.result = "failed"
    (tmp_path / "etcd").write_text("#!/bin/sh\necho 'panic: the log is corrupt'\nexit 2\n")
    (tmp_path / "etcd").chmod(0o755)
    assert await copy.refusal() == "etcd ends with status 2: the log is corrupt"


async def test_an_etcd_that_never_answers_is_stopped(tmp_path: Path) -> None:
    copy = Copy(tmp_path, SimpleNamespace(monotonic=itertools.count(step=START_TIMEOUT).__next__))
    copy.result = "done"
    assert "does not answer within" in await copy.refusal()
    assert copy.jobs[-1] is JobType.STOP
