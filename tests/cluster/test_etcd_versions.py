"""Which version of etcd may open which data."""

from __future__ import annotations

import pytest

from agent.cluster.member.versions import version_problem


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
        ("3.3.25", "", "", "needs etcd 3.4 or newer"),
        ("3.4.23", "3.5", "3.5.16", "Install etcd 3.5 or newer"),
        ("3.6.4", "3.5", "3.5.16", "3.5.20 or later"),
        ("3.6.4", "3.5", "3.5.9", "3.5.20 or later"),
        ("3.6.4", "3.5", "", "3.5.20 or later"),
        ("3.6.4", "3.4", "3.4.23", "3.5.20 or later"),
        ("3.6.4", "3.4", "3.5.26", "3.5.20 or later) on all heads"),
        ("3.7.0", "3.5", "3.5.26", "3.6.11 or later"),
        ("3.7.0", "3.6", "3.6.4", "3.6.11 or later"),
        ("3.10.0", "3.8", "3.8.0", "etcd 3.9"),
    ],
)
def test_refusal_names_the_version_to_install(installed, cluster, previous, advice):
    assert advice in version_problem(installed, cluster, previous)
