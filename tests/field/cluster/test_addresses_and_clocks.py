"""Heads that start with a late address, with only IPv6, or with a wrong clock."""

import pytest

from tests.field.cluster.helpers import own_record
from tests.support.heads import Heads
from tests.support.heads.cluster import (
    Cluster,
)
from tests.support.heads.head import wait_for

pytestmark = [pytest.mark.release, pytest.mark.rare]


def test_a_head_gets_its_url_when_its_address_comes_after_boot(heads: Heads) -> None:
    head = heads.boot("late")
    head.run("ip", "addr", "flush", "dev", "eth0")
    head.start_agent()
    assert own_record(head)["url"] is None
    head.run("ip", "addr", "add", f"{head.address}/24", "dev", "eth0")
    wait_for(lambda: own_record(head)["url"] == f"https://{head.address}:52390", "the url", 10)
    assert head.api("POST", "/images", {"name": "one"}).status == 201
    heads.shut_down(head)


def test_heads_with_only_ipv6_form_a_cluster(heads: Heads) -> None:
    booted = heads.boot_all("six1", "six2")
    for number, head in enumerate(booted, 1):
        address = f"fd77::{number}"
        head.run("sh", "-c", f"ip addr flush dev eth0; ip addr add {address}/64 dev eth0 nodad")
        head.address = f"[{address}]"
    cluster = Cluster(heads)
    cluster.start(booted)
    cluster.settled(seconds=60)
    assert own_record(booted[1])["peer_url"] == "https://[fd77::2]:52392"
    heads.shut_down_all(booted)


@pytest.mark.parametrize("offset", ["-400d", "+3000d"])
def test_the_certificate_is_valid_after_the_clock_is_corrected(heads: Heads, offset: str) -> None:
    """The certificate has expired while the head was off, or was made when the clock was years ahead."""
    head = heads.boot("clock")
    head.configure()
    head.set_clock(offset)
    head.set_clock("")
    url = f"https://{head.address}:52390/head/peerurl"
    asked = ["curl", "-sf", "--cacert", "/run/clusterware-head-agent/ca.pem", url]
    wait_for(lambda: head.run(*asked, check=False).returncode == 0, "a certificate that is valid now", 30)
    heads.shut_down(head)
