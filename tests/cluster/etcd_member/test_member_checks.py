"""A newer etcd is installed while a real member runs, or while it is stopped. Its data are of another history."""

import shutil
from types import SimpleNamespace

import pytest

from agent.cluster.etcd_member.checks import VERSION_FILE, MemberChecks
from agent.cluster.etcd_member.settings import LocalMember
from agent.cluster.etcd_member.unit import EtcdUnit
from agent.cluster.etcd_member.versions import parse_version
from agent.records.etcd.log_flush import flush_log
from agent.records.etcd.messages import EtcdResponse, ListedMember, StatusResponse, put_op
from tests.support.etcd.members import client, etcd, one_etcd  # noqa: F401
from tests.support.etcd.unit import EtcdProcess
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS

pytestmark = pytest.mark.scripts

ADD_VOTER, ADD_LEARNER = 0, 3


def install(directory, version):
    draft = directory / "etcd.new"
    draft.write_text(f"#!/bin/sh\necho 'etcd Version: {version}'\necho 'Go Version: go1.24.0'\n")
    draft.chmod(0o755)
    draft.rename(directory / "etcd")


def write_log(directory, change):
    entry = b"\x08\x01\x18\x01\x22\x04\x10%c\x18\x07" % change
    record = b"\x08\x02\x1a%c%b" % (len(entry), entry)
    (directory / "member/wal").mkdir(parents=True, exist_ok=True)
    (directory / "member/wal/0-0.wal").write_bytes(len(record).to_bytes(8, "little") + record)


@pytest.fixture
def member(tmp_path):
    return LocalMember("a" * 32, "127.0.0.1", "127.0.0.1", 0, 0, tmp_path, tmp_path)


@pytest.fixture
def new_checks(tmp_path, client):  # noqa: F811
    """Return the checks of a new run of the agent."""
    return lambda: MemberChecks(DISKS, client, EtcdUnit(DISKS, tmp_path, EtcdProcess(tmp_path), tmp_path / "etcd"))


async def test_data_of_3_5_16_need_a_later_3_5_before_3_6(tmp_path, member, new_checks):
    checks, running = new_checks(), StatusResponse(version="3.5.16")
    install(tmp_path, "3.5.16")
    assert await checks.running_member_problem(member, "3.5", running) is None

    install(tmp_path, "3.6.4")
    assert "would not start again" in await checks.running_member_problem(member, "3.5", running)
    assert "data of etcd 3.5.16. First install the newest etcd 3.5" in await new_checks().start_problem(member, "3.5")

    install(tmp_path, "3.5.26")
    assert await checks.start_problem(member, "3.5") is None
    assert await checks.running_member_problem(member, "3.5", StatusResponse(version="3.5.26")) is None
    install(tmp_path, "3.6.4")
    assert await new_checks().start_problem(member, "3.5") is None


async def test_an_upgrade_from_3_5_21_is_logged_once(tmp_path, member, new_checks):
    install(tmp_path, "3.6.14")
    with log_lines() as lines:
        for version in ("3.5.21", "3.6.14", "3.6.14"):
            assert await new_checks().running_member_problem(member, "3.5", StatusResponse(version=version)) is None
    assert [(line["previous"], line["recommended"]) for line in lines] == [("3.5.21", "3.5.32")]


@pytest.mark.parametrize(
    ("version", "is_read"), [("3.4.23", True), ("3.5.30", True), ("3.5.31", False), ("3.6.11", True), ("3.7.1", False)]
)
async def test_the_log_is_read_once_for_each_peer_url_and_only_on_affected_versions(
    tmp_path, member, new_checks, version, is_read
):
    async def lacks_vote(url):
        own = ListedMember(id=7, name=member.uid, peer_urls=(url,))
        return await new_checks().lacks_listed_vote(lambda: member, own, StatusResponse(version=version, raft_index=1))

    write_log(tmp_path, ADD_VOTER)
    assert not await lacks_vote("https://first")
    write_log(tmp_path, ADD_LEARNER)
    assert not await lacks_vote("https://first")
    assert await lacks_vote("https://second") is is_read


