"""The systemd unit of the etcd member."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import cast

from agent.cluster.member.settings import NEW_MEMBER_FILE
from agent.cluster.member.unit import EtcdUnit
from agent.systemd.units import JobType, UnitManager
from tests.support.machine.disks import DISKS


class RecordingUnits:
    """Records the jobs, which all succeed."""

    def __init__(self) -> None:
        self.jobs: list[JobType] = []

    async def run_job(self, verb: JobType, _unit: str, _timeout: float) -> str:
        """Record a job."""
        self.jobs.append(verb)
        return "done"


async def test_new_member_is_not_restarted_while_it_receives_the_records(tmp_path: Path) -> None:
    units = RecordingUnits()
    unit = EtcdUnit(DISKS, tmp_path, cast("UnitManager", units), Path(sys.executable))
    settings = json.dumps({"data-dir": str(tmp_path / "etcd" / "1")})
    for _ in range(3):
        await unit.run(settings, fresh=True)
    assert units.jobs == [JobType.STOP, JobType.START, JobType.START, JobType.START]
    assert (tmp_path / NEW_MEMBER_FILE).exists()
