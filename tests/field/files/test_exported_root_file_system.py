"""A cluster in which one head exports a real root file system, and serves a kickstart file under an alias."""

import random
import time
from pathlib import Path
from string import ascii_lowercase

import pytest

from tests.field.files.booted_store import UNUSED, create, kept, place, unused, write
from tests.support.booted.own_files import OWN_STORE
from tests.support.heads.cluster import Cluster
from tests.support.heads.head import SOCKET, UNIT, wait_for
from tests.support.heads.watching import watching

pytestmark = [pytest.mark.release, pytest.mark.fetched("debian-13")]

DEBIAN = Path("build/debian-13").resolve()
ROOT = "roots/compute"
KICKSTART = """\
liveimg --url=http://head/live/compute.squashfs
%post
/usr/local/sbin/install-drivers
%end
"""
SCRIPT = "#!/bin/sh\ncurl -O http://head/mofed/mlx.iso\n"
NEEDED = ("k0", "i0", "live/compute.squashfs", "mofed/mlx.iso", "apps/solver.sif")
JUNK = {"attic/el7.iso", "attic/el7.tar.gz", "live/retired.squashfs"}


@pytest.fixture
def site(heads):
    exporter = heads.boot("rootfs1", store_size="1G", state_size="2G", shared=[DEBIAN])
    machines = [exporter, *heads.boot_all("rootfs2", "rootfs3")]
    cluster = Cluster(heads, config=OWN_STORE)
    cluster.start(machines)
    yield cluster
    heads.shut_down_all(machines)


def list_store(head):
    found = head.run("find", head.store, "!", "-type", "d", "-printf", r"%P\n").stdout
    return {name for name in found.splitlines() if not name.startswith(".")}


def wait_for_min_age(head):
    wait_for(lambda: not any("files.min_age is" in why for why in kept(head).values()), "files to age", seconds=120)


def test_each_head_lists_and_removes_only_its_unused_files(site):
    exporter = site.heads[0]
    processes = [head.show(UNIT, "MainPID") for head in site.heads]
    exporter.run("mkdir", place(exporter, "roots"))
    exporter.run("cp", "--archive", str(DEBIAN), place(exporter, ROOT), timeout=300)
    write(exporter, f"{ROOT}/usr/local/sbin/install-drivers", content=SCRIPT)
    write(exporter, f"{ROOT}/etc/auto.apps", content="* head:/export/apps/&\n")
    write(exporter, "kickstarts/node.ks", content=KICKSTART)
    for head in site.heads:
        write(head, *NEEDED, *JUNK)
    cmdline = f"root=nfs:{exporter.address}:{place(exporter, ROOT)} inst.ks=http://head/ks/node.ks"
    body = {"name": "node", "kernel": {"filename": "k0"}, "initramfs": {"filename": "i0"}, "cmdline": cmdline}
    create(exporter, "/bootconfigs", body)

    for head in site.heads:
        wait_for_min_age(head)
        assert unused(head).keys() == JUNK, (head.name, kept(head))
        before = list_store(head)
        answer = head.api("DELETE", UNUSED)
        assert answer.status == 200, answer.body
        assert {file["filename"] for file in answer.data} == JUNK
        assert list_store(head) == before - JUNK

    site.settled()
    assert [head.show(UNIT, "MainPID") for head in site.heads] == processes


@pytest.mark.rare
@pytest.mark.timeout(1200)
def test_no_head_is_down_while_one_exceeds_the_budget_of_its_search(site):
    """Each of thousands of patterns matches another thousand files."""
    exporter = site.heads[0]
    processes = [head.show(UNIT, "MainPID") for head in site.heads]
    dice = random.Random(1)
    dumps = exporter.path(place(exporter, "dumps"))
    dumps.mkdir()
    for _ in range(1800):
        (dumps / f"{''.join(dice.choices(ascii_lowercase, k=100))}.gz").touch()
    patterns = (f"cat *{'*'.join(dice.choices(ascii_lowercase, k=3))}*.gz\n" for _ in range(11_000))
    write(exporter, "kickstarts/node.ks")
    exporter.path(place(exporter, "kickstarts/node.ks")).write_text("".join(patterns))
    write(exporter, "old.iso")
    create(exporter, "/bootconfigs", {"name": "node", "cmdline": "inst.ks=http://head/kickstarts/node.ks"})

    since = time.monotonic()
    with watching(site.heads) as seen:
        refusal = exporter.run("curl", "--unix-socket", SOCKET, f"http://head{UNUSED}", timeout=1000)
        assert "most of it for dumps." in refusal.stdout
        assert "most of it for dumps." in exporter.run("cw-headctl", "status", check=False).stdout
        assert not seen.said(["down"], since)

    exporter.configure(f"{OWN_STORE}unsearched = dumps\n")
    exporter.systemctl("reload", UNIT)
    wait_for(lambda: exporter.api("GET", UNUSED).status == 200, "the key to take effect")
    assert unused(exporter).keys() == {"old.iso"}
    assert [head.show(UNIT, "MainPID") for head in site.heads] == processes
