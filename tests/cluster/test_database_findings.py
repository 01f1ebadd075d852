"""Findings about the database: its age and size, and the members of etcd."""

from collections.abc import Sequence
from datetime import UTC, datetime

import pytest

from agent.app.findings import check_loops
from agent.base.errors import Unavailable
from agent.base.jobs.loops import Loop
from agent.base.text.advice import Message, ctl
from agent.cluster.findings import DatabaseFacts, check_database, has_just_returned
from agent.cluster.lost_quorum import merge_quorum_findings
from agent.cluster.voter_findings import check_members
from agent.database.findings import check_backups
from agent.doctor.finding import FindingAction, Level, warning
from agent.files.findings import check_scan
from agent.heads.certificate_findings import DAY
from agent.heads.clock_findings import check_clocks
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.findings import HeadFacts, check_head_states
from agent.heads.name_findings import check_names
from agent.records.etcd.errors import NoQuorum
from tests.support.agents.cluster_heads import cluster_heads, form_cluster

pytestmark = pytest.mark.own_marks

HEADS = ("a", "b", "c", "d", "e")
NO_QUORUM = DatabaseFacts("etcd", 0, staleness=20.0)


def member(head: str, *, well: bool = True, voter: bool = True) -> EtcdMemberStatus:
    return EtcdMemberStatus(head, f"https://{head}:52392", is_voter=voter, healthy=well)


@pytest.mark.parametrize(
    ("age", "level", "text"),
    [
        (None, Level.OK, "none yet"),
        (-5, Level.OK, "0 s old"),
        (DAY, Level.OK, "1 day"),
        (31 * DAY, Level.WARNING, "31 days"),
    ],
)
def test_the_age_of_the_newest_backup_is_reported(age, level, text) -> None:
    (finding,) = check_backups(2, age)
    assert (finding.check, finding.level) == ("backups", level)
    assert text in finding.detail


def test_the_agents_remove_the_member_of_a_removed_head() -> None:
    found = [member("a"), member("b", well=False), member("c")]
    (finding,) = check_members(found, ("a", "c"), "a")
    assert (finding.level, finding.subject) == (Level.WARNING, "b")
    assert "remove the etcd member of a removed head" in str(finding.todo)
    assert "evict" not in str(finding.todo)

    (finding,) = check_members([*found, member("d", well=False), member("e")], ("a", "c", "d", "e"), "a")
    assert "evict" in str(finding.todo)


def test_a_voter_that_lags_does_not_count() -> None:
    lagging = EtcdMemberStatus("c", "https://c:52392", is_voter=True, healthy=False, lags=True)
    (finding,) = check_members([member("a"), member("b"), lagging], HEADS[:3], "a", up=HEADS, can_write=True)
    assert (finding.level, finding.subject, finding.cause) == (Level.WARNING, "c", "member-lags")
    assert "2 of 3 voters keep up; if another one fails, the database is down" in finding.detail
    assert "disk" in str(finding.todo)
    assert "port 52392" in str(finding.todo)


def test_a_voter_whose_answers_are_lost_is_named_with_its_port() -> None:
    members = [member("a"), member("b"), EtcdMemberStatus("c", "https://c:52392", healthy=True, is_unheard=True)]
    (finding,) = check_members(members, HEADS[:3], "a", up=HEADS, can_write=True)
    assert (finding.level, finding.subject, finding.cause) == (Level.WARNING, "c", "member-lags")
    assert finding.detail.endswith("its answers do not arrive in time")
    assert "disk" in str(finding.todo)
    assert "port 52392" in str(finding.todo)
    (finding,) = check_members(members, HEADS[:3], "a", up=HEADS, can_write=True, rebooting=["c"])
    assert finding.level is Level.OK


def test_two_members_need_a_third_head_unless_one_is_joining() -> None:
    two = [member("a"), member("b")]
    (finding,) = check_members(two, ("a", "b"), "a")
    assert "cw-headctl token --join" in str(finding.todo)

    for members in (two, [*two, member("c", voter=False)]):
        finding, _ = check_members(members, ("a", "b", "c"), "a", starting=("c",))
        assert finding.todo == "wait a minute: another head is joining"


