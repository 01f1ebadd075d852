"""Clusters with each format of stored data, upgraded with the real packages while all agents are stopped."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.releases.recorded import FORMATS
from tests.support.booted import packages
from tests.support.booted.installing import SOCKET_UNIT, dpkg, platform
from tests.support.heads.cluster import Cluster, ca_sha256, everywhere, failing
from tests.support.heads.head import SOCKET, UNIT, wait_for
from tests.support.heads.writing import missing, writing

pytestmark = pytest.mark.release

CONFIG = "[files]\nroot = /srv/store\nmin_age = 1s\n"
FIRST, *LATER_FORMATS = FORMATS


@pytest.fixture
def old_heads(bare):
    """Return a function that boots heads with the release of a commit."""
    made = []

    def boot(commit, *names):
        package = packages.previous(commit)
        made.extend(bare.boot_all(*names))
        with ThreadPoolExecutor(len(made)) as pool:
            list(pool.map(lambda head: install(head, package), made))
        return made

    yield boot
    for head in made:
        head.crash()
    bare.shut_down_all(made)


def install(head, package):
    platform(head, CONFIG)
    dpkg(head, package, "--force-confold")


def upgrade_while_stopped(heads, package):
    """Take the steps of older-releases.md."""
    for head in heads:
        head.systemctl("stop", SOCKET_UNIT, UNIT)
    for head in heads:
        install(head, package)
    with ThreadPoolExecutor(len(heads)) as pool:
        list(pool.map(lambda head: head.systemctl("start", SOCKET_UNIT, UNIT), heads))


def create(head, kind, body):
    wait_for(lambda: head.api("POST", f"/{kind}", body).status in (201, 409), f"{head.name} to take a write")


def store(head, *names):
    head.run("sh", "-c", f"cd /srv/store && touch -d -2days {' '.join(names)}")


def unused(head):
    """The store is the site's, and so are its unreferenced files."""
    answer = head.api("GET", "/head/files/unused")
    if answer.status != 200:
        return answer.body["code"]
    return [file["filename"] for file in answer.body["meta"]["unmanaged"]["largest"]]


def hears_all(head, heads):
    """Return whether a head has heartbeats from all others, and sends its own to them."""
    lines = head.run("curl", "-s", "--unix-socket", f"/{SOCKET}", "http://head/metrics").stdout.splitlines()
    links = [float(line.split()[-1]) for line in lines if line.startswith("clusterware_head_heartbeat_links")]
    states = {one["state"] for one in head.api("GET", "/heads").data.values()}
    return links == [len(heads) - 1] * 2 and states == {"up"}


def problems(head):
    report = json.loads(head.run("cw-headctl", "doctor", "--json", check=False).stdout)
    return {finding["check"] for finding in report["findings"] if finding["level"] != "ok"}


@pytest.mark.parametrize("then", ["nothing", pytest.param("rotation", marks=pytest.mark.rare)])
def test_three_heads_on_etcd_stay_one_cluster_and_rotate_their_ca(bare, old_heads, current, then):
    heads = old_heads(FIRST, "first1", "first2", "first3")
    cluster = Cluster(bare, heads[:1])
    heads[0].run("cw-headctl", "database", "migrate", "--yes", timeout=120)
    for head in heads[1:]:
        head.run("cw-headctl", "join", *cluster.invitation(heads[0]), timeout=120)
        cluster.heads.append(head)
    cluster.settled()
    store(heads[0], "old.ks", "spare")
    create(heads[0], "bootconfigs", {"name": "old", "kernel": {"filename": "k"}, "cmdline": "ks=http://head/old.ks"})

    upgrade_while_stopped(heads, current)
    everywhere(heads, lambda head: hears_all(head, heads), "the heads to hear each other", 60)
    wait_for(lambda: unused(heads[0]) == ["spare"], "the files in texts to count as referenced")
    for writer in heads:
        create(writer, "images", {"name": writer.name})
    cluster.settled()
    everywhere(heads, lambda head: len(head.api("GET", "/images").data) == 3, "all records")
    assert all("CA" in problems(head) for head in heads)
    if then == "rotation":
        check_rotation_of_shared_ca(cluster)


def check_rotation_of_shared_ca(cluster):
    heads = cluster.heads
    shared = ca_sha256(heads[0])
    for head in heads:
        with writing(cluster.others(head), every=0.1) as written:
            head.run("cw-headctl", "ca", "rotate", timeout=240)
            cluster.settled()
        assert [done.refusals for done in written] == [[], []]
        assert all(done.uids for done in written)
        everywhere(heads, lambda reader, written=written: not missing(reader, written), "all acknowledged writes")
    trusted = heads[0].api("GET", "/head/ca").data["records"]
    assert trusted == {head.uid: [ca_sha256(head)] for head in heads}
    assert shared not in {ca_sha256(head) for head in heads}
    everywhere(heads, lambda head: problems(head).isdisjoint({"CA", "database members"}), "all members", 60)


