"""What only the wiring of the whole agent decides."""

from datetime import timedelta
from pathlib import Path

from msgspec.structs import replace

from agent.base.text.formatting import rfc3339
from tests.support.agents.local_head import LocalHead
from tests.support.fakes.clock import StillClock

UNIT = "clusterware.service"


async def test_a_lost_disk_of_one_agent_does_not_affect_another_in_its_process(tmp_path: Path) -> None:
    async with LocalHead(tmp_path, 1).running() as one, LocalHead(tmp_path, 2).running() as two:
        one.state.rename(one.directory / "unmounted")
        one.state.mkdir()
        await one.answer("GET", "/database/backups", status=503)
        assert await two.data("GET", "/database/backups") == []


async def test_a_witness_and_a_head_in_maintenance_restart_no_service(tmp_path: Path) -> None:
    head = LocalHead(tmp_path, clock=StillClock())
    async with head.built():
        own = head.members().heads[head.uid]
        restarter = head.agent.services.supervisor.restarter
        await head.put_head(head.uid, replace(own, witness=True))
        assert "witness" in str(restarter.pauses.reason(UNIT))
        await head.put_head(head.uid, own)
        assert not restarter.pauses.reason(UNIT)
        await head.put_head(head.uid, replace(own, maintenance=rfc3339(head.clock.now() + timedelta(hours=1))))

    async with head.built():
        restarter = head.agent.services.supervisor.restarter
        assert "in maintenance until" in str(restarter.pauses.reason(UNIT))
        head.clock.move(3600)
        assert not restarter.pauses.reason(UNIT)