@pytest.mark.parametrize(
    ("heads", "maintenance", "level"),
    [
        ("abc", "c", Level.OK),
        ("abc", "ac", Level.OK),
        ("abcd", "cd", Level.OK),
        ("abc", "", Level.WARNING),
        ("abc", "a", Level.WARNING),
        ("abcd", "c", Level.WARNING),
        ("ab", "ab", Level.WARNING),
    ],
)
def test_two_voters_are_enough_while_all_other_heads_are_in_maintenance(heads, maintenance, level) -> None:
    finding, *_ = check_members([member("a"), member("b")], list(heads), "a", maintenance=list(maintenance))
    assert finding.level is level
    assert ("the other heads are in maintenance" in finding.detail) == (level is Level.OK)


@pytest.mark.parametrize("third", [(), (member("c", voter=False, well=False),), (member("c", voter=False),)])
@pytest.mark.parametrize(("down", "advice"), [((), "cw-headctl doctor"), (("c",), "cw-headctl heads evict c")])
def test_waiting_does_not_help_a_head_that_is_stuck_or_down(
    third: Sequence[EtcdMemberStatus], down: Sequence[str], advice: str
) -> None:
    """A head that runs in another cluster after a split is down too."""
    findings = check_members([member("a"), member("b"), *third], HEADS[:3], "a", down=down, starting=down)
    assert [finding.todo for finding in findings if "wait" in str(finding.todo)] == []
    assert advice in str(findings[-1].todo)


def test_a_new_head_gets_no_member_while_a_voter_is_down() -> None:
    members = [member("a"), member("b"), member("c", well=False)]
    _, *findings = check_members(members, HEADS, "a", down=("c",), starting=("d", "e"))
    assert [finding.todo for finding in findings] == 2 * ["first start or evict c: etcd adds no voter meanwhile"]


def test_the_fourth_head_needs_no_vote_but_the_fifth_does() -> None:
    members = [member("a"), member("b"), member("c"), member("d", voter=False)]
    assert [finding.level for finding in check_members(members, HEADS[:4], "a")] == [Level.OK]
    assert [finding.level for finding in check_members(members, HEADS, "a")] == [Level.OK, Level.WARNING]


def test_a_recovery_is_the_last_resort_if_enough_heads_are_up() -> None:
    members = [member(head, well=False) for head in HEADS[:3]]
    for up, advice in ((("a",), "start the others"), (("a", "b"), "only if their data are lost")):
        (finding,) = check_members(members, HEADS[:3], "a", up=up)
        assert advice in str(finding.todo)


@pytest.mark.parametrize("stopped", ["", "bc"])
def test_with_all_heads_up_a_recovery_is_offered_only_if_their_etcd_does_not_run(stopped: str) -> None:
    members = [member(head, well=False) for head in HEADS[:3]]
    database = check_database(DatabaseFacts("etcd", 0, 20.0, is_majority_running=not stopped))
    voters = check_members(members, HEADS[:3], "a", up="abc", stopped=stopped)
    for (finding,) in (database, voters, merge_quorum_findings([*database, *voters])):
        assert ("database recover" in str(finding.todo)) == bool(stopped)
    assert ("start the" in str(database[0].todo)) == bool(stopped)


def test_a_silent_etcd_behind_an_agent_that_answers_is_blamed_itself() -> None:
    unchecked = EtcdMemberStatus("c", "https://c:52392", healthy=False, is_unchecked=True)
    found = [member("a"), member("b"), unchecked]
    (finding,) = check_members(found, HEADS[:3], "a", up="abc", answering="c", can_write=True)
    assert (finding.cause, finding.detail) == ("member-unreachable", "its agent answers, but its etcd does not")
    assert [(line.words[-1], line.on) for line in finding.advice.commands] == [
        ("doctor", "c"),
        ("clusterware-head-agent-etcd", "c"),
    ]


