"""The metrics of each head show the state of the cluster."""

from functools import partial

import pytest

from tests.support.booted.shared_cluster import SLACK, TIMEOUT
from tests.support.heads import Head
from tests.support.heads.cluster import Cluster
from tests.support.heads.head import SOCKET, wait_for
from tests.support.web.exposition import Scraped

pytestmark = pytest.mark.release

MEMBER = "clusterware_head_database_member_"


def scrape(head: Head) -> Scraped:
    """Read the metrics on the Unix socket."""
    return Scraped.of(head.run("curl", "-sf", "--unix-socket", SOCKET, "http://head/metrics").stdout)


def scrape_if_complete(head: Head) -> Scraped | None:
    """Return the metrics if all connections are open, and all members of etcd answer."""
    metrics = scrape(head)
    is_complete = metrics.total("clusterware_head_heartbeat_links") == 4 and metrics.total(f"{MEMBER}healthy") == 3
    return metrics if is_complete else None


def test_each_head_reports_all_heads_and_etcd_members(three: Cluster) -> None:
    uids = {head.uid for head in three.heads}
    for head in three.heads:
        others = uids - {head.uid}
        metrics: Scraped = wait_for(partial(scrape_if_complete, head), "all connections and members", 3 * SLACK)
        assert metrics.value("clusterware_head_heads", state="up") == 3
        assert metrics.value("clusterware_head_standing", standing="majority") == 1
        assert metrics.labels("clusterware_head_heartbeat_age_seconds", "head") == others
        for uid in others:
            assert 0 <= metrics.value("clusterware_head_heartbeat_age_seconds", head=uid) < TIMEOUT + SLACK
            assert 0 < metrics.value("clusterware_head_heartbeat_round_trip_seconds", head=uid) < 1
        assert metrics.value("clusterware_head_database_info", engine="etcd") == 1
        assert metrics.labels(f"{MEMBER}healthy", "head") == uids
        assert (metrics.total(f"{MEMBER}leader"), metrics.total(f"{MEMBER}voter")) == (1, 3)
        assert metrics.value("clusterware_head_database_quorum") == 1
        assert metrics.value("clusterware_head_database_stale_seconds") == 0
