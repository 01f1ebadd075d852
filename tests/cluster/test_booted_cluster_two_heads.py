"""A cluster of two heads without a witness."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest

from tests.support.booted_cluster import CONFIG, SLACK, TIMEOUT
from tests.support.heads import Heads
from tests.support.heads.cluster import Cluster
from tests.support.heads.head import wait_for
from tests.support.heads.watching import watching

pytestmark = pytest.mark.release


@pytest.fixture(scope="module")
def two(heads: Heads) -> Iterator[Cluster]:
    """The tests share the cluster, and leave both heads running."""
    cluster = Cluster(heads, config=CONFIG)
    machines = heads.boot_all("two1", "two2")
    cluster.start(machines)
    cluster.settled()
    yield cluster
    heads.shut_down_all(machines)


def test_after_a_failure_the_other_head_refuses_changes(two: Cluster) -> None:
    left, failed = two.heads
    image = left.api("POST", "/images", {"name": "kept"}).data
    with watching([left]) as seen:
        since = time.monotonic()
        two.run.power_off(failed)
        seen.took([left], failed.uid, "down", since, TIMEOUT + SLACK)
        assert seen.said(["unknown"], since) == []

    wait_for(lambda: left.api("POST", "/images", {"name": "no"}).status == 503, "writes to be refused", SLACK)
    listed = left.api("GET", "/heads/down").body
    assert [head["uid"] for head in listed["data"]] == [failed.uid]
    assert listed["meta"]["verdict"] == "local"
    assert left.api("GET", f"/image/{image}").status == 200
    removed = left.api("DELETE", "/heads/down")
    assert (removed.status, removed.body["code"]) == (409, "two-heads")
    assert "cw-headctl heads evict --down --force" in removed.body["reason"]

    two.run.power_on(failed)
    wait_for(lambda: left.api("POST", "/images", {"name": "again"}).status in (201, 409), "a write", 3 * SLACK)
    two.settled()


def test_after_a_shutdown_the_other_head_accepts_changes(two: Cluster) -> None:
    left, stopped = two.heads

    stopped.run("systemctl", "poweroff", check=False)

    wait_for(lambda: not stopped.is_on, "the head to be off", 3 * SLACK)
    wait_for(lambda: left.api("POST", "/images", {"name": "meanwhile"}).status in (201, 409), "it to write", SLACK)
    stopped.power_on()
    two.settled(seconds=3 * SLACK)
    assert "meanwhile" in [image["name"] for image in stopped.api("GET", "/images").data.values()]
