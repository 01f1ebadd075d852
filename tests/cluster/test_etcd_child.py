"""Without systemd, the agent checks the conditions of the unit itself. A script stands for etcd."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from agent.base.errors import NotFound, Unavailable
from agent.base.names import ETCD_COPY_UNIT, ETCD_UNIT
from agent.cluster.member.child import EtcdChild
from agent.cluster.member.settings import NEW_MEMBER_FILE, SETTINGS_FILE
from agent.systemd.units import JobType
from tests.support.machine.disks import DISKS


@pytest.fixture
async def child(tmp_path: Path) -> AsyncIterator[EtcdChild]:
    """A new member that may start."""
    binary = tmp_path / "etcd"
    binary.write_text("#!/bin/sh\nexec /bin/sleep 600\n")
    binary.chmod(0o755)
    (tmp_path / SETTINGS_FILE).touch()
    (tmp_path / NEW_MEMBER_FILE).touch()
    child = EtcdChild(DISKS, tmp_path, binary)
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
