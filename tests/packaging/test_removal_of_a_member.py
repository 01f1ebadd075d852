"""The removal of the package from a head that has not left its cluster."""

import re

import pytest

from tests.support.booted.installing import NAME, dpkg, platform
from tests.support.heads.cluster import Cluster
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release


def test_the_removal_from_one_of_two_heads_prints_the_command_that_lets_the_other_go_on(bare, current):
    kept, removed = heads = bare.boot_all("kept", "removed")
    for head in heads:
        platform(head)
        dpkg(head, current)
    cluster = Cluster(bare, [kept])
    cluster.join(removed)
    cluster.settled()

    output = removed.run("dpkg", "--remove", NAME).stderr

    assert "it loses its quorum, and refuses all changes" in output
    wait_for(lambda: kept.api("POST", "/repos", {"name": "refused"}).status == 503, "the quorum to end")
    kept.run("sh", "-c", f"{re.search('cw-headctl heads evict.*', output)[0]} --yes")
    assert kept.api("POST", "/repos", {"name": "written"}).status == 201
    for head in heads:
        head.crash()
    bare.shut_down_all(heads)
