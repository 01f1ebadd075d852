"""The doctor: runs all checks together, and always makes a report."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from agent.base.errors import AgentError, TimedOut, Unavailable
from agent.base.jobs.loops import Loops
from agent.base.text.advice import Command, Message, Text, command, ctl
from agent.base.text.remote_advice import direct_to_head
from agent.doctor.doctor import Doctor, DoctorCheck, DoctorCheckResult, not_known
from agent.doctor.finding import Level, failed, ok
from agent.doctor.ignored import IgnoredFindings
from agent.doctor.wire import ServicesLine
from tests.support.fakes.clock import StillClock
from tests.support.fakes.memory_state import MemoryState
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS

TIMEOUT = 0.2
FINE = DoctorCheckResult([ok("a", "this head", "well")], {"services": ServicesLine(1, 2)})


def check(name: str, look: Callable[[], Awaitable[DoctorCheckResult]]) -> DoctorCheck:
    return DoctorCheck(name, look)


def giving(looked: DoctorCheckResult) -> Callable[[], Awaitable[DoctorCheckResult]]:
    async def look() -> DoctorCheckResult:
        return looked

    return look


def raising(err: AgentError) -> Callable[[], Awaitable[DoctorCheckResult]]:
    async def look() -> DoctorCheckResult:
        raise err

    return look


async def hanging() -> DoctorCheckResult:
    await asyncio.Event().wait()
    return FINE


def made(*checks: DoctorCheck, timeout: float = TIMEOUT) -> Doctor:
    about = {"uid": "u", "description": "d", "version": "1"}
    return Doctor(DISKS, Loops(DISKS), checks, lambda: about, StillClock(), IgnoredFindings(MemoryState()), timeout)


async def test_the_report_has_the_worst_finding_first() -> None:
    bad = failed("b", "this head", "not well", "mend it", cause="odd")
    report = await made(check("a", giving(FINE)), check("b", giving(DoctorCheckResult([bad])))).examine(local=True)

    assert report.level is Level.FAILED
    assert [finding.check for finding in report.findings] == ["b", "a"]
    assert report.services == ServicesLine(1, 2)
    assert (report.uid, report.store) == ("u", None)


async def test_an_ignored_finding_does_not_hide_what_is_not_known() -> None:
    bad = DoctorCheckResult([failed("b", "this head", "not well", "mend it", cause="odd")])
    doctor = made(check("a", giving(not_known("no answer"))), check("b", giving(bad)))
    (finding,) = (await doctor.examine(local=True)).findings
    assert finding.id
    await doctor.ignore(finding.id)

    report = await doctor.examine(local=True)

    assert (report.level, report.findings[0].cause) == (Level.WARNING, "not-known")


async def test_a_check_that_fails_is_a_finding() -> None:
    checks = check("x", raising(Unavailable("the bus is away"))), check("y", raising(TimedOut("it takes long")))
    report = await made(*checks, check("a", giving(FINE))).examine(local=True)

    assert [(f.check, f.level, f.detail) for f in report.findings[:2]] == [
        ("x", Level.FAILED, "the bus is away"),
        ("y", Level.WARNING, "it takes long"),
    ]
    assert all(finding.todo for finding in report.findings[:2])


async def test_a_check_that_hangs_is_a_finding() -> None:
    report = await made(check("x", hanging), check("a", giving(FINE))).examine(local=True)

    assert [finding.check for finding in report.findings] == ["x", "a"]
    assert f"within {TIMEOUT:g} s" in report.findings[0].detail


async def test_checks_run_concurrently() -> None:
    both = asyncio.Barrier(2)

    async def meet() -> DoctorCheckResult:
        await both.wait()
        return FINE

    report = await made(check("a", meet), check("b", meet)).examine(local=True)
    assert report.level is Level.OK


class Visited:
    """A check that takes as long as the test says, and tells how often it was made."""

    def __init__(self) -> None:
        self.times = 0
        self.begun = asyncio.Event()
        self.may_end = asyncio.Event()

    async def look(self) -> DoctorCheckResult:
        self.times += 1
        number = self.times
        self.begun.set()
        await self.may_end.wait()
        return DoctorCheckResult([ok("a", "this head", f"look {number}")])


async def test_concurrent_callers_share_the_next_run() -> None:
    visited = Visited()
    doctor = made(check("a", visited.look), timeout=60.0)
    async with asyncio.TaskGroup() as group:
        first = group.create_task(doctor.examine(local=True))
        await visited.begun.wait()
        crowd = [group.create_task(doctor.examine(local=True)) for _ in range(20)]
        await asyncio.sleep(0)
        visited.may_end.set()

    assert first.result().findings[0].detail == "look 1"
    assert {one.result().findings[0].detail for one in crowd} == {"look 2"}
    assert (await doctor.examine(local=True)).findings[0].detail == "look 3"


async def test_a_recent_report_is_reused() -> None:
    visited, clock = Visited(), StillClock()
    visited.may_end.set()
    doctor = Doctor(
        DISKS,
        Loops(DISKS),
        [check("a", visited.look)],
        lambda: {"uid": "u", "description": "", "version": "1"},
        clock,
        IgnoredFindings(MemoryState()),
    )
    for seconds, looks in ((0.0, 1), (4.0, 1), (2.0, 2)):
        clock.move(seconds)
        await doctor.examine(local=True, max_age=5.0)
        assert visited.times == looks


async def test_a_cancelled_caller_does_not_affect_others() -> None:
    visited = Visited()
    doctor = made(check("a", visited.look), timeout=60.0)
    async with asyncio.TaskGroup() as group:
        first = group.create_task(doctor.examine(local=True))
        await visited.begun.wait()
        second = group.create_task(doctor.examine(local=True))
        await asyncio.sleep(0)
        first.cancel()
        visited.may_end.set()

    assert second.result().findings[0].detail == "look 2"


@pytest.mark.parametrize(("local", "detail"), [(True, "/etc/x is odd"), (False, "(a path of that head) is odd")])
async def test_only_local_callers_get_paths(local: object, detail: str) -> None:
    doctor_of = made(
        check("a", giving(DoctorCheckResult([failed("a", "this head", "/etc/x is odd", "mend it", cause="odd")])))
    )
    report = await doctor_of.examine(local=bool(local))
    assert report.findings[0].detail == detail


CHGRP = command("chgrp", "agent", "/srv/a b")


@pytest.mark.parametrize(
    ("detail", "todo", "line"),
    [
        ("it is odd", Message(t"run `{CHGRP}`"), CHGRP),
        ("it is odd", Message(t"run `{command('sync')}`, then `{CHGRP}`"), None),
        ("it is odd", Message(t"run `{command('sync').then(command('dd', 'of=/srv/a'))}`"), None),
        ("it is odd", "mend it", CHGRP),
        (Message(t"it is odd. Run `{CHGRP}`"), "mend it", None),
    ],
)
async def test_for_a_command_with_a_path_the_reader_is_sent_to_that_head(
    detail: Text, todo: Text, line: Command | None
) -> None:
    given = failed("a", "this head", detail, todo, cause="odd", command=line)
    doctor = made(check("a", giving(DoctorCheckResult([given]))))
    (finding,) = (await doctor.examine(local=False)).findings
    shown = direct_to_head(Message.of(finding.description, finding.advice), "u")
    assert shown.commands == [ctl("status", on="u")]  # With --head, it would print this advice again.
    assert "/srv" not in repr(finding)
    assert "/srv" not in repr(await doctor.ignore(finding.id, local=False))


@pytest.mark.expects_bug
async def test_a_check_with_a_bug_is_a_failed_finding_and_the_others_run() -> None:
    bugs = [KeyError("secret")]

    async def look() -> DoctorCheckResult:
        if bugs:
            raise bugs[0]
        return DoctorCheckResult([])

    doctor = made(check("disk", look), check("disk", giving(FINE)))
    with log_lines() as lines:
        reports = [await doctor.examine(local=True) for _ in range(2)]

    for report in reports:
        assert [(one.check, one.level) for one in report.findings] == [("jobs", Level.FAILED), ("a", Level.OK)]
        assert report.findings[0].detail == (
            "the job `doctor` failed for disk with an internal error (KeyError), so its result is not known"
        )
    assert [line["event"] for line in lines] == ["Job raised an exception"]
    bugs.clear()
    assert (await doctor.examine(local=True)).level is Level.OK
