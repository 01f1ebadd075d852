"""When an agent that starts stops its etcd first, and when it starts without a database."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.base.errors import Conflict, Unavailable
from agent.cluster.etcd_member.settings import SETTINGS_FILE
from agent.cluster.lifecycle.startup import _read_membership, _start_member
from agent.cluster.state.directories import MembershipDirectories
from tests.support.agents.local_head import LocalHead
from tests.support.etcd.unit import EtcdProcess
from tests.support.fakes.cluster_members import ME
from tests.support.machine.disks import DISKS


class Start:
    """A fake of `MemberSupervisor`, `EtcdUnit` and `CloneGuard`."""

    def __init__(self, *, is_copy: bool) -> None:
        self.jobs: list[str] = []
        self._is_copy = is_copy

    async def run(self, state: Path) -> None:
        config = SimpleNamespace(state=SimpleNamespace(directory=state), head=SimpleNamespace(uid=ME))
        await _start_member(DISKS, config, self, self, self)

    async def check(self) -> None:
        if self._is_copy:
            raise Conflict("another machine runs as this head", code="copy")

    async def start(self) -> None:
        self.jobs.append("start")

    async def stop(self) -> None:
        self.jobs.append("stop")


async def test_a_copy_of_a_head_stops_its_member(tmp_path: Path) -> None:
    start = Start(is_copy=True)
    with pytest.raises(Conflict):
        await start.run(tmp_path)
    assert start.jobs == ["stop"]


async def test_a_member_is_restarted_only_after_a_rotation_of_the_ca(tmp_path: Path) -> None:
    start = Start(is_copy=False)
    await start.run(tmp_path)
    assert start.jobs == ["start"]
    (tmp_path / "ca-former.pem").write_text("the former CA")
    await start.run(tmp_path)
    assert start.jobs == ["start", "stop", "start"]


async def test_a_full_disk_does_not_make_a_head_forget_its_membership(tmp_path: Path) -> None:
    memberships = MembershipDirectories(tmp_path)
    (memberships.current().path / "membership.json").write_text("{")
    with pytest.raises(Unavailable, match="is damaged"):
        await _read_membership(DISKS, memberships, tmp_path, is_disk_full=True)


async def test_a_single_head_stops_the_member_of_an_interrupted_change(tmp_path: Path) -> None:
    head = LocalHead(tmp_path)
    head.etcd = EtcdProcess(head.state / SETTINGS_FILE)
    head.state.mkdir(exist_ok=True)
    head.etcd.settings.write_text("{}")
    async with head.built():
        assert not head.etcd.settings.exists()


async def test_a_head_whose_link_to_its_records_is_missing_does_not_start_empty(tmp_path: Path) -> None:
    memberships = MembershipDirectories(tmp_path)
    memberships.current().records_path.touch()
    (tmp_path / "current").unlink()
    with pytest.raises(Unavailable, match="is missing"):
        await _read_membership(DISKS, memberships, tmp_path, is_disk_full=False)