@pytest.mark.rare
def test_two_heads_on_sqlite_keep_all_objects(bare, old_heads, current):
    first, second = heads = old_heads(FIRST, "apart1", "apart2")
    cluster = Cluster(bare, [first])
    second.run("cw-headctl", "join", *cluster.invitation(first), timeout=120)
    store(first, "apart1.img", "apart2.img", "spare")
    for head in heads:
        create(head, "images", {"name": "default", "content": {"filename": f"{head.name}.img"}})
    upgrade_while_stopped(heads, current)
    assert [unused(head) for head in heads] == ["references-unknown"] * 2
    assert "upgrade" in problems(first)

    command = first.run("cw-headctl", "token", "--join").stdout
    assert unused(first) == "references-unknown"
    second.run("sh", "-c", command, timeout=120)
    cluster.heads.append(second)
    cluster.settled()
    wait_for(lambda: unused(first) == ["spare"], "the objects of the second head")
    images = {one["name"]: one["content"]["filename"] for one in second.api("GET", "/images").data.values()}
    assert images == {"default": "apart1.img", f"default-{second.uid[:8]}": "apart2.img"}

    for head in heads:
        with writing(cluster.others(head), every=0.1) as written:
            head.run("cw-headctl", "ca", "rotate", timeout=240)
            cluster.settled()
        assert [done.refusals for done in written] == [[]]
    everywhere(heads, lambda head: problems(head).isdisjoint({"CA", "upgrade"}), "no finding", 60)


@pytest.mark.rare
@pytest.mark.parametrize("commit", LATER_FORMATS)
def test_a_cluster_of_each_later_format_opens_whole(bare, old_heads, current, commit):
    heads = old_heads(commit, *(f"f{commit[:6]}-{number}" for number in range(3)))
    cluster = Cluster(bare, heads[:1])
    for head in heads[1:]:
        cluster.join(head)
    cluster.settled()
    store(heads[0], "used.img", "spare")
    for head in heads:
        create(head, "images", {"name": head.name, "content": {"filename": "used.img"}})
    everywhere(heads, lambda head: len(head.api("GET", "/images").data) == 3, "all records")
    images = heads[0].api("GET", "/images").data
    token = cluster.token(heads[0])

    upgrade_while_stopped(heads, current)

    cluster.settled(seconds=90)
    for head in heads:
        found = head.api("GET", "/images").data
        assert all(image.items() <= found[uid].items() for uid, image in images.items())
        assert head.api("GET", "/heads", token=token).status == 200
        create(head, "repos", {"name": head.name})
    everywhere(heads, lambda head: len(head.api("GET", "/repos").data) == 3, "the new records")
    everywhere(heads, lambda head: problems(head).isdisjoint({"versions", "upgrade", "heads"}), "no finding", 60)
    wait_for(lambda: unused(heads[0]) == ["spare"], "the references of all heads")


@pytest.mark.rare
def test_a_head_before_the_last_release_joins_in_neither_direction(bare, old_heads, current):
    old, new = old_heads("5572d31f", "refused-old", "refused-new")
    install(new, current)
    for joining, through in ((old, new), (new, old)):
        refusal = failing(joining, "sh", "-c", through.run("cw-headctl", "token", "--join").stdout).stderr
        assert "has version 0.15.0" in " ".join(refusal.split())
    assert [list(head.api("GET", "/heads").data) for head in (old, new)] == [[old.uid], [new.uid]]


@pytest.mark.rare
def test_a_file_that_two_releases_saw_only_in_a_url_stays_the_sites(old_heads, current):
    """0.17.0 notes such a file as it does a registered one, and 0.18.0 rewrites the note as a registration."""
    (head,) = old_heads("6285e39c", "head1")
    head.systemctl("start", SOCKET_UNIT, UNIT)
    others = [f"base{number}.img" for number in range(4)]
    for name in ("site.iso", "given.iso", "new.img", *others):
        head.write(f"/srv/store/{name}", f"\0{name}")
        store(head, name)
    for name in others:
        create(head, "images", {"name": name, "content": {"filename": name}})
    create(head, "repos", {"name": "by-url", "urls": ["file:///srv/store/site.iso"]})
    create(head, "repos", {"name": "registered", "iso": {"filename": "given.iso"}})
    notes = head.path("/var/lib/clusterware-head-agent/checksums.json")

    def note_files(version, mark):
        assert version in head.run("cw-headctl", "version").stdout
        head.run("cw-headctl", "files", "verify")
        wait_for(lambda: notes.exists() and mark in notes.read_text(), f"the notes of {version}", 90)

    note_files("0.17.0", "site.iso")
    upgrade_while_stopped([head], packages.previous("1e19fc0a"))
    create(head, "images", {"name": "new", "content": {"filename": "new.img"}})
    note_files("0.18.0", "new.img")
    upgrade_while_stopped([head], current)
    head.run("cw-headctl", "files", "verify")
    for name in ("by-url", "registered"):
        head.api("DELETE", f"/repo/{name}")

    def are_both_unused():
        return len(head.api("GET", "/head/files/unused").data) + len(unused(head)) == 2

    wait_for(are_both_unused, "both files to be unused", 60)
    assert [file["filename"] for file in head.api("DELETE", "/head/files/unused").data] == ["given.iso"]
    assert head.path("/srv/store/site.iso").exists()
