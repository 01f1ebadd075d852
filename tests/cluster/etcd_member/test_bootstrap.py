"""A first member of etcd that may not start is stopped, and gets no records."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.base.errors import Unavailable
from agent.cluster.etcd_member.bootstrap import bootstrap_etcd
from agent.cluster.state.directories import MembershipDirectory
from agent.config import Config
from tests.support.fakes.clock import StillClock
from tests.support.fakes.cluster_members import ME
from tests.support.machine.disks import DISKS


class BlockedUnit:
    """A fake of `EtcdUnit`, whose port is taken."""

    is_stopped = False

    async def start_problem(self, _member: object) -> str:
        return "another program uses its port"

    async def stop(self) -> None:
        self.is_stopped = True


async def test_no_cluster_is_formed_if_another_program_has_the_port_of_etcd(tmp_path: Path) -> None:
    unit = BlockedUnit()
    identity = SimpleNamespace(uid=ME, address="127.0.0.1")
    with pytest.raises(Unavailable, match="another program"):
        await bootstrap_etcd(
            DISKS, Config(), unit, None, lambda _url: {}, identity, MembershipDirectory(tmp_path), [], StillClock()
        )
    assert unit.is_stopped
