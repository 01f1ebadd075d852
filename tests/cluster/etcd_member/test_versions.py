"""Which version of etcd may open which data."""

import pytest

from agent.cluster.etcd_member.versions import MemberVersions, version_problem
from agent.cluster.findings import check_etcd_version


@pytest.mark.parametrize(
    ("installed", "cluster", "previous"),
    [
        ("3.4.23", "3.4", "3.4.23"),
        ("3.4.23", "3.4", "3.5.16"),  # Another member still has 3.4.
        ("3.5.16", "3.4", ""),
        ("3.5.16", "3.5", "3.5.26"),
        ("3.6.0", "3.5", "3.5.20"),
        ("3.6.4", "3.5", "3.6.0"),
        ("3.6.4", "3.6", ""),
        ("3.7.0", "3.6", "3.6.11"),
        ("3.8.0", "3.7", "3.7.0"),
        ("3.7.0", "", ""),
        ("", "3.5", "3.5.16"),
    ],
)
def test_version_may_start(installed, cluster, previous):
    assert version_problem(installed, cluster, previous) is None


@pytest.mark.parametrize(
    ("installed", "cluster", "previous", "advice"),
    [
        ("3.3.25", "", "", "needs etcd 3.4.17 or newer"),
        ("3.4.16", "3.4", "3.4.16", "needs etcd 3.4.17 or newer"),
        ("3.4.23", "3.5", "3.5.16", "Install etcd 3.5 or newer"),
        ("3.6.4", "3.5", "3.5.16", "3.5.32 or later"),
        ("3.6.4", "3.5", "3.5.9", "3.5.32 or later"),
        ("3.6.4", "3.5", "", "3.5.32 or later"),
        ("3.6.4", "3.4", "3.4.23", "3.5.32 or later"),
        ("3.6.4", "3.4", "3.5.26", "3.5.32 or later) on all heads"),
        ("3.7.0", "3.5", "3.5.26", "3.6.11 or later"),
        ("3.7.0", "3.6", "3.6.4", "3.6.11 or later"),
        ("3.10.0", "3.8", "3.8.0", "etcd 3.9"),
    ],
)
def test_refusal_names_the_version_to_install(installed, cluster, previous, advice):
    assert advice in version_problem(installed, cluster, previous)


@pytest.mark.parametrize(
    ("versions", "level", "words"),
    [
        (
            ("3.5.16", "3.4.23", "3.4"),
            "ok",
            "--quorum-only --wait 300 && systemctl restart clusterware-head-agent-etcd",
        ),
        (("3.5.30", "3.5.9", "3.5"), "ok", "3.5.30 is installed, and 3.5.9 still runs"),
        (("3.6.14", "3.5.32", "3.5"), "ok", "restart"),
        (("3.6.14", "3.5.21", "3.5"), "warning", "install etcd 3.5.32"),
        (("3.6.14", "3.5.31", "3.5"), "warning", "install etcd 3.5.32"),
        (("3.6.14", "3.6.14", "3.5", "3.5.21"), "warning", "run etcd 3.5.32"),
    ],
)
def test_upgrade_under_way_is_mentioned(versions, level, words):
    (finding,) = check_etcd_version(MemberVersions(*versions))
    assert finding.level == level
    assert words in f"{finding.detail} {finding.todo}"


@pytest.mark.parametrize(
    "versions",
    [
        ("3.5.21", "3.5.21", "3.5"),
        ("3.5.16", "3.5.21", "3.5"),
        ("", "3.5.21", "3.5"),
        ("3.6.14", "3.4.23", "3.4"),  # It would not start.
        ("3.6.14", "3.6.14", "3.5", "3.5.32"),
        ("3.6.14", "3.6.14", "3.6", "3.5.21"),
    ],
)
def test_no_restart_is_suggested(versions):
    assert check_etcd_version(MemberVersions(*versions)) == []
