"""The guide's timer frees the builds of its head, also while another head is off."""

import re

import pytest

from tests.support.documents import ROOT
from tests.support.heads.cluster import Cluster
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release


def test_the_builds_go_although_the_cleanup_of_all_heads_fails(heads):
    guide = (ROOT / "docs/how-to/clean-up.md").read_text()
    service = re.search(r"(?s)```ini\n(\[Service\].*?)```", guide)[1]
    make_directory, *lines = re.findall(r"(?m)^    (.*)", guide.partition("### Builds")[2].partition("\n## ")[0])
    one, _, three = machines = heads.boot_all("timer1", "timer2", "timer3")
    cluster = Cluster(heads)
    cluster.start(machines)
    cluster.settled(seconds=60)
    for name in ("a", "b", "c"):
        one.run("cw-headctl", "images", "add", name, "-", "--wait", stdin=f"\0{name}")
    one.run("mkdir", f"{one.store}/builds")
    one.run("sh", "-c", make_directory.replace("/srv/images", one.store))
    build = one.write(f"{one.store}/builds/monday", b"\0build")
    one.write("/etc/systemd/system/cleanup.service", service + "\n".join([*lines, ""]))
    one.run("cw-headctl", "heads", "maintenance", three.uid, "--for", "7d")
    three.stop_agent()
    wait_for(lambda: one.api("GET", "/head/files/unused").body["meta"]["unmanaged"]["files"], "the build to be old")

    one.systemctl("start", "cleanup", check=False)

    assert one.show("cleanup", "Result") == "exit-code"
    assert not build.exists()
    heads.shut_down_all(machines)
