"""A finding that was ignored with an earlier release stays ignored. Those releases computed the IDs below.

Never change an ID here. If a test fails after a rewording, put the former sentence into agent/compat/finding_ids.py.
"""

import json
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from agent.app.findings import check_configuration, check_dependency, check_journal, check_loops, check_static_files
from agent.base.disks.usage import DiskUsage
from agent.base.errors import NotFound
from agent.base.jobs.loops import Loop, Loops
from agent.base.state_file import JsonStateFile
from agent.cluster.findings import DatabaseFacts, check_database
from agent.cluster.voter_findings import check_members
from agent.compat.finding_ids import compute_former_id
from agent.database.findings import check_backups
from agent.doctor.configuration_findings import invalid_configuration
from agent.doctor.doctor import Doctor, DoctorCheck, DoctorCheckResult
from agent.doctor.finding import Level
from agent.doctor.ignored import IgnoredFindings, compute_id
from agent.files.findings import (
    check_disk,
    check_incomplete_files,
    check_keep_patterns,
    check_missing_files,
    check_missing_objects,
    check_platform_token,
    check_scan,
    check_trash,
)
from agent.files.trash.expiry import ClockReading
from agent.files.wire import KeptFile
from agent.heads.certificate_findings import check_certificate, check_own_keys, check_site_certificate
from agent.heads.clock_findings import check_clocks
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.findings import (
    HeadFacts,
    check_head_states,
    check_heartbeats,
    check_signing_keys,
    check_split,
    check_versions,
)
from agent.heads.name_findings import check_names
from agent.services.findings import check_service_patterns, to_finding, warn_of_check_without_service
from agent.services.state.assessment import assess
from agent.services.state.facts import Health, Permission, ServiceFacts
from agent.systemd.units import Trigger, Unit
from agent.tokens.findings import check_signing_key
from tests.support.fakes.clock import StillClock
from tests.support.machine.disks import DISKS

pytestmark = pytest.mark.release

NOW = datetime(2027, 1, 1, tzinfo=UTC)
DOWN = Unit("dhcpd.service", active_state="failed", result="exit-code", file_state="enabled")


def about_service(unit=DOWN, **facts):
    return to_finding("dhcpd", assess(ServiceFacts(unit, **facts)).problems[0])


def about_unit(**fields):
    return about_service(Unit("dhcpd.service", **fields))


def about_disk(used, inodes):
    return check_disk("file store", DiskUsage(size=100, free=5, used_percent=used, inodes_used_percent=inodes), "")


def about_head(state, **facts):
    return check_head_states("a", [HeadFacts("b", "", state, {}, **facts)], "majority", "")[0]


def member(uid, *, healthy=True, **fields):
    return EtcdMemberStatus(uid, "", healthy=healthy, **fields)


