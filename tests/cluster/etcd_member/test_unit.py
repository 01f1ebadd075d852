"""The systemd unit of the etcd member."""

import asyncio
import json
import re
import socket
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from agent.base.errors import AgentError, DependencyFailed, Forbidden, NotFound, TimedOut, Unavailable
from agent.base.host.names import ETCD_UNIT
from agent.cluster.etcd_member.certificates import RELOAD_FILE
from agent.cluster.etcd_member.settings import DATABASE_FILE, NEW_MEMBER_FILE, LocalMember
from agent.cluster.etcd_member.unit import EtcdUnit
from agent.systemd.units import JobType, UnitManager
from tests.support.documents import ROOT
from tests.support.machine.disks import DISKS


class RecordingUnits:
    """Records the jobs, which all end with `result`, or raise `error`."""

    def __init__(self) -> None:
        self.jobs: list[JobType] = []
        self.result = "done"
        self.error: AgentError | None = None
        self.duration = 0.0

    async def run_job(self, verb: JobType, _unit: str, timeout: float) -> str:
        """Record a job."""
        self.jobs.append(verb)
        if self.duration > timeout:
            raise TimedOut("the job continues")
        if self.error:
            raise self.error
        return self.result


async def test_new_member_is_not_restarted_while_it_receives_the_records(tmp_path: Path) -> None:
    units = RecordingUnits()
    unit = EtcdUnit(DISKS, tmp_path, cast("UnitManager", units), Path(sys.executable))
    settings = json.dumps({"data-dir": str(tmp_path / "etcd" / "1")})
    for _ in range(3):
        await unit.run(settings, fresh=True)
    assert units.jobs == [JobType.STOP, JobType.START, JobType.START, JobType.START]
    assert (tmp_path / NEW_MEMBER_FILE).exists()


@pytest.fixture
def units() -> RecordingUnits:
    return RecordingUnits()


@pytest.fixture
def unit(tmp_path: Path, units: RecordingUnits) -> EtcdUnit:
    return EtcdUnit(DISKS, tmp_path, cast("UnitManager", units), Path(sys.executable))


@pytest.fixture
def settings(tmp_path: Path) -> str:
    return json.dumps({"data-dir": str(tmp_path / "etcd" / "1")})


async def test_a_member_that_has_lost_its_data_may_not_start_empty(
    tmp_path: Path, unit: EtcdUnit, settings: str
) -> None:
    await unit.run(settings)
    assert not (tmp_path / NEW_MEMBER_FILE).exists()


async def test_a_new_member_with_data_may_not_start_empty(tmp_path: Path, unit: EtcdUnit, settings: str) -> None:
    data = tmp_path / "etcd" / "1" / DATABASE_FILE
    data.parent.mkdir(parents=True)
    data.touch()
    await unit.run(settings, fresh=True)
    assert not (tmp_path / NEW_MEMBER_FILE).exists()


async def test_a_member_that_has_run_may_not_start_empty(tmp_path: Path, unit: EtcdUnit, settings: str) -> None:
    await unit.run(settings, fresh=True)
    await unit.mark_initialized()
    assert not (tmp_path / NEW_MEMBER_FILE).exists()


async def test_nothing_starts_a_member_again_whose_stop_has_failed(
    unit: EtcdUnit, units: RecordingUnits, settings: str
) -> None:
    await unit.run(settings)
    units.result = "canceled"
    with pytest.raises(Unavailable, match="systemd says canceled"):
        await unit.stop()
    assert await unit.read_settings() is None


async def test_a_member_is_restarted_if_a_revoked_connection_survives_the_reload(
    tmp_path: Path, unit: EtcdUnit, units: RecordingUnits
) -> None:
    (tmp_path / RELOAD_FILE).touch()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address, port = listener.getsockname()
        with socket.create_connection((address, port)), listener.accept()[0]:
            await unit.close_peer_connections(LocalMember("a" * 32, address, address, 0, port, tmp_path, tmp_path))
    assert units.jobs == [JobType.RELOAD, JobType.STOP, JobType.START]


async def test_a_member_is_not_stopped_for_new_settings_if_its_program_is_gone(
    tmp_path: Path, units: RecordingUnits, settings: str
) -> None:
    unit = EtcdUnit(DISKS, tmp_path, cast("UnitManager", units), tmp_path / "missing")
    with pytest.raises(Unavailable, match="there is no"):
        await unit.run(settings)
    assert units.jobs == []


