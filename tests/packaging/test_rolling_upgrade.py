"""Upgrading a cluster of the last release, one head after the other."""

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import jwt
import pytest

from agent import __version__
from tests.support.booted.installing import NAME, answering, dpkg, platform
from tests.support.heads import Head, Heads, Host
from tests.support.heads.cluster import PORT, STATE, Cluster, everywhere
from tests.support.heads.head import UNIT, wait_for
from tests.support.heads.watching import watching
from tests.support.heads.writing import Written, missing, writing

pytestmark = pytest.mark.release

STORE = "/srv/store"
CONFIG = f"""\
[files]
root = {STORE}
min_age = 1s
records_complete = yes
[heads]
evict_after = 2s
"""


@pytest.fixture(scope="module")
def cluster(bare: Heads, previous: Path) -> Iterator[Cluster]:
    """Three heads with the package of the last release."""
    with cluster_of(bare, previous, "mixed1", "mixed2", "mixed3") as made:
        yield made


@contextmanager
def cluster_of(bare: Heads, previous: Path, *names: str) -> Iterator[Cluster]:
    heads = bare.boot_all(*names)
    made = Cluster(bare, heads[:1])
    for head in heads:
        platform(head, CONFIG)
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(lambda head: install(head, previous), heads))
    for head in heads[1:]:
        made.join(head)
    made.settled()
    yield made
    for head in heads:
        head.crash()
    bare.shut_down_all(heads)


def install(head: Head, package: Path) -> None:
    """Install a package over whatever is there; the configuration stays."""
    dpkg(head, package, "--force-confold")


def ctl(head: Head, *words: str):
    return json.loads(head.run("cw-headctl", *words, "--json").stdout)


def status_with(token: str, client: Host, head: Head) -> str:
    """Return the HTTP status of a request with a token from another machine."""
    curl = ("curl", "-sko", "/dev/null", "--noproxy", "*", "-w", "%{http_code}", "-H", f"Authorization: Bearer {token}")
    return client.run(*curl, f"https://{head.address}:{PORT}/api/v1/heads").stdout


def put_in_trash(head: Head) -> None:
    head.run("sh", "-c", f"cd {STORE} && echo {head.name} | tee used.iso > old.iso && touch -d -2days *.iso")
    wait_for(lambda: ctl(head, "files", "unused")["unused"], "the file to be unused")
    assert [file["filename"] for file in ctl(head, "files", "rm", "--yes")["removed"]] == ["old.iso"]


def wait_for_more_writes(written: list[Written]) -> None:
    counts = [len(done.uids) for done in written]
    for done, count in zip(written, counts, strict=True):
        wait_for(lambda done=done, count=count: len(done.uids) > count + 2, f"writes through {done.head.name}")


def upgrade_during_writes(cluster: Cluster, head: Head, package: Path) -> list[Written]:
    """The writes end with the upgrade: each costs the agents a time that grows with the number of images."""
    with writing(cluster.heads, every=1.0) as written:
        wait_for_more_writes(written)
        install(head, package)
        everywhere([head], lambda one: answering(one) == __version__, "the new version")
        wait_for(lambda: "snapshot-count" in head.path(f"{STATE}/etcd.yaml").read_text(), "etcd's restart", 90)
        cluster.settled()
        wait_for_more_writes(written)
    return written


def test_a_rolling_upgrade_keeps_everything(cluster: Cluster, client: Host, current: Path) -> None:
    first, _, last = heads = cluster.heads
    assert __version__ not in map(answering, heads)
    first.api("POST", "/repos", {"name": "before", "iso": {"filename": "used.iso"}})
    for head in heads:
        put_in_trash(head)
    backup = ctl(last, "database", "backup")["name"]
    revoked = cluster.token(first)
    first.run("cw-headctl", "token", "revoke", jwt.decode(revoked, options={"verify_signature": False})["jti"])
    tokens = [cluster.token(last)]

    written: list[Written] = []
    with watching(heads, every=0.3) as seen:
        for head in heads:
            if head is not first:
                first.run("cw-headctl", "heads", "ok-to-stop", head.uid, "--wait", "50")
            written += upgrade_during_writes(cluster, head, current)
            tokens.append(cluster.token(head))
            for one in heads:  # Both versions accept the tokens of both, and their commands reach each other.
                assert [status_with(token, client, one) for token in (*tokens, revoked)] == [
                    *["200"] * len(tokens),
                    "401",
                ]
                assert all(result["ok"] for result in ctl(one, "--all-heads", "files", "trash").values())
            assert head.api("GET", "/head/files/trash?scope=cluster").body["meta"]["failed"] == []

    assert seen.said(("down",), 0.0) == []
    assert [done.refusals for done in written] == [[]] * 9
    everywhere(heads, lambda reader: not missing(reader, written), "all acknowledged writes")
    assert {head["version"] for head in last.api("GET", "/heads").data.values()} == {__version__}
    for head in heads:
        ctl(head, "files", "restore", "old.iso")
        assert head.path(f"{STORE}/old.iso").read_text() == f"{head.name}\n"

    newer = ctl(last, "database", "backup")["name"]
    ctl(last, "database", "restore", backup, "--yes")
    everywhere(heads, lambda reader: reader.api("GET", "/images").data == {}, "the records of the old backup")
    assert [repo["name"] for repo in first.api("GET", "/repos").data.values()] == ["before"]
    ctl(last, "database", "restore", newer, "--yes")
    everywhere(heads, lambda reader: not missing(reader, written), "the records of the new backup")

    warned = last.run("dpkg", "--remove", NAME).stderr

    assert f"{NAME}: this head is still a member of its cluster" in warned
    assert f"cw-headctl heads evict {last.uid}" in warned
    assert last.show(UNIT, "LoadState") == "not-found"


@pytest.mark.rare
@pytest.mark.parametrize("size", [2, 4])
def test_no_write_is_refused_while_the_members_take_new_settings(bare, previous, current, size) -> None:
    with cluster_of(bare, previous, *(f"size{size}{number}" for number in range(size))) as made:
        with watching(made.heads, every=0.3) as seen:
            written = [done for head in made.heads for done in upgrade_during_writes(made, head, current)]
        assert seen.said(("down",), 0.0) == []
        assert [refusal for done in written for refusal in done.refusals] == []
        everywhere(made.heads, lambda reader: not missing(reader, written), "all acknowledged writes")
