"""Each check tells the doctor what it could not examine, so that an ignored finding stays ignored."""

import asyncio
import socket
from collections.abc import Iterator, Sequence
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.boot.directory import SetState, Update
from agent.boot.findings import PATIENCE, boot_checks
from agent.boot.keeper import RoundResult
from agent.boot.plan import BootCause, BootProblem, Plan
from agent.config import Config, LiveConfig
from agent.config.sections import BootConfig
from agent.doctor.doctor import DoctorCheck, DoctorCheckResult
from agent.doctor.finding import THIS_HEAD
from agent.heads.name_findings import name_checks
from agent.tls.cluster_members import ClusterMembers, Head
from tests.copies.three_heads import StoreHead, three_heads

pytestmark = pytest.mark.release


@pytest.fixture
def heads(tmp_path: Path) -> Iterator[list[StoreHead]]:
    with three_heads(tmp_path) as heads:
        yield heads


async def run(checks: Sequence[DoctorCheck], name: str) -> DoctorCheckResult:
    return await next(check for check in checks if check.name == name).run()


@pytest.mark.parametrize("state", ["up", "stopped", "maintenance"])
def test_a_head_that_does_not_answer_or_is_not_asked_is_unknown(heads: list[StoreHead], state: str) -> None:
    one, two, _ = heads
    if state != "up":
        two.stop()
    if state == "maintenance":
        one.run(one.agent.heads.service.set_maintenance(two.uid, 600))
        one.run(one.agent.registry.load())
    unknown = one.run(run(one.agent.heads.checks, "heads")).unknown_subjects
    assert set(unknown) == (set() if state == "up" else {two.uid, THIS_HEAD})


@pytest.mark.parametrize("has_store", [True, False])
def test_a_scan_that_fails_is_incomplete(heads: list[StoreHead], *, has_store: bool) -> None:
    head = heads[0]
    if not has_store:
        head.root.rmdir()

    async def examine() -> DoctorCheckResult:
        scans = asyncio.create_task(head.agent.files.service.run_scans())
        await head.agent.files.service.first_scan.wait()
        scans.cancel()
        await asyncio.wait([scans])
        return await run(head.agent.files.checks, "file store")

    assert head.run(examine()).is_complete == has_store


@pytest.mark.parametrize(("error", "is_complete"), [(socket.gaierror, True), (TimeoutError, False)])
async def test_a_lookup_that_times_out_is_incomplete(
    monkeypatch: pytest.MonkeyPatch, error: type[OSError], *, is_complete: bool
) -> None:
    def fail(*_: object) -> None:
        raise error

    monkeypatch.setattr(socket, "getaddrinfo", fail)
    heads = {"other": Head("", url="https://head2.invalid:52390")}
    checks = name_checks(lambda: ClusterMembers("cluster", "own", heads, {}, 1), heads.keys)
    assert (await run(checks, "names")).is_complete == is_complete


@pytest.mark.parametrize(("waited", "is_complete"), [(0.0, False), (PATIENCE, True)])
async def test_a_set_that_may_still_wait_for_its_file_is_incomplete(
    tmp_path: Path, waited: float, *, is_complete: bool
) -> None:
    state = SetState(Plan("uid", "node", {}, "", "1", None), BootProblem(BootCause.AWAITED, "is on its way"))

    async def look() -> RoundResult:
        return RoundResult(0, Update([state]), waited={"uid": waited})

    keeper = SimpleNamespace(root=tmp_path, is_witness=lambda: False, look=look)
    checks = boot_checks(keeper, LiveConfig(Config(boot=BootConfig(directory=tmp_path))))
    assert (await run(checks, "boot directory")).is_complete == is_complete
