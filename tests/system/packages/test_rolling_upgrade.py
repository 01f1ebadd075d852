"""Upgrading a cluster, one head after the other."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from agent import __version__
from tests.support.heads import Head, Heads
from tests.support.heads.cluster import Cluster, everywhere
from tests.support.heads.head import UNIT
from tests.support.heads.watching import watching
from tests.support.heads.writing import missing, writing
from tests.support.installing import NAME, answering, dpkg, platform

CONFIG = """\
[files]
root = /srv/store
[heads]
evict_after = 2s
"""


@pytest.fixture(scope="module")
def cluster(bare: Heads, neighbour: Path, current: Path) -> Iterator[Cluster]:
    """Three heads: two have the version before, and the third, which joined them, has this one."""
    heads = bare.boot_all("mixed1", "mixed2", "mixed3")
    made = Cluster(bare, heads[:1])
    for head in heads:
        platform(head, CONFIG)
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(install, heads, (neighbour, neighbour, current)))
    for head in heads[1:]:
        made.join(head)
    yield made
    for head in heads:
        head.crash()
    bare.shut_down_all(heads)


def install(head: Head, package: Path) -> None:
    """Install a package over whatever is there; the configuration stays."""
    dpkg(head, package, "--force-confold")


def test_a_rolling_upgrade_loses_no_record(cluster: Cluster, current: Path) -> None:
    cluster.settled()
    upgraded = [head for head in cluster.heads if answering(head) != __version__]
    with watching(cluster.heads, every=0.1) as seen, writing(cluster.heads, every=0.1) as written:
        for head in upgraded:
            install(head, current)
            everywhere([head], lambda one: answering(one) == __version__, "the new version")
            cluster.settled()
        assert seen.said(("down",), 0.0) == []
    assert len(upgraded) == 2
    assert min(len(done.uids) for done in written) > 10
    everywhere(cluster.heads, lambda reader: not missing(reader, written), "all acknowledged writes")
    last = cluster.heads[-1]
    assert {head["version"] for head in last.api("GET", "/heads").data.values()} == {__version__}

    warned = last.run("dpkg", "--remove", NAME).stderr

    assert f"{NAME}: this head is still a member of its cluster" in warned
    assert f"cw-headctl heads evict {last.uid}" in warned
    assert last.show(UNIT, "LoadState") == "not-found"
