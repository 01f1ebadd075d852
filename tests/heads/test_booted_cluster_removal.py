"""The eviction of a head: its credentials stop working at once, and it stays out until it joins again."""

from pathlib import Path

import pytest

from tests.heads.stolen_credentials import StolenCredentials
from tests.support.booted.shared_cluster import SLACK, TIMEOUT
from tests.support.heads import Head, Host
from tests.support.heads.cluster import ETCD, PORT, Cluster, everywhere, says_removed
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release


def test_an_evicted_head_is_refused_until_it_joins_again(three: Cluster, elsewhere: Host, tmp_path: Path) -> None:
    evicted = three.heads[2]
    rest = three.others(evicted)
    stolen = StolenCredentials.of(evicted, three, elsewhere, tmp_path)
    try:
        assert stolen.opens_everything()
        evicted.kill_for_good()
        everywhere(rest, lambda head: _down(head) == [evicted.uid], "the head to be down")

        removed = rest[1].api("DELETE", "/heads/down")

        assert (removed.status, [head["uid"] for head in removed.data]) == (200, [evicted.uid])
        wait_for(stolen.opens_nothing, "its credentials to be refused", SLACK)
        assert stolen.by_certificate[0].ask("GET", "/api/v1/head/services").refusal == (403, "not-a-known-head")
    finally:
        stolen.close()

    evicted.revive()
    wait_for(lambda: says_removed(evicted), "it to say that it was removed", TIMEOUT + SLACK)
    assert evicted.api("GET", "/healthz").status == 200
    wait_for(lambda: evicted.show(ETCD, "ActiveState") != "active", "its etcd to stop", SLACK)
    assert [evicted.uid in head.api("GET", "/heads").data for head in rest] == [False, False]

    three.rejoin(evicted)


def test_a_revoked_token_is_refused_by_all_heads(three: Cluster) -> None:
    issuer, other, _ = three.heads
    before = set(issuer.api("GET", "/tokens").data)
    header = f"Authorization: Bearer {three.token(issuer)}"
    (token_id,) = set(issuer.api("GET", "/tokens").data) - before

    def status(head: Head) -> str:
        url = f"https://{head.address}:{PORT}/api/v1/heads"
        return issuer.run("curl", "-sko", "/dev/null", "-w", "%{http_code}", "-H", header, url).stdout

    assert {status(head) for head in three.heads} == {"200"}
    wait_for(lambda: token_id in other.api("GET", "/tokens").data, "the other head to list the token")
    other.run("cw-headctl", "token", "revoke", token_id)
    everywhere(three.heads, lambda head: status(head) == "401", "to refuse the token")


def _down(head: Head) -> list[str]:
    return [found["uid"] for found in head.api("GET", "/heads/down").data]
