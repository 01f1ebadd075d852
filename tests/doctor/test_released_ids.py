"""A finding that was ignored with the release c16ca8e stays ignored. That release computed the IDs below."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta

import pytest

from agent.app.findings import check_configuration, check_dependency, check_lost_lines, check_static_files
from agent.base.disk_usage import DiskUsage
from agent.base.state_file import JsonStateFile
from agent.cluster.findings import DatabaseFacts, check_database, check_members
from agent.doctor.doctor import Doctor, DoctorCheck, DoctorCheckResult
from agent.doctor.finding import Level
from agent.doctor.ignored import IgnoredFindings
from agent.files.findings import check_disk, check_missing_files, check_platform_token, check_scan, check_trash
from agent.heads.certificate_findings import check_certificate, check_site_certificate
from agent.heads.clock_findings import check_clocks
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.findings import HeadFacts, check_head_states, check_names, check_signing_keys, check_versions
from agent.services.findings import to_finding
from agent.services.service_facts import Health, ServiceFacts
from agent.services.service_state import assess
from agent.systemd.units import Unit
from agent.tokens.findings import check_signing_key
from tests.support.clock import StillClock

NOW = datetime(2027, 1, 1, tzinfo=UTC)
DOWN = Unit("dhcpd.service", active_state="failed", result="exit-code", file_state="enabled")


def about_service(unit=DOWN, **facts):
    return to_finding("dhcpd", assess(ServiceFacts(unit, **facts)).problems[0])


def member(uid, *, healthy=True):
    return EtcdMemberStatus(uid, "", healthy=healthy)


RELEASED = [
    ("517a77", check_dependency("systemd", "no connection to D-Bus")),
    ("30b7ac", check_lost_lines(3)),
    ("988a4d", check_configuration(["log.level"], [], [])),
    ("19c829", check_configuration([], ["files.root"], [])),
    ("2145b5", check_static_files(["rules.d/50-agent.rules"])),
    ("dc2ef6", check_signing_key("/etc/ssh/key", has_changed=True)[0]),
    ("3404e0", check_database(DatabaseFacts("etcd", 0, 20.0))[0]),
    ("f605ec", check_database(DatabaseFacts("etcd", 2**31, None))[0]),
    ("b0bcde", check_members([member("a"), member("b")], "ab", "a")[0]),
    ("ed5dde", check_members([member("a"), member("b"), member("c", healthy=False)], "abc", "a")[0]),
    ("b9d8cc", check_scan("the platform does not answer", "unavailable", ())[0]),
    ("a3d1b7", check_missing_files(5, ["a"], ["a"])),
    ("45fe78", check_platform_token("/etc/token", NOW + timedelta(days=2), NOW)),
    ("265034", check_disk("file store", DiskUsage(size=100, free=5, used_percent=95, inodes_used_percent=0), "")),
    ("4d1775", check_trash(2, 4096, 9e5, 60.0, None)),
    ("0fbadf", check_head_states("a", [HeadFacts("b", "", "down", {})], "majority", "")[0]),
    ("56f9ae", check_names({"b.example": []})[0]),
    (
        "3ede23",
        check_versions("a", [HeadFacts("a", "", "up", {}, "0.3.0"), HeadFacts("b", "", "up", {}, "0.2.0")], 1)[0],
    ),
    ("af9dd3", check_signing_keys("a", {"a": "ssh-ed25519 key", "b": "ssh-ed25519 key"})[0]),
    ("99b5b3", check_clocks("a", {"b": 20.0})[0]),
    ("dc7cdf", check_certificate("this head", NOW + timedelta(days=20), NOW)),
    ("35e7d8", check_site_certificate(None, NOW + timedelta(days=2), NOW)[0]),
    ("8eb687", about_service()),
    ("341f37", about_service(reached_limit=True)),
    ("a8a88e", about_service(crash_loop=True)),
    ("4e8f30", about_service(pause_reason="restarts are paused")),
    (
        "477b05",
        about_service(
            Unit("dhcpd.service", active_state="active"), health=Health(target="localhost:67", error="no answer")
        ),
    ),
]


@pytest.mark.parametrize(("released_id", "finding"), RELEASED, ids=[finding.cause for _, finding in RELEASED])
async def test_a_stored_id_still_ignores_its_finding(tmp_path, released_id, finding):
    async def examine():
        return DoctorCheckResult([finding])

    stored = {"level": finding.level, "check": finding.check, "subject": finding.subject, "source": finding.check}
    path = tmp_path / "ignored-findings.json"
    path.write_text(json.dumps({released_id: stored}))
    about = {"uid": "a", "description": "", "version": ""}
    checks = [DoctorCheck(finding.check, examine)]
    report = await Doctor(checks, lambda: about, StillClock(), IgnoredFindings(JsonStateFile(path))).examine(local=True)
    assert [(found.id, found.ignored) for found in report.findings] == [(released_id, True)]
    assert report.level is Level.OK
