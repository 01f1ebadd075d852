"""A cluster beside the platform, with those restrictions of STIG and FIPS mode that a container can have."""

import re

import pytest

from tests.support.heads.cluster import ETCD_PORT, Cluster
from tests.support.heads.head import CONFIG

pytestmark = [pytest.mark.release, pytest.mark.rare, pytest.mark.programs("gcc")]

# user.max_user_namespaces = 0 would apply to the whole machine, so a library gives the kernel's answer.
NO_USER_NAMESPACES = """#define _GNU_SOURCE
#include <errno.h>
#include <sched.h>
#include <sys/syscall.h>
#include <unistd.h>
int unshare(int flags) { return flags & CLONE_NEWUSER ? (errno = ENOSPC, -1) : syscall(SYS_unshare, flags); }
"""
FEW_CIPHERS = """openssl_conf = start
[start]
ssl_conf = ssl
[ssl]
system_default = strict
[strict]
CipherString = @SECLEVEL=3:ECDHE+AESGCM
Ciphersuites = TLS_AES_256_GCM_SHA384
Groups = P-256:P-384:P-521
"""
HARDEN = """
gcc -shared -fPIC -o /usr/lib/refuse.so /root/refuse.c
echo /usr/lib/refuse.so > /etc/ld.so.preload
for place in /tmp /var/tmp /dev/shm; do mount -t tmpfs -o noexec,nosuid,nodev none $place; done
rm /etc/ssh/ssh_host_*
systemctl daemon-reexec
systemd-sysusers
systemd-run --unit grafana --socket-property ListenStream=$0 sleep infinity
"""
PLATFORM_ETCD = "/opt/scyld/clusterware-etcd/bin/etcd"


def set_up(head):
    return head.run("sh", "-c", f"umask 077; cw-headctl setup --store {head.store}", timeout=120).stdout


def make_key(head, kind):
    head.run("ssh-keygen", "-qt", kind, "-N", "", "-f", f"/etc/ssh/ssh_host_{kind}_key")


def refusal(head):
    return head.run("cw-headctl", "token", "--join", check=False, timeout=120).stderr


def test_hardened_heads_form_a_cluster(heads):
    first, second = heads.boot_all("stig1", "stig2", state_size="1G")
    for head in (first, second):
        head.write("/root/refuse.c", NO_USER_NAMESPACES)
        head.write("/etc/ssl/openssl.cnf", FEW_CIPHERS)
        head.write("/opt/scyld/clusterware/conf/base.ini", f"head.uid = {head.uid}\n", 0o600)
        head.run("sh", "-ec", HARDEN, str(ETCD_PORT))
    first.run("install", "-D", "/usr/bin/etcd", PLATFORM_ETCD)
    first.write(CONFIG, f"[etcd]\nbinary = {PLATFORM_ETCD}\n")

    assert "it has no record" in set_up(first)
    assert "this head has no record" in refusal(first)
    for head, kind in ((first, "ecdsa"), (second, "rsa")):
        make_key(head, kind)
        assert f"ssh_key = /etc/ssh/ssh_host_{kind}_key" in set_up(head)

    said = refusal(first)
    assert "the sandbox of its unit hides /opt/scyld" in said
    copy, binary = re.search(r"`(install .*?)`, set \[etcd\] binary = (\S+),", said).groups()
    first.run("sh", "-c", copy)
    first.write(CONFIG, first.path(CONFIG).read_text().replace(PLATFORM_ETCD, binary))
    set_up(first)

    cluster = Cluster(heads, [first])
    cluster.join(second)
    cluster.settled()

    make_key(second, "ed25519")
    assert "Wrote" not in set_up(second)
    for head in (first, second):
        heads.shut_down(head)