def test_members_that_only_this_head_cannot_reach_do_not_stop_changes() -> None:
    members = [member("a", well=False), member("b", well=False), member("c")]
    (finding,) = check_members(members, HEADS[:3], "a", can_write=True)
    assert finding.level is Level.WARNING
    assert "changes still work" in finding.detail
    assert "recover" not in str(finding.todo)


def test_no_recovery_is_suggested_while_names_do_not_resolve() -> None:
    findings = merge_quorum_findings([*check_database(NO_QUORUM), *check_names({"b.example": ["10.0.0.2"]})])
    assert [finding.check for finding in findings if "recover" not in str(finding.todo)] == ["database", "names"]


def test_no_recovery_is_suggested_while_the_clock_is_wrong() -> None:
    """k3s-io/k3s#6368: a head boots with a clock that is years behind. The other heads still have their quorum."""
    clocks = check_clocks("me", {"a": 2000 * DAY, "b": 2000 * DAY})
    findings = merge_quorum_findings([*check_database(NO_QUORUM), *clocks])
    assert [finding.check for finding in findings if "recover" not in str(finding.todo)] == ["database", "clock"]


@pytest.mark.parametrize(("state", "advice"), [("down", "first correct the clock"), ("up", "database recover")])
def test_the_clock_of_another_head_explains_a_lost_quorum_if_that_head_is_cut_off(state: str, advice: str) -> None:
    states = check_head_states("me", [HeadFacts("a", "", state, {}, answers=True)], "minority", "")
    lost, *_ = merge_quorum_findings([*check_database(NO_QUORUM), *states, *check_clocks("me", {"a": 400 * DAY})])
    assert advice in str(lost.todo)


def test_a_lost_quorum_explains_why_this_head_has_no_member() -> None:
    findings = [*check_database(NO_QUORUM), *check_members([member("b", well=False)], ("a", "b"), "a")]
    (finding,) = merge_quorum_findings(findings)
    assert finding.detail.endswith("no answer from b")


@pytest.mark.parametrize("staleness", [20.0, None])
def test_a_lost_quorum_hides_failures_by_their_cause_and_not_by_their_words(staleness: float | None) -> None:
    errors = [NoQuorum("no member answers"), Unavailable("cannot write /srv/quorum: the disk is full")]
    loops = [Loop("backups", 5.0, 30.0, last_run=0.0) for _ in errors]
    for loop, error in zip(loops, errors, strict=True):
        loop.record_run(0.0, error)
    findings = [*check_database(DatabaseFacts("etcd", 0, staleness)), *check_loops(loops, 0.0, [])]
    assert [finding.detail for finding in merge_quorum_findings(findings)[1:]] == [errors[1].reason]


def test_a_scan_that_failed_without_a_quorum_is_forgotten_when_it_is_back() -> None:
    findings = [*check_database(DatabaseFacts("etcd", 0, None)), *check_scan("no member answers", "no-quorum", ())]
    assert [finding.level for finding in merge_quorum_findings(findings)] == [Level.OK]


def test_a_disk_that_hangs_is_reported_within_minutes() -> None:
    """cloudamqp/lavinmq#2151. The etcd member on such a disk still answers, so only the age of the copy shows it."""
    _, finding = check_database(DatabaseFacts("etcd", 10**6, None, copy_age=200.0))
    assert "hangs" in str(finding.todo)
    assert len(check_database(DatabaseFacts("etcd", 10**8, None, copy_age=90.0))) == 1


def test_a_connected_member_behind_a_silent_agent_is_not_said_to_fail():
    unchecked = EtcdMemberStatus("c", "https://c:52392", healthy=False, is_unchecked=True)
    found = [member("a"), member("b"), unchecked]
    (finding,) = check_members(found, HEADS[:3], "a", up="ab", down="c", can_write=True)
    assert (finding.level, finding.subject, finding.cause) == (Level.WARNING, "c", "member-unreachable")
    assert finding.detail == "its etcd is connected, but cannot be checked through its agent"
    (finding,) = check_members(found, HEADS[:3], "a", up="ab", maintenance="c", can_write=True)
    assert finding.level is Level.OK

    found[1] = member("b", well=False)
    down, _ = check_members(found, HEADS[:3], "a", up="a", down="bc", can_write=True)
    assert (down.subject, down.cause) == ("b", "member-down")
    assert down.detail.startswith("2 of 3 voters are connected; if another one fails")


