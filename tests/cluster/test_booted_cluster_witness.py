"""Two heads and a witness: the small third machine gives its vote, and is no head."""

import pytest

from tests.support.booted.shared_cluster import CONFIG
from tests.support.heads import Heads
from tests.support.heads.cluster import Cluster
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release

FAILING = "[Service]\nExecStart=/bin/false\n[Install]\nWantedBy=multi-user.target\n"


def test_with_a_witness_one_of_two_heads_may_fail(heads: Heads) -> None:
    left, gone, witness = machines = heads.boot_all("left", "gone", "witness")
    cluster = Cluster(heads, config=CONFIG)
    cluster.start([left, gone])
    witness.start_agent("[files]\nroot = /srv/nothing\nkeep = rescue*\n")
    witness.run("sh", "-c", left.run("cw-headctl", "token", "--join").stdout.strip() + " --witness")
    wait_for(lambda: cluster.voters() == 3, "three votes", 60)
    wait_for(lambda: cluster.well(left), "two heads to be listed")
    assert left.run("cw-headctl", "ca").stdout.count("BEGIN") == 3
    report = witness.run("cw-headctl", "doctor", check=False).stdout
    assert "\nfailed" not in f"\n{report}"
    assert "files to keep" not in report
    witness.write("/etc/systemd/system/clusterware-x.service", FAILING)
    witness.systemctl("enable", "--now", "clusterware-x")
    wait_for(lambda: "left alone" in witness.journal() and "is a witness" in witness.journal(), "no restart")

    heads.power_off(witness)
    wait_for(lambda: "it is a witness" in str(left.api("DELETE", "/heads/down").body), "the witness to be kept", 30)
    heads.power_on(witness)
    wait_for(lambda: "3 of 3 voters" in left.run("cw-headctl", "doctor", "-v", check=False).stdout, "its vote", 60)

    heads.power_off(gone)
    wait_for(lambda: left.api("POST", "/images", {"name": "one"}).status in (201, 409), "a write", 20)
    wait_for(lambda: left.api("GET", "/heads/down").data, "the other head to be down", 20)
    left.run("cw-headctl", "heads", "evict", "--down", "--yes")
    assert set(left.api("GET", "/heads").data) == {left.uid}

    assert f"Witness {witness.uid}" in left.run("cw-headctl", "heads", check=False).stdout
    review = ("cw-headctl", "heads", "evict", gone.uid, "--compromised", "--yes")
    wait_for(lambda: f"Not confirmed: {witness.uid}" in left.run(*review, check=False).stdout, "a later review", 60)
    heads.shut_down_all(machines)
