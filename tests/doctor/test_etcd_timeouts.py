"""What a head reports, answers and logs if etcd times out although the heads are up."""

from pathlib import Path

import pytest

from agent.app.findings import check_dependency
from agent.base.disks.fsync_meter import SlowDisk
from agent.base.errors import Unavailable
from agent.base.text.advice import Worded
from agent.cluster.findings import DatabaseFacts, check_database
from agent.cluster.lost_quorum import merge_quorum_findings
from agent.cluster.voter_findings import check_members
from agent.doctor.etcd_timeouts import explain_etcd_error, explain_etcd_log_line
from agent.doctor.finding import Level
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.eviction import check_quorum
from agent.heads.findings import HeadFacts, check_head_states
from agent.records.etcd.client import no_quorum_reason
from agent.records.etcd.committer import outcome_unknown
from agent.records.etcd.errors import NoQuorum
from tests.doctor.test_timeouts import SILENT, examine
from tests.support.fakes.clinic import Clinic
from tests.support.logs import log_lines

SLOW = SlowDisk(Path("/var/lib/state"), 2.04)
NO_QUORUM = check_database(DatabaseFacts("etcd", 0, 45.0, is_majority_running=True))


@pytest.fixture
def clinic() -> Clinic:
    slow = Clinic(merge=merge_quorum_findings)
    slow.slow_disk = SLOW
    return slow


async def test_the_disk_comes_first_and_has_the_only_advice(clinic: Clinic) -> None:
    disk, lost = await examine(clinic, NO_QUORUM)
    assert (disk.cause, disk.level, lost.cause, lost.todo) == ("disk-slow", Level.FAILED, "no-quorum", "")
    assert "an fsync in /var/lib/state took 2.0 s" in disk.detail


async def test_a_silent_etcd_of_this_head_follows_the_disk_and_keeps_its_advice(clinic: Clinic) -> None:
    silent = check_dependency("database member", "it does not answer")
    disk, member = await examine(clinic, [silent])
    assert (disk.cause, member.todo) == ("disk-slow", silent.todo)


async def test_a_slow_disk_explains_neither_a_silent_agent_nor_a_head_that_is_down(clinic: Clinic) -> None:
    assert await clinic.runs([], []) == []
    members = [EtcdMemberStatus(uid, "", healthy=uid != "c") for uid in "abc"]
    down = check_head_states("a", [HeadFacts("c", "", "down", {})], "majority", "")
    found = await examine(clinic, [SILENT, *down, *check_members(members, "abc", "a", up="ab", can_write=True)])
    assert {one.cause for one in found if one.todo} == {"head-down", "head-not-answering", "member-down"}


async def test_the_journal_has_the_disk_once_and_before_the_lost_quorum(clinic: Clinic) -> None:
    with log_lines() as lines:
        line = {"event": "Database has no quorum", "level": "warning"}
        explain_etcd_log_line(clinic.doctor.timeout_causes.note_etcd_timeout, lambda: True, line)
    assert [one["cause"] for one in lines] == ["disk-slow"]
    lines = await clinic.runs(NO_QUORUM, NO_QUORUM)
    clinic.slow_disk = None
    lines += await clinic.runs(*[NO_QUORUM] * 3)
    assert [(line["event"], line["cause"], bool(line.get("todo"))) for line in lines] == [
        ("Finding raised", "no-quorum", False),
        ("Finding cleared", "disk-slow", False),
        ("Finding changed", "no-quorum", True),
    ]


def test_an_error_begins_with_the_disk_and_keeps_what_was_observed() -> None:
    error = outcome_unknown(NoQuorum(no_quorum_reason("no answer")))
    explained = explain_etcd_error(lambda: SLOW, lambda: True, "u", error)
    assert explained.reason == f"the state disk of head u is {SLOW.describe()}; {error.reason}"
    assert (type(explained), explained.code) == (NoQuorum, error.code)
    assert explain_etcd_error(lambda: None, lambda: True, "u", error) is error
    other = Unavailable("the disk is full")
    assert explain_etcd_error(lambda: SLOW, lambda: True, "u", other) is other


@pytest.mark.parametrize("is_majority_up", [False, True])
def test_errors_and_warnings_offer_a_recovery_only_if_heads_are_down(*, is_majority_up: bool) -> None:
    with pytest.raises(Unavailable) as raised:
        check_quorum(20.0)
    error = raised.value
    line = {"event": "Periodic work failed", "level": "warning", "code": error.code, "reason": Worded(error.message)}
    explain_etcd_log_line(lambda: None, lambda: is_majority_up, line)
    for text in (explain_etcd_error(lambda: None, lambda: is_majority_up, "u", error).reason, line["reason"]):
        assert ("database recover" in text) != is_majority_up
