"""The references of the platform's objects: the state between answers, and a full disk."""

import asyncio
import errno
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any

import pytest

from agent.base.errors import Unavailable
from agent.config import Config, FilesConfig, LiveConfig
from agent.files.platform.objects import (
    ObjectsByKind,
    PlatformObjects,
    PlatformState,
    ReferenceSummary,
    references_unknown_reason,
    update_state,
)
from agent.records.record import Kind
from tests.support.fakes.clock import StillClock
from tests.support.fakes.memory_files import MemoryFiles
from tests.support.fakes.memory_state import MemoryState


def answer(*names: str) -> ReferenceSummary:
    return ReferenceSummary(frozenset(names), {})


@pytest.mark.parametrize(
    ("released_at", "now", "is_kept"),
    [
        (1000, 4599, True),
        (1000, 4600, False),
        (90000, 60, True),  # The machine has rebooted a minute ago.
        (90000, 3600, False),
    ],
)
def test_a_released_name_counts_for_min_age_also_across_a_reboot(
    *, released_at: float, now: float, is_kept: bool
) -> None:
    state = PlatformState(frozenset({"new"}), {"old": released_at})
    assert ("old" in update_state(state, answer("new"), "", now, 3600).released) is is_kept


def test_a_name_is_released_when_no_object_has_it_any_more() -> None:
    state = update_state(PlatformState(), answer("a", "b"), "", 0, 3600)
    assert update_state(state, answer("a", "b"), "", 10, 3600) == state
    assert update_state(state, answer("a"), "", 10, 3600).released == {"b": 10}


@pytest.mark.parametrize(
    ("files", "from_platform", "is_unknown"),
    [
        (FilesConfig(), True, True),
        (FilesConfig(), False, False),
        (FilesConfig(platform_url="https://head1/api/v1"), True, False),
        (FilesConfig(records_complete=True), True, False),
    ],
)
def test_the_platforms_store_needs_the_platforms_objects(
    *,
    files: FilesConfig,
    from_platform: bool,
    is_unknown: bool,
) -> None:
    reason = references_unknown_reason(Config(files=files, store_from_platform=from_platform))
    assert (reason is not None) is is_unknown
    assert reason is None or ("platform_url" in str(reason) and "records_complete = yes" in str(reason))


class FullDisk:
    """`PersistentState` that cannot be written until `error` is None."""

    def __init__(self, error: int) -> None:
        self.error: int | None = error
        self.content: Mapping[str, Any] | None = None

    async def read(self) -> dict[str, Any] | None:
        """Nothing yet."""
        return None

    async def write(self, content: Mapping[str, Any]) -> None:
        """Fail as the operating system does."""
        if self.error is not None:
            raise Unavailable("cannot write platform.json") from OSError(self.error, "")
        self.content = content

    async def clear(self) -> None:
        """Not needed."""


async def fetch() -> ObjectsByKind:
    return {Kind.IMAGE: {"a" * 32: {"content": {"filename": "image"}}}}


def source(
    state_file: FullDisk | MemoryState, fetch: Callable[[], Awaitable[ObjectsByKind]] = fetch
) -> PlatformObjects:
    live = LiveConfig(Config(files=FilesConfig(platform_url="https://head1/api/v1", platform_token=Path("/none"))))
    return PlatformObjects(fetch, MemoryFiles().stat_files, state_file, live, StillClock())


@pytest.mark.parametrize("error", [errno.ENOSPC, errno.EDQUOT])
async def test_files_can_be_removed_while_the_disk_is_full(error: int) -> None:
    disk = FullDisk(error)
    objects = source(disk)
    assert "image" in await objects.list_references()
    disk.error = None
    assert "image" in await objects.list_references()
    assert disk.content is not None
    assert "image" in disk.content["names"]


async def test_if_the_state_cannot_be_saved_no_file_is_unused() -> None:
    with pytest.raises(Unavailable, match="cannot save which files"):
        await source(FullDisk(errno.EROFS)).list_references()


async def test_callers_that_wait_share_the_failure_of_the_next_reading() -> None:
    readings = 0

    async def fail() -> ObjectsByKind:
        nonlocal readings
        readings += 1
        await asyncio.sleep(0)  # The other callers arrive during the first reading.
        raise Unavailable(f"reading {readings} has failed")

    objects = source(MemoryState(), fail)
    errors = await asyncio.gather(*(objects.list_references() for _ in range(4)), return_exceptions=True)
    assert [str(error) for error in errors] == ["reading 1 has failed", *["reading 2 has failed"] * 3]
    with pytest.raises(Unavailable, match="reading 3"):
        await objects.list_references()


def test_a_name_in_a_refused_answer_is_released_later() -> None:
    state = update_state(PlatformState(), ReferenceSummary(frozenset({"old"}), {Kind.REPO: 0}), "url", 1.0, 60.0)
    assert update_state(state, ReferenceSummary(frozenset({"new"}), {}), "url", 2.0, 60.0).released == {"old": 2.0}
