"""A whole upload is deleted only when it is certain that no record gets it."""

import asyncio
from pathlib import Path

import pytest

from agent.base.errors import Unavailable
from agent.files.disk import upload_traces
from agent.images.content.dead_uploads import DeadUploadSweeper
from tests.support.fakes.memory_store import MemoryStore
from tests.support.machine.disks import DISKS


def sweeper(root: Path, store: MemoryStore) -> DeadUploadSweeper:
    (root / "whole").write_text("x")
    return DeadUploadSweeper(DISKS, root, store, lambda: asyncio.sleep(0, result=()))


async def test_in_a_cluster_it_takes_two_sweeps_in_a_row_with_a_quorum(tmp_path: Path) -> None:
    store = MemoryStore(backend="etcd")
    dead = sweeper(tmp_path, store)
    upload_traces.create_mark(tmp_path, "whole", dead.owner)
    assert not await dead.sweep()
    store.staleness = 9.0
    with pytest.raises(Unavailable):
        await dead.sweep()
    store.staleness = None
    assert not await dead.sweep()
    assert (tmp_path / "whole").exists()
    assert await dead.sweep()
    assert not (tmp_path / "whole").exists()


async def test_a_mark_that_the_agent_has_not_made_deletes_nothing(tmp_path: Path) -> None:
    dead = sweeper(tmp_path, MemoryStore())
    (tmp_path / upload_traces.mark_name("whole", dead.owner)).symlink_to("whole")
    assert await dead.sweep()
    assert (tmp_path / "whole").exists()
