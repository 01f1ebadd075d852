"""The values that `setup` of 0.7.0 wrote into a file that a playbook owns, through an upgrade."""

import json

import pytest

from tests.support.booted import packages
from tests.support.booted.installing import dpkg, platform, use_fips_host_key
from tests.support.heads.cluster import ETCD, ETCD_PORT, STATE
from tests.support.heads.head import AUTO_CONFIG, CONFIG, UNIT, wait_for

pytestmark = [pytest.mark.release, pytest.mark.rare]

SITE = "[files]\nroot = /srv/store"


def play(head, text=SITE):
    """Write the site's file and run setup. Returns whether that changed anything."""
    head.write(CONFIG, text)
    return json.loads(head.run("cw-headctl", "setup", "--json", "--yes", timeout=150).stdout)["changed"]


def values_in_use(head):
    head.run("cw-headctl", "token", "--lifespan", "1h", "--permissions", "HeadsRead")
    shown = json.loads(head.run("cw-headctl", "config", "show", "--json").stdout)
    assert shown["in_force"]
    return {one["key"]: one["value"] for one in shown["settings"] if one["key"] in ("uid", "ssh_key", "client_port")}


def wait_for_etcd_restart(head, pid):
    """The releases differ in one setting of etcd, so a member restarts once. Returns its PID, or 0 without one."""
    if pid != "0":
        wait_for(lambda: head.show(ETCD, "MainPID") not in ("0", pid), "etcd's restart", 90)
        wait_for(lambda: head.show(ETCD, "ActiveState") == "active", "etcd to run", 90)
        assert "snapshot-count" in head.path(f"{STATE}/etcd.yaml").read_text()
        return head.show(ETCD, "MainPID")
    return pid


@pytest.mark.parametrize("head_is", ["a plain head", "a member whose file is replaced before the upgrade"])
def test_the_values_stay_when_their_keys_disappear(boot, current, head_is):
    released = packages.previous("6fcd1f09")
    head = boot()
    use_fips_host_key(head)
    if head_is == "a plain head":
        head.run("systemd-run", "--socket-property", f"ListenStream={ETCD_PORT}", "sleep", "infinity")
    else:
        platform(head)
    dpkg(head, released)
    play(head)
    before = values_in_use(head)
    assert (before["client_port"], before["ssh_key"]) == ("22391", "/etc/ssh/ssh_host_ecdsa_key")
    if head_is != "a plain head":
        head.run("cw-headctl", "database", "migrate", timeout=150)
        head.write(CONFIG, SITE)
    etcd = head.show(ETCD, "MainPID")
    written = head.path(CONFIG).read_text()

    dpkg(head, current, "--force-confold")
    etcd = wait_for_etcd_restart(head, etcd)

    assert head.path(CONFIG).read_text() == written
    assert head.run("stat", "-c", "%U %a", AUTO_CONFIG).stdout == "root 644\n"
    head.write(CONFIG, SITE)
    head.systemctl("restart", UNIT)
    assert values_in_use(head) == before
    assert not play(head)
    assert head.path(CONFIG).read_text() == SITE
    assert head.show(ETCD, "MainPID") == etcd
