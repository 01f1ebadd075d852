"""An agent with --dev on a machine without systemd, such as a container."""

import asyncio
from pathlib import Path

from agent.app.dev import dev_mode
from agent.base.text.advice import Message, command
from agent.config.mode import SystemdAccess
from agent.systemd.dev_managers import AbsentUnitManager
from agent.systemd.units import UnitEvent
from tests.support.machine.disks import DISKS


async def test_the_only_advice_is_the_simulation(tmp_path: Path) -> None:
    events: asyncio.Queue[UnitEvent] = asyncio.Queue()
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(AbsentUnitManager(DISKS).run(events.put_nowait))
        outage = await events.get()
        running.cancel()
    note = dev_mode(tmp_path, SystemdAccess.NONE, None).notes["services"]
    assert Message.of(outage.todo).commands == Message.of(note).commands == [command("make", "run")]