@pytest.mark.release
@pytest.mark.root
@pytest.mark.etcd
async def test_etcd_tells_which_members_are_connected(tmp_path):
    async with cluster_heads(tmp_path, 3) as heads:
        await form_cluster(*heads)
        await heads[0].wait_for_voters(*heads)
        async with heads[2].agent_stopped():
            shown = (await heads[0].ctl("status")).stdout
    assert "3 voters, 1 not checked" in shown, shown
    assert "2 of 3 voters" not in shown


def test_without_a_quorum_no_other_finding_recommends_a_write():
    clean = ctl("database", "clean")
    button = FindingAction("Clean", "POST", "/database/clean")
    full = warning("disk", "state", "it is full", Message(t"run `{clean}`"), button, cause="disk-full", command=clean)
    down = check_head_states("a", [HeadFacts("b", "", "down", {})], "minority", "")
    own = EtcdMemberStatus("a", "", healthy=False, has_no_leader=True)
    members = check_members([own, member("b", well=False)], "ab", "a", up="a")
    disk, head, lost = merge_quorum_findings([full, *down, *check_database(NO_QUORUM), *members])
    assert (disk.advice.commands, disk.command, disk.action) == ([], None, None)
    assert head.todo == "run there `systemctl status clusterware-head-agent`"
    assert lost.detail.endswith("no answer from b")
    assert [step.sentence for step in lost.steps if step.sentence.startswith(")")] == []


@pytest.mark.parametrize(
    ("members", "heads"),
    [
        ([member("a"), member("b", well=False), member("c")], "abc"),
        ([member("a"), member("c")], "abc"),
        ([member("a")], "ab"),
        ([member("a"), member("b", well=False, voter=False)], "ab"),
        ([member("a"), EtcdMemberStatus("b", "", is_voter=True, is_unchecked=True), member("c")], "abc"),
    ],
)
def test_the_member_of_a_head_that_reboots_is_no_finding(members: list[EtcdMemberStatus], heads: str) -> None:
    def levels(rebooting: list[str]) -> set[Level]:
        return {one.level for one in check_members(members, list(heads), "a", down=["b"], rebooting=rebooting)}

    assert Level.WARNING in levels([])
    assert levels(["b"]) == {Level.OK}


def test_a_reboot_hides_neither_a_crash_nor_a_lost_quorum() -> None:
    members = [member(uid, well=uid not in "bc") for uid in HEADS]
    (crash,) = check_members(members, HEADS, "a", up="ade", down="bc", rebooting="b")
    assert [line.words[-1] for line in crash.advice.commands if "evict" in line.words] == ["c"]
    (lost,) = check_members(members[:2], HEADS[:2], "a", up="a", down="b", rebooting="b")
    assert (lost.level, lost.cause) == (Level.FAILED, "no-quorum")


def test_a_head_that_waits_for_its_vote_is_no_reason_to_evict_a_rebooting_voter() -> None:
    members = [member("a"), member("b", well=False), member("c")]
    findings = check_members(members, HEADS, "a", up="acde", down="b", rebooting="b")
    assert [one.subject for one in findings if one.todo and "wait for" in one.todo] == ["d", "e"]


@pytest.mark.parametrize(
    ("started", "joined", "expected"),
    [("11:59:50", "08:00:00", True), ("11:59:20", "08:00:00", False), ("11:59:50", "11:59:48", False)],
)
def test_a_head_has_time_to_regain_its_vote_after_a_reboot(started: str, joined: str, *, expected: bool) -> None:
    now = datetime(2030, 5, 1, 12, tzinfo=UTC)
    assert has_just_returned(f"2030-05-01T{started}.000Z", f"2030-05-01T{joined}.000Z", now) is expected
