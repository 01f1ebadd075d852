"""Ignored findings: their IDs, and when they count again."""

from dataclasses import replace

import pytest

from agent.base.disks.usage import DiskUsage
from agent.base.errors import NotFound, Unavailable
from agent.base.jobs.loops import Loops
from agent.doctor.doctor import Doctor, DoctorCheck, DoctorCheckResult
from agent.doctor.finding import Finding, Level, failed, ok, warning
from agent.doctor.ignored import IgnoredFinding, IgnoredFindings, compute_id, filter_ignored
from agent.files.findings import check_disk
from tests.support.fakes.clock import StillClock
from tests.support.fakes.memory_state import MemoryState
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS

ODD = warning("clock", "head2", "its clock is 3 minutes ahead of the other heads'", "set it", cause="odd")
DOWN = failed("services", "dhcpd", "it is enabled and down (failed, exit-code)", "start it", cause="odd")


@pytest.mark.parametrize(
    ("detail", "later"),
    [
        ("the disk is nearly full: 91 % used, 1.2 GiB free", "the disk is nearly full: 97 % used, 3.0 MiB free"),
        ("the newest backup is 31 days old", "the newest backup is 2 weeks old"),
        ("2 of 3 members answer; 1 may fail", "1 of 5 members answer; 2 more may fail"),
        ("it is enabled and down (failed, exit-code)", "it is enabled and down (failed, signal); the start failed"),
        ("it is down", "the service does not run"),
        ("it was restarted 1 time", "it was restarted 14 times"),
    ],
)
def test_the_id_does_not_depend_on_the_sentence(detail: str, later: str) -> None:
    assert compute_id(replace(ODD, detail=detail)) == compute_id(replace(ODD, detail=later))


def test_another_check_subject_or_problem_has_another_id() -> None:
    others = [
        replace(ODD, check="disk"),
        replace(ODD, subject="head3"),
        replace(ODD, cause="silent"),
    ]
    assert len({compute_id(one) for one in (ODD, *others)}) == 4


def test_the_id_does_not_depend_on_the_level() -> None:
    assert compute_id(ODD) == compute_id(replace(ODD, level=Level.FAILED))


def test_a_disk_that_gets_fuller_keeps_its_id_until_it_is_full() -> None:
    def seen(used: float) -> str:
        found = check_disk(
            "file store",
            DiskUsage(size=100, free=int(100 - used), used_percent=used, inodes_used_percent=0),
            "make room",
        )
        return compute_id(found)

    assert seen(91) == seen(97) != seen(99)


@pytest.mark.parametrize(
    ("found", "uncertain", "remains"),
    [
        ([replace(ODD, id="a")], set(), True),
        ([replace(ODD, id="a", level=Level.FAILED)], set(), False),
        ([replace(ODD, id="a"), replace(ODD, id="a", level=Level.FAILED)], set(), False),
        ([], set(), False),
        ([], {"heads"}, True),
        ([], {"disk"}, False),
        ([replace(ODD, id="b", detail="it does not answer")], set(), True),
        ([replace(ODD, id="b", subject="head3")], set(), False),
        ([ok(ODD.check, ODD.subject, "right")], set(), False),
    ],
    ids=[
        "as before",
        "worse",
        "one is worse",
        "gone",
        "its source could not look",
        "another source could not look",
        "something else is wrong with it",
        "something is wrong with another",
        "well",
    ],
)
def test_a_finding_is_ignored_until_it_is_worse_or_gone(
    found: list[Finding], uncertain: set[str], remains: object
) -> None:
    ignored = {"a": IgnoredFinding(ODD.level, ODD.check, ODD.subject, "heads")}
    assert ("a" in filter_ignored(ignored, found, uncertain)) is remains


class Examined:
    """A doctor of one check, whose findings a test sets."""

    def __init__(self, state_file: MemoryState) -> None:
        self.findings: list[Finding] = []
        self.certain = True
        self.silent: list[str] = []
        about = {"uid": "u", "description": "d", "version": "1"}
        self.doctor = Doctor(
            DISKS,
            Loops(DISKS),
            [DoctorCheck("a", self._look)],
            lambda: about,
            StillClock(),
            IgnoredFindings(state_file),
        )

    async def _look(self) -> DoctorCheckResult:
        return DoctorCheckResult(self.findings, is_complete=self.certain, unknown_subjects=self.silent)

    async def shown(self) -> list[tuple[str, bool]]:
        """Subjects, and whether each is ignored."""
        return [(found.subject, found.ignored) for found in (await self.doctor.examine(local=True)).findings]


async def test_an_ignored_finding_is_shown_last_and_does_not_count() -> None:
    examined = Examined(MemoryState())
    examined.findings = [DOWN, ok("b", "c", "fine"), ODD]
    with log_lines() as logs:
        assert (await examined.doctor.ignore(compute_id(DOWN)))[0].ignored
    assert [line["finding"] for line in logs if line["event"] == "Finding ignored"] == [compute_id(DOWN)]
    assert await examined.shown() == [("head2", False), ("c", False), ("dhcpd", True)]
    assert (await examined.doctor.examine(local=True)).level is Level.WARNING


