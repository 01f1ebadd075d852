"""Without systemd, the agent checks the conditions of the unit itself. A script stands for etcd."""

import asyncio
import os
import signal
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from agent.base.errors import NotFound, Unavailable
from agent.base.host.names import ETCD_COPY_UNIT, ETCD_UNIT
from agent.cluster.etcd_member.child import EtcdChild, spawn_etcd
from agent.cluster.etcd_member.settings import DATA_LINK, DATABASE_FILE, NEW_MEMBER_FILE, SETTINGS_FILE
from agent.systemd.units import JobType
from tests.base.skipping_loop import without_waiting
from tests.support.machine.disks import DISKS

pytestmark = pytest.mark.scripts

SHOW_SIGNALS = """
import ctypes, os
PR_GET_PDEATHSIG = 2
death_signal = ctypes.c_int()
ctypes.CDLL(None).prctl(PR_GET_PDEATHSIG, ctypes.byref(death_signal))
print(death_signal.value, os.getsid(0))
"""


def new_member(state: Path, prelude: str = "") -> EtcdChild:
    """Return a member that may start. Its program runs the shell commands in `prelude`, and then sleeps."""
    binary = state / "etcd"
    binary.write_text(f"#!/bin/sh\n{prelude}\nexec /bin/sleep 600\n")
    binary.chmod(0o755)
    (state / SETTINGS_FILE).touch()
    (state / NEW_MEMBER_FILE).touch()
    return EtcdChild(DISKS, state, binary)


@pytest.fixture
async def child(tmp_path: Path) -> AsyncIterator[EtcdChild]:
    child = new_member(tmp_path)
    yield child
    await child.stop()


@pytest.mark.parametrize("missing", [SETTINGS_FILE, NEW_MEMBER_FILE])
async def test_a_member_does_not_start_without_settings_or_data(tmp_path: Path, child: EtcdChild, missing: str) -> None:
    (tmp_path / missing).unlink()
    await child.run_job(JobType.START, ETCD_UNIT, 1)
    assert child.process is None


async def test_two_starts_at_once_make_one_process(child: EtcdChild) -> None:
    async def start() -> object:
        await child.run_job(JobType.START, ETCD_UNIT, 1)
        return child.process

    first, second = await asyncio.gather(start(), start())
    assert first is second is not None


async def test_a_job_for_another_unit_does_not_start_the_member(child: EtcdChild) -> None:
    with pytest.raises(NotFound):
        await child.run_job(JobType.START, ETCD_COPY_UNIT, 1)
    assert child.process is None


async def test_a_program_that_cannot_run_is_named(tmp_path: Path, child: EtcdChild) -> None:
    (tmp_path / "etcd").chmod(0o644)
    with pytest.raises(Unavailable, match=f"cannot start the database: {tmp_path}/etcd: "):
        await child.run_job(JobType.START, ETCD_UNIT, 1)


async def test_a_member_with_data_starts_again_after_it_has_ended(tmp_path: Path, child: EtcdChild) -> None:
    await child.run_job(JobType.START, ETCD_UNIT, 1)
    database = tmp_path / DATA_LINK / DATABASE_FILE
    database.parent.mkdir(parents=True)
    (tmp_path / NEW_MEMBER_FILE).rename(database)
    await child.run_job(JobType.STOP, ETCD_UNIT, 1)
    assert child.process.returncode is not None
    await child.run_job(JobType.START, ETCD_UNIT, 1)
    assert child.process.returncode is None


@without_waiting
async def test_a_member_that_ignores_sigterm_is_killed(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "ready")
    child = new_member(tmp_path, "trap '' TERM; : > ready")
    await child.run_job(JobType.START, ETCD_UNIT, 1)
    await asyncio.to_thread((tmp_path / "ready").read_bytes)
    await child.stop()
    assert child.process.returncode == -signal.SIGKILL


async def test_a_member_dies_with_the_agent_and_gets_no_signal_from_its_terminal(tmp_path: Path) -> None:
    with (tmp_path / "log").open("wb") as log:
        process = await spawn_etcd(Path(sys.executable), "-ISc", SHOW_SIGNALS, directory=tmp_path, log=log, env={})
    await process.wait()
    assert (tmp_path / "log").read_text() == f"{signal.SIGKILL:d} {process.pid}\n"
