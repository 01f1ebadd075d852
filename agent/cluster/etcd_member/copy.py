"""Runs a temporary etcd on a copy of a member's data. Without a quorum, the member itself answers no request."""

import asyncio
import contextlib
import json
import os
import re
import resource
import shutil
from asyncio.subprocess import Process
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import override

import aiohttp
import structlog

from agent.base.clock import Clock
from agent.base.disks.disks import Disks
from agent.base.disks.listing import list_entries
from agent.base.errors import AgentError, TimedOut, Unavailable
from agent.base.host.names import ETCD_COPY_UNIT
from agent.cluster.etcd_member.child import kill_etcd, spawn_etcd
from agent.cluster.etcd_member.settings import COMMON_SETTINGS, DATABASE_FILE, SETTINGS_FILE
from agent.cluster.etcd_member.versions import parse_version
from agent.records.etcd.client import RETRY_DELAY, EtcdClient
from agent.systemd.units import JobType, UnitManager

log = structlog.get_logger()

START_TIMEOUT = 60.0
"""Seconds in which the temporary etcd must answer."""
_STOP_TIMEOUT = 10.0
MAX_CHILD_MEMORY = 384 * 2**20
"""Bytes. A child process counts for the agent's MemoryMax=, and systemd stops the agent if that is exceeded."""
_NEEDS_ETCDUTL = (3, 6)
"""From this version on, etcd does not start on a database without its log, and etcdctl cannot restore one."""
_URL = "http://localhost"
_CLIENT_SOCKET, _PEER_SOCKET = "client.invalid:1", "peer.invalid:1"
"""Files in the directory. etcd wants the name of a Unix socket to look like a host and a port."""
_DATA, _LOG_FILE = "data", "log"
_SETTINGS = {
    **COMMON_SETTINGS,
    "force-new-cluster": True,
    "data-dir": _DATA,
    "listen-client-urls": f"unix://{_CLIENT_SOCKET}",
    "advertise-client-urls": f"unix://{_CLIENT_SOCKET}",
    "listen-peer-urls": f"unix://{_PEER_SOCKET}",
    "heartbeat-interval": 10,
    "election-timeout": 100,
}
_CHILD_ENVIRONMENT = {
    # etcd calls its former peers until it has replayed their removal. A proxy at an impossible port ends each call
    # before it opens a socket. The agent's sandbox allows no network namespace.
    "HTTPS_PROXY": "http://127.0.0.1:65536",
    "NO_PROXY": ".invalid",
    # etcd reads its whole log into memory. Garbage and the stacks of threads count for MAX_CHILD_MEMORY too.
    "GOGC": "10",
    "GOMAXPROCS": "1",
    "MALLOC_ARENA_MAX": "1",
}


class _SocketClient(EtcdClient):
    """A client for one etcd at a Unix socket."""

    def __init__(self, path: str, clock: Clock) -> None:
        super().__init__([_URL], lambda _url: {}, clock)
        self._path = path

    @property
    @override
    def session(self) -> aiohttp.ClientSession:
        if self._session is None:
            self._session = aiohttp.ClientSession(connector=aiohttp.UnixConnector(self._path))
        return self._session


