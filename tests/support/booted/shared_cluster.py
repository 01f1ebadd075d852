"""A cluster of three booted heads. The tests of a file share it, and leave it unchanged."""

import subprocess
from collections.abc import Generator, Iterator
from contextlib import contextmanager

import pytest

from tests.support.booted.file_groups import hand_over
from tests.support.heads import Head, Heads
from tests.support.heads.cluster import ETCD, Cluster
from tests.support.heads.head import UNIT

TIMEOUT = 5.0
"""The default of [heartbeat] timeout, in seconds. With less, a head on a busy machine is reported as down."""
CONFIG = """\
[heads]
evict_after = 2s
"""
SLACK = 10.0
"""Additional seconds for a busy machine."""


@contextmanager
def _form_three(heads: Heads) -> Iterator[Cluster]:
    made = Cluster(heads, config=CONFIG)
    machines = heads.boot_all("three1", "three2", "three3")
    made.start(machines)
    yield made
    heads.shut_down_all(machines)


@pytest.fixture(scope="module")
def cluster(heads: Heads, pytestconfig: pytest.Config) -> Iterator[Cluster]:
    """Once for a file or its group: an idle cluster would take the processor from others. Tests use `three`."""
    with hand_over(pytestconfig, lambda: _form_three(heads)) as made:
        yield made


@pytest.fixture
def three(cluster: Cluster) -> Iterator[Cluster]:
    """The shared cluster. All heads are up before and after each test."""
    cluster.settled()
    yield cluster
    cluster.repair()
    cluster.settled()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the journals of the heads to the report of a failed test."""
    report = yield
    heads = getattr(item, "funcargs", {}).get("heads")
    if report.failed and isinstance(heads, Heads):
        for head in heads.running:
            report.sections.append((f"Journal of {head.name}", _journal(head)))
    return report


def _journal(head: Head) -> str:
    """The last lines of the agent and of its etcd."""
    command = ("journalctl", "-q", "-n", "100", "-o", "short-precise", "-u", UNIT, "-u", ETCD)
    try:
        return head.run(*command, check=False, timeout=5).stdout
    except subprocess.TimeoutExpired as err:
        return str(err)
