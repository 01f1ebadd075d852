"""Runs a temporary etcd on a copy of a member's data. Without a quorum, the member itself answers no request."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import resource
import shutil
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

import aiohttp
from typing_extensions import override

from agent.base.disks import Disks
from agent.base.environment import Clock
from agent.base.errors import AgentError, Unavailable
from agent.cluster.member.bolt_file import read_applied_index
from agent.cluster.member.child import kill_etcd, spawn_etcd
from agent.cluster.member.raft_log import copy_without_applied, files_since_snapshot
from agent.cluster.member.settings import MAX_REQUEST_BYTES, MAX_TXN_OPS, QUOTA_BYTES
from agent.records.etcd.client import RETRY_DELAY, EtcdClient

START_TIMEOUT = 60.0
"""Seconds in which the temporary etcd must answer."""
MAX_MEMORY = 384 * 2**20
"""Bytes. The temporary etcd counts for the agent's MemoryMax=, and systemd stops the agent if that is exceeded."""
_URL = "http://localhost"
_CLIENT_SOCKET, _PEER_SOCKET = "client.invalid:1", "peer.invalid:1"
"""Files in the directory. etcd wants the name of a Unix socket to look like a host and a port."""
_LOG_FILE = "log"
_OPTIONS = {
    "force-new-cluster": "true",
    "data-dir": "data",
    "listen-client-urls": f"unix://{_CLIENT_SOCKET}",
    "advertise-client-urls": f"unix://{_CLIENT_SOCKET}",
    "listen-peer-urls": f"unix://{_PEER_SOCKET}",
    "heartbeat-interval": 10,
    "election-timeout": 100,
    "quota-backend-bytes": QUOTA_BYTES,
    "max-txn-ops": MAX_TXN_OPS,
    "max-request-bytes": MAX_REQUEST_BYTES,
    "logger": "zap",
    "log-level": "error",
}
_ENVIRONMENT = {
    # etcd calls its former peers until it has replayed their removal. A proxy at an impossible port ends each call
    # before it opens a socket. The agent's sandbox allows no network namespace.
    "HTTPS_PROXY": "http://127.0.0.1:65536",
    "NO_PROXY": ".invalid",
    # etcd reads its whole log into memory. Garbage and the stacks of threads count for MAX_MEMORY too.
    "GOGC": "10",
    "GOMAXPROCS": "1",
    "MALLOC_ARENA_MAX": "1",
}


class _MemberRemoved(Unavailable):
    """etcd cannot form a cluster from a log in which its own member was removed."""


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


@contextlib.asynccontextmanager
async def open_member_copy(
    disks: Disks, binary: Path, data: Path, scratch: Path, clock: Clock
) -> AsyncIterator[EtcdClient]:
    """Return a client that reads all that the member in `data` knows to be committed. Raises Unavailable.

    `data` is not changed. The directory `scratch` is created and removed, and only the agent's user can enter it.
    """
    async with contextlib.AsyncExitStack() as stack:
        try:
            client = await stack.enter_async_context(_open_copy(disks, binary, data, scratch, clock, with_log=True))
        except _MemberRemoved:  # Its database has all entries before the removal, because etcd applies them in order.
            client = await stack.enter_async_context(_open_copy(disks, binary, data, scratch, clock, with_log=False))
        yield client


@contextlib.asynccontextmanager
async def _open_copy(
    disks: Disks, binary: Path, data: Path, scratch: Path, clock: Clock, *, with_log: bool
) -> AsyncIterator[EtcdClient]:
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(disks.state.run, partial(shutil.rmtree, scratch, ignore_errors=True))
        try:
            await disks.state.run(_copy, data, scratch, with_log=with_log)
            directory = await disks.state.run(os.open, scratch, os.O_PATH)
            stack.callback(os.close, directory)
            with await disks.state.run((scratch / _LOG_FILE).open, "wb") as log:
                options = (f"--{name}={value}" for name, value in _OPTIONS.items())
                process = await spawn_etcd(binary, *options, directory=scratch, log=log, env=_ENVIRONMENT)
            stack.push_async_callback(kill_etcd, process)
            with contextlib.suppress(ProcessLookupError):
                resource.prlimit(process.pid, resource.RLIMIT_DATA, (MAX_MEMORY, MAX_MEMORY))
        except OSError as err:
            raise Unavailable(f"{err.filename or scratch}: {err.strerror}") from err
        # The path of a socket has at most 107 bytes, and the state directory may be anywhere.
        client = _SocketClient(f"/proc/self/fd/{directory}/{_CLIENT_SOCKET}", clock)
        stack.push_async_callback(client.close)
        await _wait_until_ready(disks, client, process, scratch / _LOG_FILE, clock)
        yield client


def _copy(data: Path, scratch: Path, *, with_log: bool) -> None:
    """Copy the data. Raises Unavailable, and OSError, which `shutil.copytree` would turn into a list of texts."""
    shutil.rmtree(scratch, ignore_errors=True)
    scratch.mkdir(mode=0o700)
    snap, wal = scratch / "data/member/snap", scratch / "data/member/wal"
    snap.mkdir(parents=True)
    for file in (data / "member/snap").iterdir():  # First: a log may be ahead of its database, but not behind.
        if file.name == "db" or (with_log and file.suffix in (".db", ".snap")):
            shutil.copyfile(file, snap / file.name)
    if not with_log:
        return
    wal.mkdir()
    try:
        if len(needed := files_since_snapshot(data)) > 1:  # One file has 64 MB, which fit into MAX_MEMORY.
            copy_without_applied(needed, wal, read_applied_index(snap / "db"))
            return
    except ValueError as err:
        raise Unavailable(str(err)) from err
    for file in (data / "member/wal").iterdir():
        if file.suffix == ".wal":
            shutil.copyfile(file, wal / file.name)


async def _wait_until_ready(
    disks: Disks, client: EtcdClient, process: asyncio.subprocess.Process, log: Path, clock: Clock
) -> None:
    ends = clock.monotonic() + START_TIMEOUT
    while process.returncode is None:
        with contextlib.suppress(AgentError):
            await client.status(_URL)
            return
        if clock.monotonic() > ends:
            raise Unavailable(f"etcd does not answer within {START_TIMEOUT:g} s")
        await asyncio.sleep(RETRY_DELAY)
    last_words = await disks.state.run(_read_last_words, log)
    kind = _MemberRemoved if last_words.endswith("removed all voters") else Unavailable
    raise kind(f"etcd ends with status {process.returncode}{last_words}")


def _read_last_words(log: Path) -> str:
    """Return why etcd has ended, after a colon. Empty if its log does not say."""
    with contextlib.suppress(OSError), log.open(errors="replace") as file:
        if found := re.search(r'(?m)(?:^panic: |^fatal error: |"fatal".*"error":")([^"\n]{1,200})', file.read(2**16)):
            return f": {found[1]}"
    return ""