class MemberCopy:
    """The directory `scratch` is created and removed, and only the agent's user can enter it.

    It needs the size of the member's data, plus the 64 MB that etcd preallocates for the next segment of its log.
    """

    def __init__(self, disks: Disks, units: UnitManager, binary: Path, scratch: Path, clock: Clock) -> None:
        self._disks = disks
        self._units = units
        self._binary = binary
        self._scratch = scratch
        self._clock = clock
        self._lock = asyncio.Lock()

    @contextlib.asynccontextmanager
    async def open(self, data: Path, version: str, *, with_log: bool) -> AsyncIterator[EtcdClient]:
        """Return a client for a copy of `data`, which is not changed. Raises Unavailable.

        With the log, it has all that the member knows to be committed. Without it, the last writes may be missing.
        `version` is that of the installed etcd.
        """
        run = self._disks.state.run
        async with self._lock, contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(run, partial(shutil.rmtree, self._scratch, ignore_errors=True))
            try:
                await run(self._make_scratch)
                if with_log:
                    await run(self._copy, data, ["member/snap/*", "member/wal/*.wal"])
                else:
                    await self._restore(data, version)
                directory = await run(os.open, self._scratch, os.O_PATH)
                stack.callback(os.close, directory)
                child = None if await self._start_unit(stack) else await self._start_child(stack)
            except OSError as err:
                raise Unavailable(f"{err.filename or self._scratch}: {err.strerror}") from err
            # The path of a socket has at most 107 bytes, and the state directory may be anywhere.
            client = _SocketClient(f"/proc/self/fd/{directory}/{_CLIENT_SOCKET}", self._clock)
            stack.push_async_callback(client.close)
            await self._wait_until_ready(client, child)
            yield client

    def _make_scratch(self) -> None:
        shutil.rmtree(self._scratch, ignore_errors=True)
        self._scratch.mkdir(mode=0o700)
        (self._scratch / SETTINGS_FILE).write_text(json.dumps(_SETTINGS))

    def _copy(self, data: Path, patterns: list[str]) -> None:
        """Copy in this order. A log may be ahead of its database, but not behind."""
        (data / DATABASE_FILE).stat()  # Without it, etcd would start empty.
        listings = (list_entries(data / pattern.parent, pattern.name) for pattern in map(Path, patterns))
        for source in (path for listing in listings for path in reversed(listing)):
            target = self._scratch / _DATA / source.relative_to(data)
            target.parent.mkdir(parents=True, exist_ok=True)
            try:
                shutil.copyfile(source, target)
            except FileNotFoundError:
                if source.suffix not in (".snap", ".wal"):  # A running member purges the oldest of those.
                    raise

    async def _restore(self, data: Path, version: str) -> None:
        """Make a data directory from the database file alone."""
        needs_etcdutl = parse_version(version) >= _NEEDS_ETCDUTL
        names = ("etcdutl",) if needs_etcdutl else ("etcdutl", "etcdctl")
        tool = await self._disks.system.run(_find_beside, self._binary, names)
        if tool is None and needs_etcdutl:
            raise Unavailable(f"etcd {version} needs etcdutl for that. Install it beside {self._binary}")
        if tool is None:
            await self._disks.state.run(self._copy, data, [DATABASE_FILE])
            return
        options = ("snapshot", "restore", str(data / DATABASE_FILE), "--skip-hash-check", f"--data-dir={_DATA}")
        process = await self._spawn(tool, *options)
        try:
            status = await asyncio.wait_for(process.wait(), START_TIMEOUT)
        except TimeoutError as err:
            raise Unavailable(f"{tool.name} does not end within {START_TIMEOUT:g} s") from err
        finally:
            await kill_etcd(process)
        if status:
            raise await self._describe_exit(tool.name, status)

    async def _start_unit(self, stack: contextlib.AsyncExitStack) -> bool:
        """Return whether the unit runs. Its job does not distinguish a failure of etcd from one of the sandbox."""
        await self._stop_unit()
        stack.push_async_callback(self._stop_unit)
        try:
            result = await self._units.run_job(JobType.START, ETCD_COPY_UNIT, START_TIMEOUT)
        except TimedOut as err:
            raise Unavailable(f"etcd does not answer within {START_TIMEOUT:g} s") from err
        except AgentError as err:
            result = err.reason
        log.debug("Temporary etcd started as a unit", unit=ETCD_COPY_UNIT, result=result)
        return result == "done"

    async def _stop_unit(self) -> None:
        with contextlib.suppress(AgentError):
            await self._units.run_job(JobType.STOP, ETCD_COPY_UNIT, _STOP_TIMEOUT)

    async def _start_child(self, stack: contextlib.AsyncExitStack) -> Process:
        for name in (_CLIENT_SOCKET, _PEER_SOCKET):  # The unit's etcd leaves them if it crashes.
            await self._disks.state.run(partial((self._scratch / name).unlink, missing_ok=True))
        process = await self._spawn(self._binary, f"--config-file={SETTINGS_FILE}")
        stack.push_async_callback(kill_etcd, process)
        with contextlib.suppress(ProcessLookupError):
            resource.prlimit(process.pid, resource.RLIMIT_DATA, (MAX_CHILD_MEMORY, MAX_CHILD_MEMORY))
        return process

    async def _spawn(self, program: Path, *options: str) -> Process:
        with await self._disks.state.run((self._scratch / _LOG_FILE).open, "wb") as file:
            return await spawn_etcd(program, *options, directory=self._scratch, log=file, env=_CHILD_ENVIRONMENT)

    async def _wait_until_ready(self, client: EtcdClient, child: Process | None) -> None:
        ends = self._clock.monotonic() + START_TIMEOUT
        while child is None or child.returncode is None:
            with contextlib.suppress(AgentError):
                await client.status(_URL)
                return
            if self._clock.monotonic() > ends:
                raise Unavailable(f"etcd does not answer within {START_TIMEOUT:g} s")
            await asyncio.sleep(RETRY_DELAY)
        raise await self._describe_exit("etcd", child.returncode)

    async def _describe_exit(self, program: str, status: int) -> Unavailable:
        last_words = await self._disks.state.run(_read_last_words, self._scratch / _LOG_FILE)
        return Unavailable(f"{program} ends with status {status}{last_words}")


def _find_beside(binary: Path, names: tuple[str, ...]) -> Path | None:
    """Return a tool of the same installation. One in the PATH may be of another version."""
    tools = (place.with_name(name) for place in (binary.resolve(), binary) for name in names)
    return next((tool for tool in tools if os.access(tool, os.X_OK)), None)


def _read_last_words(path: Path) -> str:
    """Return why a program of etcd has ended, after a colon. Empty if its log does not say."""
    pattern = r'(?m)(?:^panic: |^fatal error: |^Error: |"fatal".*"error":")([^"\n]{1,200})'
    with contextlib.suppress(OSError), path.open(errors="replace") as file:
        if found := re.search(pattern, file.read(2**16)):
            return f": {found[1]}"
    return ""
