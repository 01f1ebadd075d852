"""The procedures of the FAQ, as printed, on booted heads."""

import pytest

from tests.journey.page import Page
from tests.journey.reader import SECONDS
from tests.journey.shell import WORK, type_command
from tests.support.heads import Heads
from tests.support.heads.cluster import PORT, STATE, Cluster, everywhere
from tests.support.heads.head import wait_for
from tests.support.heads.layers import CHECKOUT
from tests.support.heads.network import NETWORK

pytestmark = pytest.mark.release

BOOT_DIRECTORY = "/srv/boot"
FLOATING = f"{NETWORK}.200"
KEEPALIVED = f"""vrrp_instance heads {{
    interface eth0
    virtual_router_id 51
    priority %d
    virtual_ipaddress {{
        {FLOATING}/24
    }}
}}
"""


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


@pytest.mark.rare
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


@pytest.mark.fetched("keepalived")
@pytest.mark.rare
def test_a_floating_address_serves_a_join_and_outlasts_a_power_failure():
    with Heads() as run:
        first, second, third = run.boot_all("head1", "head2", "head3")
        cluster = Cluster(run, config=f"[api]\nnames = {FLOATING}\n")
        cluster.start([first, second])
        for head, priority in ((first, 150), (second, 100)):
            head.write("/etc/keepalived/keepalived.conf", KEEPALIVED % priority)
            for package in (CHECKOUT / "build/keepalived").glob("*.deb"):
                head.write(f"/root/{package.name}", package.read_bytes())
            head.run("sh", "-ec", "dpkg --install /root/*.deb; systemctl start keepalived", timeout=120)
        third.start_agent(cluster.config)

        def is_answered_by(head):
            request = ("curl", "--max-time", "2", "--cacert", "/dev/stdin", f"https://{FLOATING}:{PORT}/head/peerurl")
            return head.uid in third.run(*request, stdin=certificates, check=False).stdout

        certificates = first.run("cw-headctl", "ca").stdout
        wait_for(lambda: is_answered_by(first), "the first head to have the address", SECONDS)
        third.run("sh", "-c", first.run("cw-headctl", "token", "--join").stdout.replace(first.address, FLOATING))
        cluster.heads.append(third)
        cluster.settled()
        assert FLOATING not in str([head["url"] for head in third.api("GET", "/heads").data.values()])

        run.power_off(first)

        wait_for(lambda: is_answered_by(second), "the second head to have the address", SECONDS)
        wait_for(lambda: first.uid in str(third.api("GET", "/heads/down").data), "the first head to be down", SECONDS)
        assert third.api("POST", "/images", {"name": "afterwards"}).status == 201
