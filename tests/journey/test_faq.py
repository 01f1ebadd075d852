"""The procedures of the FAQ, as printed, on booted heads."""

import pytest

from tests.journey.page import Page
from tests.journey.reader import SECONDS
from tests.journey.shell import WORK, type_command
from tests.support.heads import Heads
from tests.support.heads.cluster import PORT, STATE, Cluster, everywhere
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release

BOOT_DIRECTORY = "/srv/boot"


def follow(head, *commands):
    """Type the commands of the page that have these words."""
    head.run("mkdir", "-p", WORK, "/mnt/backup")
    for words in commands:
        line = Page("faq.md").command(words).text
        typed = type_command(head, line)
        print(f"{head.name}# {line}\n{typed.screen}")
        assert typed.status == 0


def is_well(head):
    return "Everything is well" in head.run("cw-headctl", "status", check=False).stdout


def install(head):
    head.run("cw-headctl", "setup", "--store", "/srv/images", "--boot", BOOT_DIRECTORY, "--yes")
    return head


def test_a_new_head_serves_the_backup_of_a_lost_one(fresh):
    lost = install(fresh())
    for name in ("kernel", "image"):
        lost.write(f"/root/{name}", name)
    lost.write("/srv/images/site.ks", "reboot\n")
    lost.run("cw-headctl", "images", "add", "compute", "/root/image")
    lost.run("cw-headctl", "bootconfigs", "add", "compute", "--kernel", "/root/kernel", "--image", "compute")
    follow(lost, "database backup", "cp ", "-cf")

    new = install(fresh())
    for path in lost.path("/mnt/backup").iterdir():
        new.write(f"/mnt/backup/{path.name}", path.read_bytes())
    follow(new, "-xf", "database restore", "files verify")

    served = ("cat", f"{BOOT_DIRECTORY}/compute/kernel", f"{BOOT_DIRECTORY}/compute/image")
    wait_for(lambda: new.run(*served, check=False).stdout == "kernelimage", "the boot set", SECONDS)
    assert new.path("/srv/images/site.ks").read_text() == "reboot\n"
    wait_for(lambda: is_well(new), "a good status", SECONDS, 1)


def test_a_renamed_head_stays_in_its_cluster():
    with Heads() as run:
        cluster = Cluster(run)
        cluster.start(run.boot_all("head1", "head2", "head3"))
        cluster.settled()
        renamed = cluster.heads[0]
        follow(renamed, "hostnamectl", "cw-headctl setup")

        cluster.settled()
        everywhere(cluster.heads, lambda head: "mgmt1" in head.run("cw-headctl", "heads").stdout, "the new name")
        everywhere(cluster.heads, is_well, "a good status", SECONDS)
        by_name = ("--resolve", f"mgmt1:{PORT}:{renamed.address}", f"https://mgmt1:{PORT}/healthz")
        assert renamed.run("curl", "--fail", "--cacert", f"{STATE}/ca.pem", *by_name, check=False).returncode == 0
