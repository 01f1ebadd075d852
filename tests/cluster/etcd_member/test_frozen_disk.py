"""A state disk that hangs, as during a snapshot of a virtual machine. Needs root."""

import asyncio
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from agent.cluster.etcd_member.unit import EtcdUnit
from tests.support.etcd.unit import EtcdProcess
from tests.support.machine.disks import DISKS
from tests.support.machine.loop_disk import loop_disk


@contextmanager
def frozen(disk: Path) -> Iterator[None]:
    """Freeze a filesystem during the block. Another process thaws it, even if the test is killed."""
    command = ("sh", "-c", 'fsfreeze --freeze "$0" && echo frozen && { read -r _; fsfreeze --unfreeze "$0"; }', disk)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"frozen\n"
        yield


async def test_the_supervision_of_a_running_member_does_not_hang(tmp_path: Path) -> None:
    """cloudamqp/lavinmq#2151. Each pass makes these calls. One of them blocked, and the watchdog killed the agent."""
    with loop_disk(tmp_path / "state", "ext4") as state:
        unit = EtcdUnit(DISKS, state, EtcdProcess(state / "etcd.yaml"), Path("/usr/bin/etcd"))
        with frozen(state):
            calls = (asyncio.create_task(unit.read_settings()), asyncio.create_task(unit.mark_initialized()))
            _, hanging = await asyncio.wait(calls, timeout=10)
        await asyncio.gather(*calls)
    assert not hanging