async def test_an_ignored_finding_counts_again_after_it_was_gone() -> None:
    examined = Examined(MemoryState())
    examined.findings = [ODD]
    await examined.doctor.ignore(compute_id(ODD))
    examined.findings, examined.certain = [], False
    assert await examined.shown() == []
    examined.findings = [ODD]
    assert await examined.shown() == [("head2", True)]
    examined.findings, examined.certain = [], True
    assert await examined.shown() == []
    examined.findings = [ODD]
    assert await examined.shown() == [("head2", False)]


async def test_an_ignored_finding_survives_a_restart_of_the_agent() -> None:
    state_file = MemoryState()
    before, after = Examined(state_file), Examined(state_file)
    before.findings = after.findings = [ODD]
    await before.doctor.ignore(compute_id(ODD))
    assert await after.shown() == [("head2", True)]
    await after.doctor.unignore(compute_id(ODD))
    assert await after.shown() == [("head2", False)]


async def test_an_unknown_finding_cannot_be_ignored() -> None:
    examined = Examined(MemoryState())
    examined.findings = [ok("b", "c", "fine")]
    with pytest.raises(NotFound):
        await examined.doctor.ignore(compute_id(ODD))
    with pytest.raises(NotFound):
        await examined.doctor.unignore(compute_id(ODD))


async def test_a_finding_is_not_ignored_if_the_disk_fails() -> None:
    state_file = MemoryState()
    state_file.problem = "the disk is full"
    examined = Examined(state_file)
    examined.findings = [ODD]
    with pytest.raises(Unavailable):
        await examined.doctor.ignore(compute_id(ODD))
    assert await examined.shown() == [("head2", False)]


async def test_a_damaged_state_file_ignores_nothing() -> None:
    state_file = MemoryState()
    state_file.content = {"a": 5}
    examined = Examined(state_file)
    examined.findings = [ODD]
    assert await examined.shown() == [("head2", False)]


def about(*items: str) -> Finding:
    return replace(ODD, detail=f"odd: {len(items)} from {items[0]}", items=items)


@pytest.mark.parametrize(
    ("runs", "is_complete", "is_ignored"),
    [
        (["ba"], True, True),
        (["a"], True, True),
        (["abc"], True, False),
        (["c"], True, False),
        (["abc"], False, False),
        (["a", "ab"], True, False),
        (["a", "ab"], False, True),
        (["", "ab"], True, False),
    ],
)
async def test_only_a_new_item_makes_a_finding_count_again(
    runs: list[str], *, is_complete: bool, is_ignored: bool
) -> None:
    state_file = MemoryState()
    before, examined = Examined(state_file), Examined(state_file)
    before.findings = [about("a", "b")]
    await before.doctor.ignore(compute_id(ODD))
    for items in runs:
        examined.findings, examined.certain = [about(*items) if items else replace(ODD, cause="other")], is_complete
        shown = await examined.shown()
    assert shown == [("head2", is_ignored)]


@pytest.mark.parametrize(
    ("other", "shown"), [(about("b"), [False, True]), (replace(about("a"), items=("b",)), [False])]
)
async def test_another_finding_with_the_same_id_counts(other: Finding, shown: list[bool]) -> None:
    examined = Examined(MemoryState())
    examined.findings = [about("a")]
    await examined.doctor.ignore(compute_id(ODD))
    examined.findings = [about("a"), other]
    assert [is_ignored for _, is_ignored in await examined.shown()] == shown
    assert (await examined.doctor.ignore(compute_id(ODD)))[1]
    assert (await examined.doctor.examine(local=True)).level is Level.OK


async def test_the_report_has_100_items_without_paths_and_all_are_ignored() -> None:
    examined, paths = Examined(MemoryState()), [f"/srv/{number:03}" for number in range(150)]
    examined.findings = [about(*paths)]
    assert (await examined.doctor.ignore(compute_id(ODD)))[0].items == tuple(paths[:100])
    (remote,) = (await examined.doctor.examine(local=False)).findings
    assert remote.ignored
    assert "/srv" not in str(remote.items)
    examined.findings = [about(*paths, "/srv/new")]
    assert await examined.shown() == [("head2", False)]


@pytest.mark.parametrize("meanwhile", [about("a", "b"), replace(about("a"), level=Level.FAILED)])
async def test_what_an_incomplete_check_finds_counts_but_ends_no_ignoring(meanwhile: Finding) -> None:
    examined = Examined(MemoryState())
    examined.findings = [about("a")]
    await examined.doctor.ignore(compute_id(ODD))
    examined.findings = [meanwhile]
    examined.certain = False
    assert await examined.shown() == [("head2", False)]
    examined.findings = [about("a")]
    examined.certain = True
    assert await examined.shown() == [("head2", True)]


async def test_a_silent_head_keeps_only_its_own_findings_ignored() -> None:
    examined = Examined(MemoryState())
    both = [ODD, replace(ODD, subject="head3")]
    examined.findings = both
    for finding in both:
        await examined.doctor.ignore(compute_id(finding))
    examined.findings = []
    examined.silent = ["head2"]
    assert await examined.shown() == []
    examined.findings = both
    assert await examined.shown() == [("head3", False), ("head2", True)]
