"""The directory service hangs while the agent runs. Only the names of users and groups are missing."""

import json
import os
import re
import signal
import time
from collections.abc import Iterator

import pytest

from tests.support.heads import Heads, directory
from tests.support.heads.cluster import Cluster
from tests.support.heads.directory import Directory
from tests.support.heads.head import SOCKET, UNIT, Head, wait_for

pytestmark = [pytest.mark.release, pytest.mark.rare]

STAFF = 5000
PROJECT = 5002
NEW_GROUP = 5003
ALICE = 5001
TIMEOUT = 20.0
"""Seconds. The C library waits for a minute or more."""
_REQUEST = r"""
import os, socket, sys
os.setgid(os.stat(sys.argv[1]).st_gid)
os.setuid(int(sys.argv[2]))
with socket.socket(socket.AF_UNIX) as sock:
    sock.connect(sys.argv[1])
    sock.sendall(b"POST /api/v1/head/services HTTP/1.1\r\nHost: head\r\nContent-Length: 2\r\n\r\n{}")
    sock.recv(1)
"""
"""setpriv and runuser would look up the user."""


@pytest.fixture(scope="module", params=[pytest.param(name, marks=directory.needs(name)) for name in ("nslcd", "sssd")])
def ldap(heads: Heads, request: pytest.FixtureRequest) -> Iterator[Directory]:
    head = heads.boot(f"lookups-{request.param}", state_size="600M")  # The last test starts etcd.
    ldap = directory.install(head, request.param)
    ldap.add_group("staff", STAFF)
    ldap.add_group("project", PROJECT)
    ldap.add_user("alice", ALICE, STAFF)
    head.run("sh", "-ec", f"chgrp staff {head.store}; chmod 2775 {head.store}")
    head.start_agent()
    yield ldap
    heads.shut_down(head)


def remove(head: Head, filename: str) -> str:
    done = head.run("cw-headctl", "files", "rm", filename, "--yes", check=False, timeout=TIMEOUT)
    return done.stdout + done.stderr


def audit_user(head: Head) -> str | None:
    """Let alice send a request that changes something, and return her name in its audit line."""

    def read_lines() -> list[str]:
        return head.run("journalctl", "-q", "-o", "json", "AUDIT=1", f"LOCAL_UID={ALICE}").stdout.splitlines()

    before = len(read_lines())
    head.run("python3", "-I", "-S", "-c", _REQUEST, SOCKET, str(ALICE), timeout=TIMEOUT)
    wait_for(lambda: len(read_lines()) > before, "the audit line")
    return json.loads(read_lines()[-1]).get("LOCAL_USER")


def test_the_audit_has_the_name_again_after_the_hang(ldap: Directory) -> None:
    with ldap.hung():
        assert audit_user(ldap.head) is None
        assert ldap.head.api("GET", "/head/services", timeout=TIMEOUT).status == 200
    wait_for(lambda: audit_user(ldap.head) == "alice", "the name in the audit", 90)


def test_uploads_and_removals_work(ldap: Directory) -> None:
    head = ldap.head
    head.write(f"{head.store}/old.iso", b"\0old")
    head.write(f"{head.store}/closed/old.iso", b"\0closed")
    head.write("/root/new.squashfs", b"hsqs" + bytes(4096))
    os.chown(head.path(f"{head.store}/closed"), -1, PROJECT)
    head.run("chmod", "00755", f"{head.store}/closed")
    with ldap.hung():
        head.run("cw-headctl", "images", "add", "new", "/root/new.squashfs", timeout=TIMEOUT)
        wait_for(lambda: f"chgrp {PROJECT} " in remove(head, "closed/old.iso"), "advice with the number", TIMEOUT)
        removal = remove(head, "old.iso")
        assert not head.path(f"{head.store}/old.iso").exists(), removal
    wait_for(lambda: "chgrp project " in remove(head, "closed/old.iso"), "advice with the name", 90)


def test_a_new_group_of_the_store_holds_up_neither_a_reload_nor_the_doctor(ldap: Directory) -> None:
    head = ldap.head
    reloads = head.journal().count("Configuration reloaded")
    with ldap.hung():
        os.chown(head.path(head.store), -1, NEW_GROUP)
        try:
            for count in range(reloads + 1, reloads + 6):  # More often than the store has threads.
                head.signal(signal.SIGHUP)
                wait_for(lambda n=count: head.journal().count("Configuration reloaded") == n, "a reload", TIMEOUT)
                findings = head.api("GET", "/head/doctor", timeout=TIMEOUT).data["findings"]
                assert not [one for one in findings if re.search("not answer|timed out|in time", one["detail"])]
        finally:
            os.chown(head.path(head.store), -1, STAFF)
    assert head.show(UNIT, "NRestarts") == "0"


def test_the_heartbeats_go_on(heads: Heads, ldap: Directory) -> None:
    """This is the last test, because the head stays in its cluster."""
    head = ldap.head
    other = heads.boot(f"beside-{ldap.client}", state_size="600M")
    cluster = Cluster(heads, [head])
    cluster.add([other])
    cluster.settled()
    with ldap.hung():
        os.chown(head.path(head.store), -1, NEW_GROUP)
        audit_user(head)
        ends = time.monotonic() + TIMEOUT
        while time.monotonic() < ends:
            head.api("GET", "/head/doctor", timeout=TIMEOUT)
            assert cluster.well(other)
            assert cluster.well(head)
    heads.shut_down(other)