TWO_SILENT = [member("a"), member("b", healthy=False), member("c", healthy=False)]
RELEASED = [
    ("517a77", "d77b19", check_dependency("systemd", "no connection to D-Bus")),
    (
        "1dd5dc",
        "99f1af",
        check_dependency("database member", "this head's etcd member does not answer: see its journal"),
    ),
    ("f33307", "99f1af", check_dependency("database member", "this head cannot run an etcd member: no etcd")),
    ("30b7ac", "c28785", check_journal(3)),
    ("988a4d", "98d064", check_configuration(["log.level"], [], [])),
    ("19c829", "159636", check_configuration([], ["files.root"], [])),
    ("2145b5", "10cdf0", check_static_files(["rules.d/50-agent.rules"])),
    ("dc2ef6", "e8f75b", check_signing_key("/etc/ssh/key", has_changed=True)[0]),
    ("3404e0", "e4ce1b", check_database(DatabaseFacts("etcd", 0, 20.0))[0]),
    ("f605ec", "861e6a", check_database(DatabaseFacts("etcd", 2**31, None))[0]),
    ("b0bcde", "0cb62b", check_members([member("a"), member("b")], "ab", "a")[0]),
    ("ed5dde", "6d1532", check_members([member("a"), member("b"), member("c", healthy=False)], "abc", "a")[0]),
    ("b9d8cc", "3953d8", check_scan("the platform does not answer", "unavailable", ())[0]),
    ("a3d1b7", "64d471", check_missing_files(5, ["a"], ["a"])),
    ("45fe78", "45f261", check_platform_token("/etc/token", NOW + timedelta(days=2), NOW)),
    (
        "265034",
        "5134fd",
        check_disk("file store", DiskUsage(size=100, free=5, used_percent=95, inodes_used_percent=0), ""),
    ),
    ("4d1775", "3bd397", check_trash(2, 4096, 9e5, 60.0, ClockReading(0, 9e5, is_synchronized=True))),
    ("0fbadf", "6a5bb4", check_head_states("a", [HeadFacts("b", "", "down", {})], "majority", "")[0]),
    ("56f9ae", "bec8cf", check_names({"b.example": []})[0]),
    (
        "3ede23",
        "8326a1",
        check_versions("a", [HeadFacts("a", "", "up", {}, "0.3.0"), HeadFacts("b", "", "up", {}, "0.2.0")], 1)[0],
    ),
    ("af9dd3", "f8c279", check_signing_keys("a", {"a": "ssh-ed25519 key", "b": "ssh-ed25519 key"})[0]),
    ("99b5b3", "1420be", check_clocks("a", {"b": 20.0})[0]),
    ("dc7cdf", "8dce5b", check_certificate("this head", NOW + timedelta(days=20), NOW)),
    ("35e7d8", "bc0c75", check_site_certificate(None, NOW + timedelta(days=2), NOW)[0]),
    ("8eb687", "104712", about_service()),
    ("341f37", "28d489", about_service(reached_limit=True)),
    ("a8a88e", "c9a3e6", about_service(crash_loop=True)),
    ("4e8f30", "b839e6", about_service(pause_reason="restarts are paused")),
    (
        "477b05",
        "94295f",
        about_service(
            Unit("dhcpd.service", active_state="active"), health=Health(target="localhost:67", error="no answer")
        ),
    ),
    ("0e1c0b", "db7733", check_loops([Loop("backup", 1, 3, 0)], 9, ["backup"])[0]),
    (
        "e357cd",
        "243eaf",
        check_loops([Loop("backup", 1, 3, 0, failure="the disk is full", failure_code="unavailable")], 1, [])[0],
    ),
    ("33bdb5", "7e8488", invalid_configuration("this head", "line 3 is wrong", is_running=True)),
    ("433f68", "9d37c2", check_database(DatabaseFacts("etcd", 0, None, copy_age=600.0))[1]),
    ("2b1eb2", "24f58f", check_backups(1, 40 * 86400.0)[0]),
    ("f077a7", "889dee", check_members(TWO_SILENT, "abc", "a")[0]),
    ("c0c625", "71960e", check_members(TWO_SILENT, "abc", "a", can_write=True)[0]),
    ("0af360", "df1e7c", check_members([member("a")], "abc", "a")[1]),
    ("42f760", "cad85d", check_members([member("a"), member("b", is_voter=False)], "abc", "a")[1]),
    ("0d9346", "cad85d", check_members([member("a"), member("b", is_voter=False, healthy=False)], "abc", "a")[1]),
    ("a9e9f8", "240ab5", check_scan(None, "", [KeptFile("iso", "no access", command="chmod")])[0]),
    ("a36c66", "5adc86", check_missing_files(2, "ab", "ab")),
    ("78b893", "64d471", check_missing_files(9, "abcde", "abcde")),
    ("aab9d6", "a8cab0", check_incomplete_files({"a": "is empty"})[0]),
    ("e33ab9", "9130d4", check_missing_objects([("boot", "image", "gpu")])[0]),
    ("c7e241", "48f905", check_keep_patterns(["*.iso"])[0]),
    ("51b73e", "45f261", check_platform_token("/etc/token", NOW - timedelta(days=2), NOW)),
    ("664158", "f4e9fb", about_disk(99, 0)),
    ("a997f1", "d5f11e", about_disk(0, 99)),
    ("0a2fa7", "278690", about_disk(0, 95)),
    ("443be4", "3bf6d7", check_head_states("a", [], "minority", "")[0]),
    ("be029e", "411dd5", about_head("unknown", has_agent=False)),
    ("0fbadf", "218232", about_head("down", answers=True)),
    ("a86656", "218232", about_head("suspect", answers=True)),
    ("22458e", "e8cb99", about_head("suspect")),
    ("11284d", "797716", check_split(["b"], [])[0]),
    ("301a9e", "797716", check_split([], ["b"])[0]),
    ("1e9179", "ce4b16", check_heartbeats("a", [HeadFacts("a", "", "up", {}), HeadFacts("b", "", "up", {})], 5, 1)[0]),
    ("01d977", "187d9e", check_heartbeats("a", [HeadFacts("b", "", "up", {}, request_error="refused")], 5, 1)[0]),
    ("a31482", "f4fb52", check_versions("a", [HeadFacts("b", "", "up", {}, protocol=2)], 1)[0]),
    (
        "3ede23",
        "d159da",
        check_versions("a", [HeadFacts("a", "", "up", {}, "0.3.0"), HeadFacts("b", "", "up", {}, "1.0.0")], 1)[0],
    ),
    ("0306c0", "1420be", check_clocks("a", {"b": 20.0, "c": 0.0})[0]),
    ("075292", "ab01cd", check_certificate("this head", NOW - timedelta(days=2), NOW)),
    ("4f23f7", "02aeb6", check_own_keys("a", "new", "new", SimpleNamespace(ca_pem="old", key_sha256="old"))[0]),
    ("87d87e", "6f854c", check_site_certificate("it cannot be read", None, NOW)[0]),
    ("d280b4", "147793", warn_of_check_without_service("dhcpd")),
    ("591e92", "4eb655", check_service_patterns(["dhcp*"], [])[0]),
    ("d0c6e6", "41dd24", about_unit(active_state="failed", result="exit-code", file_state="disabled")),
    ("e7a077", "e8d2d1", about_unit(active_state="inactive", load_state="error", file_state="disabled")),
    ("60b662", "e8d2d1", about_unit(active_state="active", load_state="masked")),
    ("140c38", "5b3676", about_unit(active_state="active", freezer_state="frozen")),
    ("27d467", "d56d32", about_service(Unit("dhcpd.service", active_state="activating"), starting_for=600.0)),
    (
        "86dec1",
        "e0f6a3",
        about_service(Unit("dhcpd.service", active_state="active"), permission=Permission.NOT_APPLIED),
    ),
    ("053919", "69e766", about_unit(active_state="active", sub_state="exited", was_killed=True)),
    ("9f799b", "86bb47", about_unit(active_state="reloading", reload_result="timeout")),
    ("b6d46b", "db161e", about_unit(active_state="inactive", job_id=7)),
    ("e1713d", "d088dd", about_service(triggers=(Trigger("dhcpd.socket", (), active_state="failed"),))),
    ("f519e7", "f8175a", about_service(triggers=(Trigger("dhcpd.socket", (), active_state="inactive"),))),
]
"""The ID until 0.3.0, the ID since 0.4.0, and the finding."""


