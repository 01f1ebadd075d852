"""Our cw-headctl, while the agent of the last release still runs."""

import pytest

from tests.support.booted import packages
from tests.support.booted.installing import dpkg, platform, put
from tests.support.booted.own_files import OWN_STORE
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release

OK, FAILED, USAGE, DEGRADED = range(4)
NEW = "/opt/new/usr/bin/cw-headctl"
UNIT = "[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n"
COMMANDS = """\
database save /root/saved.json --force
database load /root/saved.json --yes
ca rotate
services status clusterware-x
services show clusterware-x
services pause --all --for 1h
services resume --all
heads maintenance self --for 1h
heads maintenance self --end
files missing
files references used.iso
token ls
token revoke $(cw-headctl token --lifespan 1h --permissions HeadsRead)
database remove-backup $(cw-headctl database backup) --yes --force
database restore $(cw-headctl database backup) --dry-run
heads ok-to-stop
images add image /etc/hostname
bootconfigs add boot --image image --kernel /etc/hostname
images
images ls --unused
images show image
images prune --older-than 0 --dry-run
bootconfigs
repos
files usage
files verify
files sync
services logs clusterware-x
files usage .
files rm --recursive old.iso --dry-run
status
--all-heads status
doctor
--all-heads doctor
logs
report /root/report$$.tar.gz
heads
heads show
heads down
heads evict --down --yes
services
services enable --now clusterware-x
services restart clusterware-x
files unused
files references
files rm --dry-run
files rm used.iso --yes
files rm old.iso --yes
files trash
files restore old.iso
files rm --yes --force
files empty-trash --yes
database check
database backup
database backups
database restore $(cw-headctl database backup) --yes
database clean --yes
token --lifespan 1h --permissions HeadsRead
ca
ca show
config check
config show
database migrate
token --join
config apply
setup --yes""".splitlines()
REFUSED = [
    "leave --yes",
    "database recover --yes",
    "heads evict self --yes",
    "status --ignore 0",
    "token revoke 0",
]


def install_both(head, current):
    """Install the last release, and unpack this version beside it."""
    platform(head, OWN_STORE)
    dpkg(head, packages.previous(), "--force-confold")
    head.run("dpkg", "--extract", put(head, current), "/opt/new")
    head.run("sed", "-i", "1s|#!|#!/opt/new|", "/opt/new/usr/libexec/clusterware-head-agent/cw-headctl")


def test_each_command_works_or_says_why_not(boot, current):
    head = boot()
    head.write("/etc/systemd/system/clusterware-x.service", UNIT)
    install_both(head, current)
    head.api("POST", "/repos", {"name": "r", "iso": {"filename": "used.iso"}})
    head.run("sh", "-c", "cd /srv/store && echo 1 | tee used.iso older.iso > old.iso && touch -d -2days *")
    wait_for(lambda: len(head.api("GET", "/head/files/unused").data) == 2, "two unused files")
    wrong = []

    def run(command, *statuses, says=""):
        done = head.run("sh", "-c", f"{NEW} {command}", check=False, timeout=120)
        if done.returncode not in statuses or "Traceback" in done.stderr or says not in done.stderr:
            wrong.append((command, done.returncode, done.stderr[-300:]))

    head.write("/root/saved.json", '{"records": []}')
    for command in REFUSED:
        run(command, FAILED, says="cannot ")
    watched = head.run("sh", "-c", f"timeout 5 {NEW} services watch", check=False)
    for command in COMMANDS:
        run(command, OK, DEGRADED)

    assert wrong == []
    assert ("clusterware-x" in watched.stdout, watched.stderr) == (True, "")


@pytest.mark.rare
def test_join_and_recover(boot, bare, current):
    first, second = heads = boot(), boot()
    for head in heads:
        install_both(head, current)
    first.api("POST", "/repos", {"name": "r"})

    command = first.run(NEW, "token", "--join", timeout=120).stdout.strip()
    second.run("sh", "-c", command.replace("cw-headctl", NEW), timeout=120)
    wait_for(lambda: "2 of 2 voters" in first.run(NEW, "status", check=False).stdout, "two voters", 60, 0.5)
    bare.power_off(second)
    wait_for(lambda: "X-Stale" in first.api("GET", "/heads").headers, "the quorum to be lost", 60, 0.5)

    assert "continues alone" in first.run(NEW, "database", "recover", "--yes", timeout=120).stdout
    assert [repo["name"] for repo in first.api("GET", "/repos").data.values()] == ["r"]
