"""An agent whose n-th write fails or kills it, and which restarts at once. Its etcd ends with it."""

import asyncio
import ctypes
import mmap
import os
import signal
import subprocess
import time
from contextlib import contextmanager, suppress
from enum import IntEnum
from pathlib import Path

import aiohttp

from tests.support.agents.agent_client import AgentClient
from tests.support.agents.daemon import configure, started
from tests.support.etcd.program import ETCD
from tests.support.machine.system_sqlite import preload_with_system_sqlite
from tests.support.web.http import client

ADDRESSES = ("10.0.0.1", "10.0.0.2")
TIMEOUT = 120.0
QUIET_TIME = 0.15
"""Seconds that background jobs get for their next write. No assertion depends on it."""


class Fault(IntEnum):
    """What happens in place of the write."""

    KILL = 0
    ERROR = 1
    LASTING_ERROR = 2
    """All later calls of the same function fail too, such as each fdatasync."""


class _Control(ctypes.Structure):
    """Memory that is shared with write_faults.c."""

    _fields_ = (
        *((name, ctypes.c_int) for name in ("pid", "fault", "point", "count", "skips_drafts")),
        ("call", ctypes.c_char * 32),
        ("path", ctypes.c_char * 4096),
    )


async def retry(check):
    """Call `check` until the agent answers and the assertions hold. Returns its result."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            return await check()
        except AssertionError, aiohttp.ClientError:
            if time.monotonic() > deadline:
                raise
        await asyncio.sleep(0.05)


class Head(AgentClient):
    """`pid` is that of the last agent that `restarted` has seen."""

    def __init__(self, config, control):
        super().__init__(config)
        self.control = control
        self.pid = 0

    def arm(self, fault, point):
        """Count the writes of this run of the agent from 1. Point 0 only counts."""
        self.control.call = self.control.path = b""
        self.control.count = 0
        self.control.fault = fault
        self.control.point = point
        self.control.pid = self.pid

    async def wait_until_quiet(self):
        """Let the background jobs finish their writes, which would shift the numbers of the operation's."""
        for _ in range(20):
            self.arm(Fault.ERROR, 0)
            await asyncio.sleep(QUIET_TIME)
            if not self.control.count:
                return

    async def crash(self):
        """Kill the agent unless it has ended, and wait for the next one."""
        with suppress(ProcessLookupError):
            os.kill(self.pid, signal.SIGKILL)
        await self.restarted()

    async def restarted(self):
        """Wait until another process than `pid` answers."""

        async def check():
            pid = int((self.directory / "pid").read_text() or self.pid)
            assert pid != self.pid
            await self.data("GET", "/healthz")
            assert (self.directory / "pid").read_text() == str(pid)
            return pid

        self.pid = await retry(check)

    async def upload(self, image, content):
        """Replace the file of an image. Returns whether that was acknowledged."""
        async with client(self.unix) as http, http.put(f"/image/{image}/content", data=content) as answer:
            return answer.ok

    async def read_image(self, name):
        """Return the content of the file that an image names."""
        (image,) = (await self.data("GET", f"/image/{name}")).values()
        return (self.store / image["content"]["filename"]).read_bytes()


@contextmanager
def start_head(directory, number):
    """Run head 1 or 2. It needs a private network with `ADDRESSES`."""
    home = directory / f"head{number}"
    address = ADDRESSES[number - 1]
    settings = f"[etcd]\nbinary = {ETCD}\n[database]\nbackups = 2\n"
    config = configure(home, settings, number=number, listen=f"{address}:52390")
    config.write_text(config.read_text().replace("[files]\n", "[files]\nmin_age = 1s\n"))
    library = home / "write_faults.so"
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("write_faults.c")], check=True)
    (home / "pid").touch()
    with (home / "control").open("w+b") as file:
        file.truncate(ctypes.sizeof(_Control))
        shared = mmap.mmap(file.fileno(), 0)
    environment = {
        "LD_PRELOAD": preload_with_system_sqlite(library),
        "WRITE_FAULTS_HEAD": str(home),
        # On one machine a connection comes from the address that it goes to, and etcd looks for that in certificates.
        "ADDRESSES": " ".join(dict.fromkeys((address, *ADDRESSES))),
    }
    with shared, started(config, program=("-m", "tests.crashes.respawn"), **environment) as daemon:
        head = Head(config, _Control.from_buffer(shared))
        try:
            yield head
        finally:
            del head.control  # A mapping that is in use cannot be closed.
            print(daemon.log[-5000:])  # pytest shows it if the test has failed.
