"""Runs etcd as a child process of the agent, where there is no unit for it."""

import asyncio
import contextlib
import ctypes
import os
import signal
from asyncio.subprocess import DEVNULL, Process
from collections.abc import Mapping
from pathlib import Path
from typing import BinaryIO

from agent.base.disks.disks import Disks
from agent.base.errors import NotFound, Unavailable
from agent.base.host.names import ETCD_UNIT
from agent.cluster.etcd_member.settings import DATA_LINK, DATABASE_FILE, NEW_MEMBER_FILE, SETTINGS_FILE
from agent.cluster.etcd_member.unit import prepare_in_thread
from agent.config.mode import DEV_ETCD_LOG
from agent.systemd.units import JobType

_STOP_TIMEOUT = 2.0
"""Seconds between SIGTERM and SIGKILL. etcd needs them only to hand over the lead: all its data are on disk."""
_PR_SET_PDEATHSIG = 1
"""prctl(2)"""


class EtcdChild:
    """A `UnitManager` whose only unit is this head's etcd member. `MemberSupervisor` starts it again if it fails."""

    def __init__(self, disks: Disks, state: Path, binary: Path) -> None:
        self._disks = disks
        self._state = state
        self._binary = binary
        self._lock = asyncio.Lock()
        self.process: Process | None = None

    async def run_job(self, verb: JobType, unit: str, timeout: float) -> str:
        """Start or stop the process. Raises Unavailable, and NotFound for any other unit.

        A reload does nothing, because only root can close the connections of a process. `EtcdUnit` then restarts it.
        """
        if unit != ETCD_UNIT:
            raise NotFound(f"there is no unit {unit}")
        if verb is JobType.START:
            await self._start()
        elif verb is JobType.STOP:
            await self.stop()
        return "done"

    async def stop(self) -> None:
        """End the process, and wait for it."""
        async with self._lock:
            if self.process is None:
                return
            with contextlib.suppress(ProcessLookupError, TimeoutError):
                self.process.terminate()
                await asyncio.wait_for(self.process.wait(), _STOP_TIMEOUT)
            await kill_etcd(self.process)

    async def _start(self) -> None:
        async with self._lock:
            is_running = self.process is not None and self.process.returncode is None
            if is_running or not await prepare_in_thread(self._disks, self._may_start):
                return
            option = f"--config-file={self._state / SETTINGS_FILE}"
            with await prepare_in_thread(self._disks, lambda: (self._state / DEV_ETCD_LOG).open("ab")) as log:
                try:
                    self.process = await spawn_etcd(self._binary, option, directory=self._state, log=log, env={})
                except OSError as err:
                    raise Unavailable(f"cannot start the database: {self._binary}: {err.strerror}") from err

    def _may_start(self) -> bool:
        """Check the conditions of the unit file. A member that has lost its data would forget its votes."""
        has_data = (self._state / DATA_LINK / DATABASE_FILE).exists()
        is_new = (self._state / NEW_MEMBER_FILE).exists()
        return (self._state / SETTINGS_FILE).exists() and (has_data or is_new)


async def spawn_etcd(binary: Path, *options: str, directory: Path, log: BinaryIO, env: Mapping[str, str]) -> Process:
    """Start an etcd that the kernel kills when the event loop's thread ends, also by SIGKILL. Raises OSError.

    It has its own session, so Ctrl-C reaches only the agent, which then stops it in order.
    """
    prctl = ctypes.CDLL(None).prctl
    parent = os.getpid()

    def die_with_parent() -> None:
        prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
        if os.getppid() != parent:  # It has ended since the fork.
            os._exit(1)

    return await asyncio.create_subprocess_exec(
        binary,
        *options,
        cwd=directory,
        env=env,
        stdin=DEVNULL,
        stdout=log,
        stderr=log,
        start_new_session=True,
        preexec_fn=die_with_parent,
    )


async def kill_etcd(process: Process) -> None:
    """Send SIGKILL, and wait for the end of the process."""
    with contextlib.suppress(ProcessLookupError):
        process.kill()
    await process.wait()
