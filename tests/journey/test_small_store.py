"""A month on a store that has nothing but three images and their kernels, with the timer of "Free disk space".

A night lasts as long as its builds. The trash expires after a week, so she empties it before each Sunday.
"""

import pytest

from tests.journey.page import Page
from tests.support.heads import Heads
from tests.support.heads.cluster import Cluster
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release

CLEANUP = "clusterware-cleanup"
BUILD = "cd /root; build() { for file; do head -c 256K /dev/urandom > $file; done; }"
FIRST_DAY = """
    for name in nightly gpu login; do
        build image vmlinuz initrd
        cw-headctl images add $name image
        cw-headctl bootconfigs add $name --image $name --kernel vmlinuz --initramfs initrd --wait
    done
"""
WEEK = """
    for night in 1 2 3 4 5 6 7; do build image; cw-headctl images set nightly --content image --wait; done
    build vmlinuz initrd
    for name in nightly gpu login; do cw-headctl bootconfigs set $name --kernel vmlinuz --initramfs initrd --wait; done
"""
NEEDED = 9
REPLACED_IN_A_WEEK = 7 + 6


def count_files(head):
    """Those in the trash take space too."""
    return len(head.run("find", head.store, "-type", "f", "-size", "256k").stdout.split())


def wait_for_unused(head, count):
    wait_for(lambda: len(head.api("GET", "/head/files/unused").data) == count, "files.min_age to pass", 60, 0.5)


@pytest.mark.parametrize(("size", "weeks"), [(1, 2), pytest.param(3, 4, marks=pytest.mark.rare)])
def test_the_timer_keeps_the_store_from_growing(size, weeks):
    page = Page("how-to/clean-up.md")
    with Heads() as run:
        heads = run.boot_all(*(f"head{number + 1}" for number in range(size)))
        Cluster(run).start(heads)
        one = heads[0]
        for kind in ("Service", "Timer"):
            one.write(f"/etc/systemd/system/{CLEANUP}.{kind.lower()}", page.file(f"[{kind}]"))
        one.run("sh", "-c", page.command("systemctl enable").text)
        one.run("sh", "-ec", BUILD + FIRST_DAY)

        for _ in range(weeks):
            one.run("sh", "-ec", BUILD + WEEK, timeout=180)
            for head in heads:
                wait_for_unused(head, REPLACED_IN_A_WEEK)
                head.run("cw-headctl", "files", "empty-trash", "--yes")
            one.systemctl("start", f"{CLEANUP}.service")
            for head in heads:
                assert len(head.api("GET", "/head/files/trash").data) == REPLACED_IN_A_WEEK
                assert count_files(head) == NEEDED + REPLACED_IN_A_WEEK

        one.run("cw-headctl", "status")

        # She retires the nightly image, whose builds only the database protects now.
        one.run("sh", "-ec", BUILD + WEEK.replace("1 2 3", "1 2 3 8 9"), timeout=180)
        one.run("sh", "-ec", "cw-headctl bootconfigs rm nightly --yes; cw-headctl images rm nightly --yes")
        for head in heads:
            wait_for_unused(head, REPLACED_IN_A_WEEK + 5)
        one.systemctl("start", f"{CLEANUP}.service", check=False)
        assert "14 of 20 files would go, not counting 4 replaced uploads" in one.journal(f"{CLEANUP}.service")
        assert CLEANUP in one.run("cw-headctl", "status", check=False).stdout
        for words in ("--dry-run", "files rm --force", "systemctl start"):
            one.run("sh", "-c", page.command(words).text + (" --yes" if "force" in words else ""))
        wait_for(lambda: one.run("cw-headctl", "status", check=False).returncode == 0, "a good status", 60, 1)
