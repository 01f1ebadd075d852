"""Faults of the state disk, on a single head."""

import re
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path

import pytest

from tests.faults.checks import is_named, is_well, rest_works
from tests.faults.heads import Head, Site
from tests.faults.slow_disk import raises_no_alarm
from tests.support.machine.disk_faults import covered, disconnected, frozen, full, read_only, unanswered
from tests.support.machine.loop_disk import loop_disk
from tests.support.machine.small_disk import RARE_XFS

pytestmark = [pytest.mark.bus, pytest.mark.release]

Fault = Callable[[Path], AbstractContextManager[object]]


@pytest.fixture
def state(request: pytest.FixtureRequest, site: Site) -> Path:
    (site.directory / "head0").mkdir()
    filesystem = getattr(request, "param", "ext4")
    return site.stack.enter_context(loop_disk(site.directory / "head0/state", filesystem))


@pytest.fixture
async def head(site: Site, state: Path) -> Head:
    one = await site.start()
    await is_well(one)
    return one


async def is_refused(head: Head) -> None:
    status, answer = await head.daemon.ask("POST", "/images", {"name": "refused"})
    assert status == 503, answer


async def recovers(head: Head) -> None:
    await is_well(head)
    await head.writes_records()
    assert "refused" not in [image["name"] for image in (await head.daemon.data("GET", "/images")).values()]
    await head.daemon.data("POST", "/database/backups", {})


def unmounted(directory: Path) -> AbstractContextManager[None]:
    return covered(directory, "-t", "tmpfs", "empty")


@pytest.mark.parametrize("lose", [disconnected, unmounted])
async def test_the_state_disk_is_gone(head: Head, state: Path, lose: Fault) -> None:
    with lose(state):
        await is_named(head, f"state directory {re.escape(str(state))} is gone", "mount its disk")
        await rest_works(head, [head.controls_services, head.gives_metrics], [partial(is_refused, head)])
        assert lose is disconnected or not list(state.iterdir())
    await recovers(head)


@pytest.mark.parametrize("hang", [frozen, unanswered])
async def test_the_state_disk_hangs(head: Head, state: Path, hang: Fault) -> None:
    with hang(state):
        await head.site.skip(30)
        await is_named(head, f"state directory {re.escape(str(state))} does not answer", "thaw")
        assert len(await head.problems()) == 1
        reads = [partial(head.daemon.ask, "GET", path) for path in ("/head/ca", "/heads/ca/rotate", "/database/check")]
        await rest_works(head, [head.controls_services, head.gives_metrics], [partial(is_refused, head), *reads])
    await recovers(head)


async def test_the_state_disk_is_slow(head: Head, state: Path) -> None:
    await raises_no_alarm(head, state, [head.lists_files])
    await recovers(head)


@pytest.mark.parametrize("state", ["ext4", RARE_XFS], indirect=True)
async def test_the_state_disk_is_full(head: Head, state: Path) -> None:
    with full(state):
        assert (await is_named(head, "the disk is full", "free space"))["subject"] == "state directory"
        works = [head.controls_services, head.gives_metrics, head.lists_files]
        works += [partial(head.daemon.data, "GET", path) for path in ("/images", "/head/services", "/heads/down")]
        await rest_works(head, works, [partial(is_refused, head)])
    await recovers(head)


async def test_the_state_disk_is_read_only(head: Head, state: Path) -> None:
    with read_only(state):
        assert (await is_named(head, "read-only", "repair the file system"))["subject"] == "state directory"
        works = [head.controls_services, head.gives_metrics, head.lists_files]
        await rest_works(head, works, [partial(head.daemon.ask, "POST", "/database/backups", {})])
    await recovers(head)
