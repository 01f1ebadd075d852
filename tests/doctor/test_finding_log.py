"""Every finding is in the journal, from its beginning to its end."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from agent.base.errors import Unavailable
from agent.base.text.advice import Message, ctl, head
from agent.doctor.doctor import DoctorCheckResult
from agent.doctor.finding import failed, warning
from agent.doctor.finding_log import CheckRun, FindingLog
from agent.doctor.ignored import compute_id
from agent.log.head_names import HEAD_NAMES
from agent.log.journald import build_fields
from tests.base.skipping_loop import SkippingLoop
from tests.support.fakes.clinic import Clinic
from tests.support.fakes.memory_state import MemoryState
from tests.support.logs import log_lines

UID = "3f" * 16
OTHER = "4e" * 16
FILLING = warning("disk", "file store", "the disk is nearly full", "free space", cause="disk-full")
FULL = failed("disk", "file store", "the disk is full", "free space", cause="disk-full")
DOWN = failed("heads", UID, "it is down", Message(t"run `{ctl('heads', 'evict', UID)}`"), cause="head-down")
NO_RESULT = DoctorCheckResult([], is_complete=False)


def missing(*names):
    return failed("missing files", "file store", "files are missing", "sync", cause="missing", items=names)


def events(lines):
    return [f"{line['log_level']} {line['event'].removeprefix('Finding ')}" for line in lines]


@pytest.mark.parametrize(
    ("results", "expected"),
    [
        ([[FULL], [], [FULL], []], []),
        ([[FULL], [FULL], [FULL], [], []], ["error raised", "info cleared"]),
        ([[FILLING], [FILLING], [FULL], [FULL], [FILLING], [FILLING]],
         ["warning raised", "error changed", "warning changed"]),
        ([[FILLING], [FILLING], [FULL], [FILLING], [FULL], [FILLING]], ["warning raised"]),
        ([[FULL], [FULL], NO_RESULT, NO_RESULT], ["error raised"]),
        ([[FULL], [FULL], NO_RESULT, [FULL], [FULL], []], ["error raised", "info cleared"]),
        ([[FULL], NO_RESULT, [FULL]], ["error raised"]),
        ([[FULL], *[NO_RESULT] * 6, [FULL]], []),
        ([[DOWN], [DOWN], DoctorCheckResult([], unknown_subjects=[UID])], ["error raised"]),
        ([[missing("a", "b")]] * 2 + [[missing("a")]] * 2, ["error raised"]),
        ([[missing("a")]] * 2 + [[missing("a", "b")]] * 3, ["error raised", "error changed"]),
    ],
)  # fmt: skip
async def test_only_what_a_second_run_confirms_is_logged_and_ends_only_after_a_complete_check(results, expected):
    assert events(await Clinic().runs(*results)) == expected


async def test_runs_in_quick_succession_confirm_nothing():
    assert await Clinic().runs(*[[FULL]] * 10, [], seconds=1) == []


async def test_a_line_has_the_subject_the_cause_the_id_and_the_advice():
    HEAD_NAMES.update({UID: "north", OTHER: "south"})
    unheard = replace(
        warning("links", UID, Message(t"it is not heard by {head(OTHER)}"), DOWN.advice, cause="head-not-heard"),
        journal=("a line",),
    )
    raised, cleared = await Clinic().runs([unheard], [unheard], [])
    same = {"subject": UID, "head_uid": UID, "head_name": "north", "cause": "head-not-heard"}
    assert same.items() <= raised.items()
    assert same.items() <= cleared.items()
    assert raised["finding"] == cleared["finding"] == compute_id(unheard)
    assert raised["detail"] == cleared["was"] == "it is not heard by south"
    assert (raised["todo"], raised["last_lines"]) == (f"run `cw-headctl heads evict {UID}`", ("a line",))


async def test_an_ignored_finding_is_no_warning_until_it_counts_again():
    clinic = Clinic()
    clinic.result = DoctorCheckResult([FULL])
    await clinic.doctor.ignore(compute_id(FULL))
    assert events(await clinic.runs([FULL], [FULL])) == ["info raised"]
    await clinic.doctor.unignore(compute_id(FULL))
    assert events(await clinic.runs([FULL], [FULL])) == ["error changed"]


async def test_a_planned_absence_is_no_warning_while_it_is_planned():
    HEAD_NAMES.update({UID: "north", OTHER: "south"})
    voters = warning("database members", "all heads", "2 voters are silent", "look", cause="few", items=[UID, OTHER])
    clinic = Clinic()
    clinic.planned.add(UID)
    assert events(await clinic.runs(*[[DOWN, voters]] * 2)) == ["info raised", "warning raised"]
    clinic.planned.clear()
    assert events(await clinic.runs(*[[DOWN, voters]] * 2)) == ["error changed"]


async def test_a_finding_that_another_hides_has_not_ended():
    clinic = Clinic(merge=lambda found: [DOWN] if len(found) > 1 else found)
    lines = await clinic.runs([FULL], [FULL], [FULL, replace(FULL, check="b")])
    assert events(lines) == ["error raised"]


@pytest.mark.parametrize(("after", "expected"), [([], ["info cleared"]), ([FULL], ["error raised"])])
async def test_a_finding_outlives_a_restart_of_the_agent(after, expected):
    file = MemoryState()
    before = Clinic(file)
    await before.runs([FULL], [FULL])
    await before.log.save()
    clinic = Clinic(file)
    await clinic.log.load()
    assert await clinic.runs([]) == []  # The check may not have noticed it yet.
    assert events(await clinic.runs(after, after)) == expected


def test_the_checks_run_although_nobody_asks_and_the_state_disk_fails():
    class FullDisk(MemoryState):
        async def write(self, content):
            raise Unavailable("no space")

    async def wait():
        clinic = Clinic(FullDisk(), SimpleNamespace(monotonic=asyncio.get_running_loop().time))
        watching = asyncio.create_task(clinic.doctor.watch())
        await asyncio.sleep(100)
        for result, expected in (([FULL], ["error raised"]), ([], ["info cleared"])):
            clinic.result = DoctorCheckResult(result)
            with log_lines() as lines:
                await asyncio.sleep(91)
            assert events(lines) == expected
        watching.cancel()

    with asyncio.Runner(loop_factory=SkippingLoop) as runner:
        runner.run(wait())


A = ctl("a")
B = ctl("b")


@pytest.mark.parametrize(
    ("template", "shown"),
    [
        (t"correct the clock: `{A}`, `{B}`", "Correct the clock: cw-headctl a"),
        (t"run there `{A}`; if it will not come back, remove it with `{B}`", "Run there: cw-headctl a"),
        (t"run `{A}`, correct the unit file, then run `{B}`", "Run: cw-headctl a"),
        (t"use `{A}` only if their data are lost. Then run `{B}`", "Use `cw-headctl a` only if their data are lost"),
        (t"restore the key. Or run `{A}` and `{B}`", "Restore the key"),
        (t"add a head. To print the command: `{A}`. Then `{B}`", "Add a head. To print the command: cw-headctl a"),
    ],
)
def test_the_message_has_the_first_step_and_the_field_has_all(template, shown):
    advice = Message(template)
    finding = replace(warning("disk", "store", "it is full", advice, cause="disk-full"), id="abc")
    journal = FindingLog(MemoryState(), lambda uid: False)
    with log_lines() as lines:
        for now in (0, 60):
            journal.record(CheckRun([finding], {"abc": "disk"}), now)
    fields = dict(build_fields("Finding raised", "warning", lines[0], "test"))
    assert fields["MESSAGE"] == f"Finding raised: store: it is full [abc]. {shown}"
    assert fields["TODO"] == str(advice)
