"""What a head of a cluster says if it is asked to join."""

import pytest

from agent.cluster.join.protocol import ClusterInfo, JoinResponse
from agent.cluster.join.refusals import explain_joined, explain_reinstalled, find_reinstalled_head
from agent.tls.cluster_members import Head
from tests.support.fakes.cluster_members import CLUSTER, ME, OTHER, members

NEW = "n" * 32


@pytest.mark.parametrize(
    ("cluster", "uid", "url", "key", "found"),
    [
        (NEW, OTHER, "https://b", "new", OTHER),
        (NEW, NEW, "https://a", "new", OTHER),
        (NEW, OTHER, "https://a", "old", None),  # It has left, or was recovered.
        (NEW, NEW, "https://b", "new", None),
        (CLUSTER, OTHER, "https://a", "new", None),
    ],
)
def test_reinstalled_head_has_its_uid_or_url_but_not_its_key(cluster, uid, url, key, found):
    known = members({OTHER: Head("ssh", url="https://a", key_sha256="old")})
    answer = JoinResponse(cluster, "1", {uid: {"url": url, "key_sha256": key}})
    assert find_reinstalled_head(known, ClusterInfo(uid, cluster, "etcd", "0.3.0", ""), answer) == found


def test_member_without_a_quorum_is_told_to_wait():
    reason = str(explain_joined([OTHER], is_same_cluster=True, has_quorum=False))
    assert "Wait" in reason
    assert "leave" not in reason
    assert "--force" not in reason


@pytest.mark.parametrize(("has_quorum", "last_resort"), [(True, "cw-headctl leave"), (False, "--force")])
def test_harmless_way_comes_first(has_quorum, last_resort):
    reason = str(explain_joined([OTHER], is_same_cluster=False, has_quorum=has_quorum))
    assert reason.index("token --join") < reason.index("Only if") < reason.index(last_resort)


@pytest.mark.parametrize(
    ("known_uid", "known", "uid"),
    [
        pytest.param(ME, Head("ssh", key_sha256="old"), ME, id="this head"),
        pytest.param(OTHER, Head("ssh"), OTHER, id="no known key"),
        pytest.param(OTHER, Head("ssh", key_sha256="old"), NEW, id="no known URL"),
    ],
)
def test_no_eviction_is_advised_without_proof_that_another_head_was_reinstalled(known_uid, known, uid):
    answer = JoinResponse(NEW, "1", {uid: {"key_sha256": "new"}})
    info = ClusterInfo(uid, NEW, "etcd", "0.3.0", "")
    assert find_reinstalled_head(members({known_uid: known}), info, answer) is None


def test_without_a_quorum_the_other_heads_are_started_before_a_recovery():
    reason = str(explain_reinstalled(OTHER, has_quorum=False))
    assert reason.index("Start the other heads") < reason.index("heads evict") < reason.index("database recover")
