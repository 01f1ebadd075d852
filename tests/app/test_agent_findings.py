"""Findings about the agent: dependencies, loops, and configuration."""

import pytest

from agent.app.findings import check_configuration, check_dependency, check_loops
from agent.base.jobs.loops import Loop
from agent.base.text.advice import Message, Text, head
from agent.cluster.etcd_member.supervisor import SEE_MEMBER_JOURNAL
from agent.doctor.finding import Level


def test_a_stuck_loop_has_failed_and_a_failing_one_is_a_warning() -> None:
    stuck = Loop("files", 5.0, 30.0, last_run=0.0)
    failing = Loop("members", 5.0, 30.0, last_run=90.0, failure="no quorum")
    found = check_loops([stuck, failing, Loop("fine", 5.0, 30.0, last_run=99.0)], 100.0, ["files"])
    assert [(finding.level, finding.detail) for finding in found] == [
        (Level.FAILED, "the loop `files` has not run for 100 s"),
        (Level.WARNING, "no quorum"),
    ]


def test_a_failure_that_another_finding_reports_is_not_repeated() -> None:
    (finding,) = check_loops([Loop("files", 5.0, 30.0, last_run=99.0, failure="no token")], 100.0, [], ["no token"])
    assert finding.level is Level.OK


def test_the_next_step_is_named_once() -> None:
    finding = check_dependency("database member", Message(t"it does not answer: {SEE_MEMBER_JOURNAL}"))
    assert (finding.detail, finding.advice) == ("it does not answer", SEE_MEMBER_JOURNAL)


@pytest.mark.parametrize("ending", ["", Message(t": {'install a newer one'}")])
def test_a_problem_keeps_its_values(ending: Text) -> None:
    problem = Message(t"{head('a' * 32)} refuses it")
    assert check_dependency("database", Message.of(problem, ending), "install a newer one").description == problem


def test_a_lost_quorum_needs_the_other_heads_and_no_backup() -> None:
    assert "restore a backup" in str(check_dependency("database", "the table quorum is malformed").todo)
    todo = str(check_dependency("database", "no member answers", has_quorum=False).todo)
    assert "restore" not in todo
    assert "`cw-headctl heads`" in todo


@pytest.mark.parametrize(
    ("changed", "later", "units", "command"),
    [
        ([], [], [], None),
        (["log.level"], [], [], "reload clusterware-head-agent.service"),
        (["log.level"], ["files.root"], [], "restart clusterware-head-agent.service"),
        ([], [], ["a.socket"], "restart clusterware-head-agent.service a.socket"),
    ],
)
def test_a_changed_configuration_needs_a_reload_or_a_restart(
    changed: list[str], later: list[str], units: list[str], command: str | None
) -> None:
    finding = check_configuration(changed, later, units)
    assert finding.todo == (command and f"`systemctl {command}`")
    assert finding.command == (command and f"systemctl {command}")
    assert finding.cause == (command and f"{command.split()[0]}-needed")


def test_a_loop_that_waits_too_long_is_reported_without_promising_a_restart() -> None:
    (finding,) = check_loops([Loop("files", 5.0, 30.0, last_run=0.0, may_wait=True)], 100.0, [])
    assert finding.cause == "loop-stuck"
    assert "a disk or another head" in str(finding.todo)
