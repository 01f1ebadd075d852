"""The systemd unit of this head's etcd member, and the files that the unit needs."""

import asyncio
import contextlib
import json
import os
import subprocess
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import structlog

from agent.base.disks import durable_files, file_presence
from agent.base.disks.disks import Disks
from agent.base.errors import DependencyFailed, Forbidden, NotFound, TimedOut, Unavailable
from agent.base.host.addresses import accepted_connections, is_port_taken
from agent.base.text.advice import Message, Text, command, ctl, systemctl
from agent.cluster.etcd_member.certificates import RELOAD_FILE
from agent.cluster.etcd_member.settings import DATA_LINK, DATABASE_FILE, NEW_MEMBER_FILE, SETTINGS_FILE, LocalMember
from agent.cluster.etcd_member.versions import format_version, parse_version
from agent.config.system_files import ETCD_UNIT
from agent.systemd.units import JobType, UnitManager

log = structlog.get_logger()

_JOB_TIMEOUT = 40.0
"""Seconds for a job. A start builds the sandbox three times, and its version check may take 10 s.

The agent's own start waits for it, and has 90 s. systemd kills an etcd that has not stopped after 5 s.
"""
HIDDEN_DIRECTORIES = ("/opt/scyld", "/root", "/boot", "/home", "/run/user", "/tmp", "/var/tmp")
"""Where the unit cannot see a program, because of InaccessiblePaths=, ProtectHome= and PrivateTmp=."""
_VISIBLE_BINARY = "/usr/local/bin/etcd"


