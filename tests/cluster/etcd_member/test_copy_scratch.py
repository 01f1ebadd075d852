"""The copy of a member's data is private, complete and short-lived. No etcd runs on it."""

import asyncio
import itertools
import os
import resource
import stat
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.base.errors import AgentError, NotFound, TimedOut, Unavailable
from agent.cluster.etcd_member.copy import MAX_CHILD_MEMORY, START_TIMEOUT, MemberCopy
from agent.cluster.etcd_member.settings import DATABASE_FILE
from agent.systemd.units import JobType
from tests.base.skipping_loop import without_waiting
from tests.support.fakes.clock import StillClock
from tests.support.machine.disks import DISKS

pytestmark = pytest.mark.scripts


class Copy:
    """A `MemberCopy`, and a systemd whose start of the temporary etcd has this `result`, by default a timeout."""

    def __init__(self, directory: Path, clock: object = None) -> None:
        self.data = directory / "member"
        (self.data / DATABASE_FILE).parent.mkdir(parents=True)
        (self.data / DATABASE_FILE).touch()
        self.scratch = directory / "copy"
        self.jobs: list[JobType] = []
        self.result: str | AgentError = TimedOut("the job does not end")
        self.mode = 0
        self.names: set[str] = set()
        self.sockets: list[str] = []
        """Those that the unit's etcd leaves."""
        self._copy = MemberCopy(DISKS, self, directory / "etcd", self.scratch, clock or StillClock())

    async def run_job(self, verb: JobType, *_: object) -> str:
        self.jobs.append(verb)
        await DISKS.state.run(self.data.stat)  # Another copy can go on meanwhile.
        if verb is JobType.START:
            self.mode = stat.S_IMODE(self.scratch.stat().st_mode)
            self.names = {path.name for path in self.scratch.iterdir()}
            for name in self.sockets:
                os.mknod(self.scratch / name, stat.S_IFSOCK)
            if isinstance(self.result, AgentError):
                raise self.result
            return self.result
        return "done"

    async def refusal(self, *, version: str = "3.6.12", with_log: bool = True) -> str:
        with pytest.raises(Unavailable) as refused:
            async with self._copy.open(self.data, version, with_log=with_log):
                pass
        return refused.value.reason


def write_script(path: Path, commands: str) -> None:
    path.write_text(f"#!/bin/sh\n{commands}\n")
    path.chmod(0o755)


def list_children() -> set[int]:
    return set(map(int, Path(f"/proc/self/task/{os.getpid()}/children").read_text().split()))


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
    write_script(tmp_path / "etcd", "echo 'panic: the log is corrupt'; exit 2")
    assert await copy.refusal() == "etcd ends with status 2: the log is corrupt"


async def test_the_sockets_of_a_crashed_etcd_do_not_hide_its_reason(copy: Copy, tmp_path: Path) -> None:
    copy.result = "failed"
    copy.sockets = ["client.invalid:1", "peer.invalid:1"]
    script = "for file in *; do test -S $file && echo 'Error: address already in use'; done; echo 'panic: corrupt'"
    write_script(tmp_path / "etcd", f"{script}; exit 2")
    assert await copy.refusal() == "etcd ends with status 2: corrupt"


async def test_an_etcd_that_never_answers_is_stopped(tmp_path: Path) -> None:
    copy = Copy(tmp_path, SimpleNamespace(monotonic=itertools.count(step=START_TIMEOUT).__next__))
    copy.result = "done"
    assert "does not answer within" in await copy.refusal()
    assert copy.jobs[-1] is JobType.STOP


@without_waiting
async def test_a_restore_that_hangs_is_killed(copy: Copy, tmp_path: Path) -> None:
    before = list_children()
    write_script(tmp_path / "etcdutl", "exec /bin/sleep 600")
    assert "etcdutl does not end within" in await copy.refusal(with_log=False)
    assert list_children() == before
    assert copy.jobs == []


async def test_etcdctl_restores_only_for_an_old_etcd(copy: Copy, tmp_path: Path) -> None:
    (tmp_path / "etcdctl").symlink_to("/bin/false")
    assert await copy.refusal(version="3.5.16", with_log=False) == "etcdctl ends with status 1"
    assert "needs etcdutl" in await copy.refusal(version="3.6.0", with_log=False)


async def test_an_old_etcd_without_a_tool_starts_on_the_database_file(copy: Copy) -> None:
    await copy.refusal(version="3.4.23", with_log=False)
    assert "data" in copy.names


async def test_without_the_unit_etcd_runs_as_a_child_that_cannot_call_its_former_peers(
    copy: Copy, tmp_path: Path
) -> None:
    copy.result = NotFound("there is no such unit")
    write_script(tmp_path / "etcd", 'echo "panic: $HTTPS_PROXY"; exit 2')
    assert await copy.refusal() == "etcd ends with status 2: http://127.0.0.1:65536"


async def test_a_child_has_a_memory_limit_and_is_killed_if_it_never_answers(tmp_path: Path) -> None:
    before = list_children()
    limits = set()
    times = itertools.count(step=2 * START_TIMEOUT)

    def monotonic() -> float:
        limits.update(resource.prlimit(pid, resource.RLIMIT_DATA) for pid in list_children() - before)
        return next(times)

    copy = Copy(tmp_path, SimpleNamespace(monotonic=monotonic))
    copy.result = "failed"
    write_script(tmp_path / "etcd", "exec /bin/sleep 600")
    assert "does not answer within" in await copy.refusal()
    assert limits == {(MAX_CHILD_MEMORY, MAX_CHILD_MEMORY)}
    assert list_children() == before


async def test_no_etcd_starts_without_a_log_that_cannot_be_listed(copy: Copy) -> None:
    (copy.data / "member/wal").symlink_to("wal")
    assert "member/wal: Too many levels" in await copy.refusal()
    assert JobType.START not in copy.jobs