async def test_a_member_that_has_applied_more_than_the_cluster_is_ahead(tmp_path, member, new_checks, client):  # noqa: F811
    with etcd(heartbeat=50, election=500) as former:
        other, (its,) = former.client(), former.members
        for _ in range((await client.call("maintenance/status", {}, StatusResponse)).raft_index + 5):
            revision = (await other.txn([], [put_op(b"key", b"value")])).header.revision
        await other.call("kv/compaction", {"revision": revision, "physical": True}, EtcdResponse)
        await other.close()
        its.kill()
        shutil.copytree(its.directory / its.name / "member/snap", tmp_path / "member/snap")

    assert await new_checks().is_ahead(member, await client.members())
    for _ in range(10):
        await flush_log(client)
    assert not await new_checks().is_ahead(member, await client.members())


async def test_new_member_must_fit_the_running_members(tmp_path, member, new_checks, client):  # noqa: F811
    listed = await client.members()
    _, minor, _ = parse_version((await client.call("maintenance/status", {}, StatusResponse)).version)
    install(tmp_path, f"3.{minor + 2}.0")
    assert "cannot skip a minor version" in await new_checks().new_member_problem(member, listed)
    install(tmp_path, f"3.{max(minor, 5)}.16")
    assert await new_checks().new_member_problem(member, listed) is None


@pytest.mark.parametrize(("is_listed_so", "says_so"), [(True, False), (False, True)])
async def test_a_member_that_is_known_as_a_learner_is_not_replaced(tmp_path, member, is_listed_so, says_so):
    write_log(tmp_path, ADD_LEARNER)
    own = ListedMember(id=7, name=member.uid, peer_urls=("https://first",), learner=is_listed_so)
    status = StatusResponse(version="3.5.30", raft_index=1, learner=says_so)
    assert not await MemberChecks(DISKS, None, None).lacks_listed_vote(lambda: member, own, status)


@pytest.fixture
def unit(tmp_path):
    return EtcdUnit(DISKS, tmp_path, None, tmp_path / "etcd")


@pytest.mark.parametrize(
    ("running", "installed", "problem"),
    [
        (["3.5.26", "3.5.16"], "3.6.12", "data of etcd 3.5.16"),
        (["3.5.26", "3.5.9"], "3.6.12", "data of etcd 3.5.9"),
        (["3.6.12", "3.5.26"], "3.7.1", "cannot skip a minor version"),
        (["3.6.12", "3.5.26"], "3.5.26", None),
        (["3.5.26", "3.5.32"], "3.6.12", None),
    ],
)
async def test_a_new_member_must_fit_the_oldest_running_member(tmp_path, member, unit, running, installed, problem):
    async def statuses(_listed):
        return {number: StatusResponse(version=version) for number, version in enumerate(running)}

    install(tmp_path, installed)
    found = await MemberChecks(DISKS, SimpleNamespace(statuses=statuses), unit).new_member_problem(member, [])
    assert problem in found if problem else found is None


async def test_a_damaged_version_file_permits_no_upgrade(tmp_path, member, unit):
    (tmp_path / VERSION_FILE).write_bytes(b"3.5.32\xff")
    install(tmp_path, "3.6.12")
    assert "an unknown release" in await MemberChecks(DISKS, None, unit).start_problem(member, "3.5")


async def test_a_version_that_could_not_be_saved_is_saved_by_the_next_pass(tmp_path, member, unit):
    checks = MemberChecks(DISKS, None, unit)
    running = StatusResponse(version="3.5.32")
    install(tmp_path, "3.6.12")
    (tmp_path / VERSION_FILE).mkdir()
    assert await checks.running_member_problem(member, "3.5", running) is None
    (tmp_path / VERSION_FILE).rmdir()
    await checks.running_member_problem(member, "3.5", running)
    assert await checks.start_problem(member, "3.5") is None


async def test_the_program_that_runs_is_no_problem_if_the_clusters_version_is_stale(tmp_path, member, unit):
    install(tmp_path, "3.6.4")
    checks = MemberChecks(DISKS, None, unit)
    assert await checks.running_member_problem(member, "3.4", StatusResponse(version="3.6.4")) is None


async def test_a_log_of_an_unknown_format_is_read_only_three_times(tmp_path, member):
    checks = MemberChecks(DISKS, None, None)
    own = ListedMember(id=7, name=member.uid, peer_urls=("https://first",))
    status = StatusResponse(version="3.5.30", raft_index=1)
    for _ in range(3):
        assert not await checks.lacks_listed_vote(lambda: member, own, status)
    write_log(tmp_path, ADD_LEARNER)
    assert not await checks.lacks_listed_vote(lambda: member, own, status)
    assert await MemberChecks(DISKS, None, None).lacks_listed_vote(lambda: member, own, status)
