"""Two requests ask at the same time which images are unused."""

import asyncio
from pathlib import Path
from types import SimpleNamespace

from agent.base.state_file import JsonStateFile
from agent.config import Config, LiveConfig
from agent.images.usage.downloads import UnmarkedDownloads
from agent.images.usage.watch import STATE_FILE, ImageWatch
from tests.support.fakes.clock import StillClock
from tests.support.fakes.cluster_members import members
from tests.support.fakes.memory_store import MemoryStore
from tests.support.machine.disks import DISKS


async def test_an_observation_waits_for_the_one_before_it(tmp_path: Path) -> None:
    """The slower one would bring back the age of an image that the other has seen in use."""
    entered, proceed = asyncio.Queue[None](), asyncio.Event()

    async def objects(**_: object) -> list[object]:
        entered.put_nowait(None)
        await proceed.wait()
        return []

    async def stat_targets(_: object) -> dict[str, object]:
        return {}

    references = SimpleNamespace(objects=objects, stat_targets=stat_targets)
    state = JsonStateFile(DISKS, tmp_path / STATE_FILE)
    downloads = UnmarkedDownloads(JsonStateFile(DISKS, tmp_path / "downloads.json"))
    watch = ImageWatch(
        MemoryStore(), references, None, state, downloads, lambda: members({}), LiveConfig(Config()), StillClock()
    )
    async with asyncio.TaskGroup() as group:
        group.create_task(watch.observe())
        await entered.get()
        group.create_task(watch.observe())
        await asyncio.sleep(0)
        overlapping = entered.qsize()
        proceed.set()
    assert (overlapping, entered.qsize()) == (0, 1)
