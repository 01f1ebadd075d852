"""Root has put `checksums.json` back with `cp`. No cleanup runs until the printed remedy is applied."""

import re

import pytest

from tests.support.booted.own_files import retire
from tests.support.heads.cluster import STATE
from tests.support.heads.head import UNIT, wait_for

pytestmark = pytest.mark.release

READINGS = f"{STATE}/checksums.json"


def list_advice(head):
    findings = head.api("GET", "/head/doctor").data["findings"]
    return [finding["todo"] for finding in findings if finding["cause"] == "checksums-unreadable"]


def test_the_remedy_needs_no_restart_and_loses_nothing(fresh):
    head = fresh()
    head.start_agent()
    for name in ("live.img", "old.img", "firmware.bin"):
        head.write(f"{head.store}/{name}", b"\0" + name.encode())
    head.run("cw-headctl", "images", "add", "live", f"{head.store}/live.img")
    retire(head, "old.img")
    head.stop_agent()
    head.run("sh", "-ec", f"mv {READINGS} /root/saved; cp /root/saved {READINGS}")
    head.systemctl("start", "clusterware-head-agent.socket", UNIT)

    head.write("/root/upload", b"\0upload")
    head.run("cw-headctl", "images", "add", "new", "/root/upload")
    (upload,) = (path.name for path in head.path(head.store).glob("new.content.*"))
    assert head.api("DELETE", "/image/new").status == 200
    for cleanup in ("files rm --yes --force", "files rm --yes --all-heads", "database clean --yes"):
        done = head.run("cw-headctl", *cleanup.split(), check=False)
        assert done.returncode != 0
        assert READINGS in done.stdout + done.stderr
    assert head.api("DELETE", "/head/files/unused?scope=cluster&force=1").status >= 500
    head.run("cmp", "/root/saved", READINGS)

    (advice,) = list_advice(head)
    (remedy,) = re.findall("`(.*?)`", advice)
    head.run("sh", "-ec", remedy)
    assert list_advice(head) == []
    wait_for(lambda: upload in head.path(READINGS).read_text(), "the agent to save what it has noted meanwhile")
    wait_for(lambda: len(head.api("GET", "/head/files/unused").data) == 2, "files.min_age to pass")
    removed = head.api("DELETE", "/head/files/unused?force=1").data
    assert {file["filename"] for file in removed} == {"old.img", upload}
