"""Heads of the last release and of this version join each other, and work together."""

import contextlib
import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from agent import __version__
from tests.support.booted.installing import answering, dpkg, platform
from tests.support.heads.cluster import Cluster, everywhere, says_removed
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release


@pytest.fixture(scope="module")
def cluster(bare, previous, current):
    """The new head has joined an old one, and a second old head has joined through the new one."""
    old, new, late = heads = bare.boot_all("old", "new", "late")
    for head in heads:
        platform(head, "[files]\nroot = /srv/store\n")
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(lambda head, deb: dpkg(head, deb, "--force-confold"), heads, (previous, current, previous)))
    assert [answering(head) == __version__ for head in heads] == [False, True, False]
    made = Cluster(bare, [old])
    made.join(new, through=old)
    made.join(late, through=new)
    made.settled()
    yield made
    for head in heads:
        head.crash()
    bare.shut_down_all(heads)


def write_everywhere(cluster, prefix):
    for head in cluster.heads:
        assert head.api("POST", "/images", {"name": f"{prefix}-{head.name}"}).status == 201
    names = {f"{prefix}-{head.name}" for head in cluster.heads}
    everywhere(cluster.heads, lambda one: names <= {i["name"] for i in one.api("GET", "/images").data.values()}, "all")


def problems(head):
    findings = json.loads(head.run("cw-headctl", "status", "--json", check=False).stdout)["findings"]
    return [one for one in findings if one["level"] != "ok" and one["check"] != "versions"]


def wait_until_well(cluster):
    for head in cluster.heads:
        with contextlib.suppress(TimeoutError):
            wait_for(lambda head=head: not problems(head), "a good status", pause=0.5)
        assert problems(head) == []
        assert head.api("GET", "/readyz").status == 200


def test_all_heads_write_and_report_only_the_versions(cluster):
    write_everywhere(cluster, "joined")
    wait_until_well(cluster)


def test_each_version_reads_the_journal_and_the_settings_of_the_other(cluster):
    old, new, _ = cluster.heads
    for head, other in ((old, new), (new, old)):
        assert f" {other.name} clusterware-head-agent[" in head.run("cw-headctl", "logs", "--all-heads").stdout
        assert "between 3 heads" in head.run("cw-headctl", "config", "diff").stdout


def test_the_menu_of_a_new_head_keeps_files_only_there(cluster):
    old, new, _ = cluster.heads
    files = [new.write("/srv/tftp/default", "APPEND ks=http://head/node.ks\n")]
    for head in (old, new):
        files.append(head.write("/srv/store/node.ks", "liveimg --url=http://head/menu.img\n"))
        files.append(head.write("/srv/store/menu.img", bytes(100)))
    for head in (old, new):
        assert "unasked" not in head.api("GET", "/head/files/unused").body["meta"]
    (use,) = new.api("GET", "/head/files/references?filename=menu.img").data
    assert (use["name"], use["guess"]) == ("/srv/tftp/default", True)
    assert not old.api("GET", "/head/files/references?filename=menu.img").data
    assert "menu.img" in old.run("cw-headctl", "--head", new.uid, "files", "unused").stdout
    for file in files:
        file.unlink()


def test_each_version_accepts_the_records_that_the_other_shows(cluster):
    old, new, _ = cluster.heads
    image = new.api("POST", "/images", {"name": "shown"}).data
    paths = {
        new.uid: f"/head/{new.uid}",
        image: f"/image/{image}",
        (boot := new.api("POST", "/bootconfigs", {"name": "shown", "image": "shown"}).data): f"/bootconfig/{boot}",
        (repo := new.api("POST", "/repos", {"name": "shown"}).data): f"/repo/{repo}",
    }
    everywhere([old], lambda one: one.api("GET", paths[repo]).data, "the repository")

    for uid, path in paths.items():
        shown = new.api("GET", path).data[uid]
        answer = old.api("PUT", path, shown)
        assert answer.status == 200, answer.body
        answer = new.api("PUT", path, old.api("GET", path).data[uid])
        assert answer.status == 200, answer.body
    assert new.api("DELETE", paths[boot]).status == 200  # Its image has no file, which is a finding.


def test_uploads_are_copied_both_ways(cluster):
    for source in cluster.heads[:2]:
        name = f"from-{source.name}"
        source.write("/root/image", name)
        source.run("cw-headctl", "images", "add", name, "/root/image")
        (file,) = source.path("/srv/store").glob(f"{name}.*")
        copies = [head.path(f"/srv/store/{file.name}") for head in cluster.heads]
        wait_for(lambda copies=copies: all(copy.exists() for copy in copies), "the copies", 60, 0.5)
        assert {copy.read_text() for copy in copies} == {name}
    wait_until_well(cluster)


def test_a_new_head_rotates_its_ca_beside_old_ones(cluster):
    cluster.heads[1].run("cw-headctl", "ca", "rotate", timeout=240)

    cluster.settled()
    write_everywhere(cluster, "rotated")
    wait_until_well(cluster)


def evict_and_rejoin(cluster, head, by):
    by.run("cw-headctl", "heads", "evict", head.uid, "--yes", timeout=120)
    wait_for(lambda: says_removed(head), f"{head.name} to learn of its eviction", 60)
    cluster.rejoin(head, force=False)
    for one in cluster.heads:
        wait_for(lambda one=one: one.api("GET", "/readyz").status == 200, f"{one.name} to have its vote", 60)


def leave(cluster, head):
    head.run("cw-headctl", "leave", "--yes", timeout=120)
    cluster.heads.remove(head)
    cluster.settled()
    write_everywhere(cluster, f"without-{head.name}")
    assert list(head.api("GET", "/heads").data) == [head.uid]


@pytest.mark.parametrize("size", [3, pytest.param(2, marks=pytest.mark.rare)])
def test_each_version_evicts_and_leaves_the_other(cluster, size):
    """An old head leaves the three, and the new one the two."""
    old, new, *_ = cluster.heads
    while len(cluster.heads) > size:
        leave(cluster, cluster.heads[-1])
    evict_and_rejoin(cluster, new, by=old)
    evict_and_rejoin(cluster, old, by=new)
    leave(cluster, cluster.heads[-1])


def test_the_new_head_leaves_the_last_old_one(cluster):
    old, *others = cluster.heads
    for head in reversed(others):
        leave(cluster, head)
    assert list(old.api("GET", "/heads").data) == [old.uid]