async def test_a_slow_head_has_time_for_the_sandbox_and_for_the_whole_version_check(
    unit: EtcdUnit, units: RecordingUnits, settings: str
) -> None:
    """In an emulator, systemd took 12 s for the sandbox alone, and 23 s with its debug log."""
    limits = re.findall(r"\btimeout (\d+) ", (ROOT / "systemd" / ETCD_UNIT).read_text())
    assert limits
    units.duration = 23 + sum(map(int, limits))
    await unit.run(settings)
    assert units.jobs[-1] is JobType.START


@pytest.mark.parametrize(
    ("error", "advice"),
    [
        (Forbidden, "config apply"),
        (NotFound, "install the package again"),
        (TimedOut, "journalctl"),
        (DependencyFailed, "journalctl"),
    ],
)
async def test_a_job_that_fails_says_what_to_do(
    unit: EtcdUnit, units: RecordingUnits, settings: str, error: type[AgentError], advice: str
) -> None:
    units.error = error("systemd refuses")
    with pytest.raises(Unavailable, match=advice):
        await unit.run(settings)


async def test_a_unit_that_is_not_installed_counts_as_stopped(
    unit: EtcdUnit, units: RecordingUnits, settings: str
) -> None:
    await unit.run(settings)
    units.error = NotFound("no such unit")
    await unit.stop()
    assert await unit.read_settings() is None


async def test_a_member_whose_files_cannot_be_written_is_not_started(
    tmp_path: Path, unit: EtcdUnit, units: RecordingUnits, settings: str
) -> None:
    (tmp_path / "etcd").touch()
    with pytest.raises(Unavailable, match=f"cannot prepare the database: {tmp_path}/etcd: "):
        await unit.run(settings)
    assert JobType.START not in units.jobs


async def test_no_connection_is_closed_without_a_revocation(
    tmp_path: Path, unit: EtcdUnit, units: RecordingUnits
) -> None:
    await unit.close_peer_connections(LocalMember("a" * 32, "127.0.0.1", "127.0.0.1", 0, 0, tmp_path, tmp_path))
    assert units.jobs == []


@pytest.mark.parametrize(("taken", "key"), [(1, "client_port"), (2, "peer_port")])
async def test_a_port_of_another_user_is_named(tmp_path: Path, units: RecordingUnits, taken: int, key: str) -> None:
    async def probe(_is_port_taken: object, _address: str, port: int) -> bool:
        return port == taken  # Only root could listen as another user.

    disks = SimpleNamespace(system=SimpleNamespace(run=probe))
    unit = EtcdUnit(disks, tmp_path, cast("UnitManager", units), Path(sys.executable))
    member = LocalMember("a" * 32, "127.0.0.1", "127.0.0.1", 1, 2, tmp_path, tmp_path)
    assert f"[etcd] {key}" in str(await unit.start_problem(member))


async def test_no_start_cancels_or_follows_a_shutdown(
    tmp_path: Path, unit: EtcdUnit, units: RecordingUnits, settings: str
) -> None:
    await unit.run(settings)
    units.jobs.clear()
    stopped, started = await asyncio.gather(
        unit.shut_down((tmp_path / "etcd").rmdir), unit.run(settings), return_exceptions=True
    )
    assert (stopped, type(started), units.jobs) == (None, Unavailable, [JobType.STOP])
    assert list(tmp_path.iterdir()) == []


async def test_a_member_whose_shutdown_has_failed_keeps_its_data_and_may_start(
    tmp_path: Path, unit: EtcdUnit, units: RecordingUnits, settings: str
) -> None:
    await unit.run(settings)
    units.result = "failed"
    with pytest.raises(Unavailable):
        await unit.shut_down((tmp_path / "etcd").rmdir)
    assert (tmp_path / "etcd").exists()
    units.result = "done"
    await unit.run(settings)


@pytest.mark.parametrize("name", ["hidden/etcd", "hidden/unseen", "link"])
async def test_a_failed_start_says_that_the_sandbox_hides_the_program(tmp_path, units, settings, name):
    hidden = tmp_path / "hidden"
    hidden.mkdir()
    (hidden / "etcd").touch(0o755)
    (tmp_path / "link").symlink_to(hidden / "etcd")
    (tmp_path / "etcd.yaml").write_text(settings)
    units.result = "failed"
    with pytest.raises(Unavailable, match=f"sandbox of its unit hides {hidden}.* /usr/local/bin/etcd"):
        await EtcdUnit(DISKS, tmp_path, units, tmp_path / name, [str(hidden)]).run(settings)


async def test_a_program_that_a_drop_in_exposes_starts(tmp_path, units, settings):
    await EtcdUnit(DISKS, tmp_path, units, Path(sys.executable), ["/"]).run(settings)
    assert units.jobs[-1] is JobType.START