def make_doctor(tmp_path, findings, stored=None):
    """`stored` are the findings that an earlier release ignores, by their IDs there."""

    async def examine():
        return DoctorCheckResult(findings)

    path = tmp_path / "ignored-findings.json"
    if stored:
        entries = {
            released_id: {"level": one.level, "check": one.check, "subject": one.subject, "source": "all"}
            for released_id, one in stored.items()
        }
        path.write_text(json.dumps(entries))
    about = {"uid": "a", "description": "", "version": ""}
    checks = [DoctorCheck("all", examine)]
    ignored = IgnoredFindings(JsonStateFile(DISKS, path), compute_former_id)
    return Doctor(DISKS, Loops(DISKS), checks, lambda: about, StillClock(), ignored, check_timeout=60)


async def level(doctor):
    return (await doctor.examine(local=True)).level


@pytest.mark.parametrize(("released_id", "id_today", "finding"), RELEASED, ids=[row[-1].cause for row in RELEASED])
async def test_a_stored_id_still_ignores_its_finding(tmp_path, released_id, id_today, finding):
    report = await make_doctor(tmp_path, [finding], {released_id: finding}).examine(local=True)
    assert [(found.id, found.ignored) for found in report.findings] == [(id_today, True)]
    assert report.level is Level.OK
    restarted = make_doctor(tmp_path, [finding])
    await restarted.unignore(id_today)
    assert await level(restarted) is finding.level
    await restarted.ignore(id_today)
    assert await level(restarted) is Level.OK


async def test_only_the_id_of_today_names_an_adopted_finding(tmp_path):
    released_id, _, finding = RELEASED[0]
    doctor = make_doctor(tmp_path, [finding], {released_id: finding})
    with pytest.raises(NotFound):
        await doctor.ignore(released_id)
    with pytest.raises(NotFound):
        await doctor.unignore(released_id)
    assert await level(doctor) is Level.OK


async def test_the_id_of_today_ends_an_entry_that_no_run_has_adopted_yet(tmp_path):
    released_id, id_today, finding = RELEASED[0]
    doctor = make_doctor(tmp_path, [finding], {released_id: finding})
    await doctor.unignore(id_today)
    assert await level(doctor) is finding.level


async def test_a_stored_entry_with_a_list_of_former_ids_still_ignores_its_finding(tmp_path):
    released_id, id_today, finding = RELEASED[0]
    entry = {"level": finding.level, "check": finding.check, "subject": finding.subject, "source": "all"}
    entry |= {"items": finding.items, "former_ids": [released_id]}
    (tmp_path / "ignored-findings.json").write_text(json.dumps({id_today: entry}))
    assert await level(make_doctor(tmp_path, [finding])) is Level.OK


async def test_an_adopted_entry_has_the_items_of_that_moment(tmp_path):
    findings = [check_missing_files(5, "ab", "ab")]
    doctor = make_doctor(tmp_path, findings, {compute_former_id(findings[0]): findings[0]})
    assert await level(doctor) is Level.OK
    findings[:] = [check_missing_files(5, "a", "a")]
    assert not (await doctor.ignore(compute_id(findings[0])))[1]
    findings[:] = [check_missing_files(5, "ac", "ac")]
    assert await level(doctor) is Level.FAILED


async def test_a_stored_id_ignores_no_other_finding_with_the_same_new_id(tmp_path):
    findings = check_loops([Loop("backup", 1, 3, 0), Loop("scan", 1, 3, 0)], 9, ["backup", "scan"])
    report = await make_doctor(tmp_path, findings, {compute_former_id(findings[0]): findings[0]}).examine(local=True)
    assert [(found.items, found.ignored) for found in report.findings] == [(("scan",), False), (("backup",), True)]


async def test_a_stored_id_does_not_ignore_a_worse_finding(tmp_path):
    doctor = make_doctor(tmp_path, check_clocks("a", {"b": 120.0}), {"99b5b3": check_clocks("a", {"b": 20.0})[0]})
    assert await level(doctor) is Level.FAILED