class EtcdUnit:
    """The only object that starts and stops the unit. It runs one job at a time, because a start cancels a stop.

    The configuration file changes only while the unit is stopped. So it is always that of the running member.
    """

    def __init__(self, disks: Disks, state: Path, units: UnitManager, binary: Path, hidden: Sequence[str] = ()) -> None:
        """`hidden` are the directories that the sandbox of the unit hides."""
        self._disks = disks
        self._settings_file = state / SETTINGS_FILE
        self._units = units
        self._binary = binary
        self._hidden = hidden
        self._lock = asyncio.Lock()
        self._is_shut_down = False
        self._installed = (0, 0), ""
        """The inode and ctime of the program when it was last asked for its version, and that version."""

    async def run(self, settings: str, *, fresh: bool = False) -> None:
        """Run the member with this configuration. Restarts it if it has another one. `fresh`: it may have no data yet.

        The member answers later, when it has a quorum, and a new one when it has all records. Raises Unavailable.
        """
        await self.require_binary()
        async with self._lock:
            self._check_may_start()
            if await self.read_settings() != settings:
                await self._run_job(JobType.STOP)
                await prepare_in_thread(self._disks, lambda: self._write(settings, fresh=fresh))
            await self._run_job(JobType.START)

    async def mark_initialized(self) -> None:
        """Note that the member has data. From now on it does not start without them."""
        mark = self._settings_file.with_name(NEW_MEMBER_FILE)
        # On a frozen file system, unlink(2) blocks even without a file.
        if await prepare_in_thread(self._disks, partial(file_presence.exists, mark)):
            await prepare_in_thread(self._disks, lambda: mark.unlink(missing_ok=True))

    async def read_revoked(self) -> set[str]:
        """Return the heads whose revoked signatures the member may still accept. Empty if they are not known."""
        mark = self._settings_file.with_name(RELOAD_FILE)
        return set((await prepare_in_thread(self._disks, lambda: _read_text(mark)) or "").split())

    async def close_peer_connections(self, member: LocalMember) -> None:
        """End all connections to the peer port, unless the member has stopped since the last revocation.

        A reload of the unit does this, and the other members connect again at once. Raises Unavailable.
        """
        mark = self._settings_file.with_name(RELOAD_FILE)
        if not await prepare_in_thread(self._disks, mark.exists):
            return
        async with self._lock:
            self._check_may_start()
            list_connections = partial(accepted_connections, member.address, member.peer_port)
            before = await prepare_in_thread(self._disks, list_connections)
            with contextlib.suppress(Unavailable):  # Only the result counts: `ss --kill` also fails silently.
                await self._run_job(JobType.RELOAD)
            if before & await prepare_in_thread(self._disks, list_connections):
                log.warning("Database member restarted, to end the connections of an evicted head")
                await self._run_job(JobType.STOP)
                await self._run_job(JobType.START)
            await prepare_in_thread(self._disks, lambda: mark.unlink(missing_ok=True))

    async def stop(self) -> None:
        """Stop the member, and remove its configuration so that nothing starts it. Raises Unavailable."""
        async with self._lock:
            await self._stop()

    async def shut_down(self, remove_data: Callable[[], None] | None = None) -> None:
        """Stop the member until the agent restarts, and then call `remove_data` in a thread.

        Raises Unavailable. Then the member may be started again.
        """
        async with self._lock:
            await self._stop()
            if remove_data is not None:
                await self._disks.state.run(remove_data)
            self._is_shut_down = True

    def _check_may_start(self) -> None:
        """Refuse a start that was decided before `shut_down` had ended."""
        if self._is_shut_down:
            raise Unavailable("cannot start the database: this head has removed its etcd member", code="member-down")

    async def _stop(self) -> None:
        if await prepare_in_thread(self._disks, partial(file_presence.exists, self._settings_file)):
            try:
                await self._run_job(JobType.STOP)
            finally:  # During a shutdown systemd accepts no jobs.
                await prepare_in_thread(self._disks, self._remove_files)

    async def read_settings(self) -> str | None:
        """Return the configuration of the running member. None if it was stopped."""
        return await prepare_in_thread(self._disks, lambda: _read_text(self._settings_file))

    def _write(self, settings: str, *, fresh: bool) -> None:
        data = Path(json.loads(settings)["data-dir"])
        data.parent.mkdir(mode=0o700, exist_ok=True)
        if fresh and not file_presence.exists(data / DATABASE_FILE):
            durable_files.write_atomically(self._settings_file.with_name(NEW_MEMBER_FILE), b"")
        link = self._settings_file.with_name(DATA_LINK)
        draft = link.with_name(f".{DATA_LINK}.new")
        draft.unlink(missing_ok=True)
        draft.symlink_to(os.path.relpath(data, link.parent))
        draft.rename(link)
        durable_files.write_atomically(self._settings_file, settings.encode())

    def _remove_files(self) -> None:
        for name in (self._settings_file.name, DATA_LINK, NEW_MEMBER_FILE):
            self._settings_file.with_name(name).unlink(missing_ok=True)

    async def require_binary(self) -> None:
        """Raises Unavailable (`no-etcd`), with the commands that install it, if there is no etcd to run."""
        if await self._disks.system.run(os.access, self._binary, os.X_OK):
            return
        await self._check_not_hidden()
        if await self._disks.system.run(os.path.exists, "/etc/debian_version"):
            todo = Message.of(command("apt-get", "install", "etcd-server").then(systemctl("mask", "--now", "etcd")))
        else:
            todo = Message(t"install etcd 3.4.17 or newer as {self._binary}, or set [etcd] binary to its path")
        raise Unavailable(
            Message(t"cannot start the database: there is no {self._binary}. Run: {todo}"), code="no-etcd"
        )

    async def _check_not_hidden(self) -> None:
        """Raise Unavailable if the sandbox hides the program. Only call it after a failure: a drop-in may expose it."""
        target = Path(await self._disks.system.run(os.path.realpath, self._binary))
        for directory in self._hidden:
            if self._binary.is_relative_to(directory) or target.is_relative_to(directory):
                install = command("install", target, _VISIBLE_BINARY, root=True)
                reason = Message(
                    t"cannot start the database: the sandbox of its unit hides {directory}. Copy etcd with "
                    t"`{install}`, set [etcd] binary = {_VISIBLE_BINARY}, and run `{ctl('setup', root=True)}`"
                )
                raise Unavailable(reason, code="no-etcd")

    async def start_problem(self, member: LocalMember) -> Text | None:
        """Return why etcd could not open the ports of this member. None if it could."""
        ports = (("client_port", member.client_port, member.client_port_origin), ("peer_port", member.peer_port, ""))
        for key, port, origin in ports:
            if await self._disks.system.run(is_port_taken, member.address, port):
                find_program = command("ss", "-ltnp", "sport", str(port), root=True)
                return Message(
                    t"another program uses port {port}{origin}, which etcd needs. To find it: `{find_program}`. "
                    t"Stop it, or set another [etcd] {key}, run `{ctl('config', 'apply', root=True)}` and restart "
                    t"the agent"
                )
        return None

    async def installed_version(self) -> str:
        """Return the version of the program, which may be newer than the running member. Empty if it is not known."""
        try:
            status = await self._disks.system.run(self._binary.stat)
            if self._installed[0] != (identity := (status.st_ino, status.st_ctime_ns)):
                process = await asyncio.create_subprocess_exec(self._binary, "--version", stdout=subprocess.PIPE)
                output = (await process.communicate())[0].decode(errors="replace")
                self._installed = identity, format_version(parse_version(output))
        except OSError:
            return ""
        return self._installed[1]

    async def _run_job(self, verb: JobType) -> None:
        """Run a job of systemd. Raises Unavailable with what to do."""
        failure = f"cannot {verb} the database"
        look = Message(t"see `{command('journalctl', '-u', ETCD_UNIT, root=True)}`")
        try:
            result = await self._units.run_job(verb, ETCD_UNIT, _JOB_TIMEOUT)
        except Forbidden as err:
            raise Unavailable(Message(t"{failure}: {err}: as root, run `{ctl('config', 'apply', root=True)}`")) from err
        except NotFound as err:
            if verb is JobType.STOP:
                return
            raise Unavailable(f"{failure}: {ETCD_UNIT} is not installed: install the package again") from err
        except TimedOut as err:
            seconds = f"{_JOB_TIMEOUT:g}"
            raise Unavailable(Message(t"{failure} within {seconds} s: {look}")) from err
        except DependencyFailed as err:
            raise Unavailable(Message(t"{failure}: {err}: {look}")) from err
        if result != "done":
            if verb is JobType.START:
                await self._check_not_hidden()
            raise Unavailable(Message(t"{failure}: systemd says {result}: {look}"))
        if verb is JobType.STOP:
            await prepare_in_thread(
                self._disks, lambda: self._settings_file.with_name(RELOAD_FILE).unlink(missing_ok=True)
            )


def _read_text(path: Path) -> str | None:
    with contextlib.suppress(FileNotFoundError):
        return path.read_text(encoding="utf-8", errors="replace")
    return None


async def prepare_in_thread[T](disks: Disks, work: Callable[[], T]) -> T:
    """Run blocking work on the files of etcd. Raises Unavailable for an OSError, and if the disk hangs."""

    def name_file() -> T:
        try:
            return work()
        except OSError as err:
            place = f"{err.filename}: " if err.filename else ""
            raise Unavailable(f"cannot prepare the database: {place}{err.strerror}") from err

    return await disks.state.attempt("prepare the database", name_file)
