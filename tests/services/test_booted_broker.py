"""The services on dbus-broker, which RHEL uses."""

import pytest

from tests.support.heads.head import UNIT, wait_for
from tests.support.heads.layers import CHECKOUT

pytestmark = pytest.mark.release

SERVICE = "clusterware-sample"


def test_services_are_followed_changed_and_restarted_after_a_crash(heads):
    head = heads.boot("broker")
    (package,) = (CHECKOUT / "build/repository").glob("dbus-broker_*.deb")
    head.write("/root/broker.deb", package.read_bytes())
    head.run("dpkg", "--install", "--force-depends", "/root/broker.deb")
    head.write(
        f"/etc/systemd/system/{SERVICE}.service",
        "[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n",
    )
    heads.power_off(head)
    heads.power_on(head)
    head.start_agent()
    assert head.show("dbus.service", "Id") == "dbus-broker.service"

    for verb in ("enable", "start", "restart"):
        head.run("cw-headctl", "services", verb, SERVICE)
    assert head.systemctl("is-enabled", SERVICE) == "enabled"

    crashed = head.show(SERVICE, "MainPID")
    head.run("kill", "-KILL", crashed)
    wait_for(lambda: head.show(SERVICE, "MainPID") not in ("0", crashed), "the agent to restart it", 60)

    head.run("cw-headctl", "services", "stop", SERVICE)
    assert head.api("GET", f"/head/service/{SERVICE}").data["service"]["status"] == "down"
    assert head.show(UNIT, "NRestarts") == "0"

    head.systemctl("mask", "--now", "polkit.service")
    refusal = head.run("cw-headctl", "services", "start", SERVICE, check=False).stdout
    assert "polkit may be down: run `cw-headctl doctor`" in refusal
    assert "systemctl unmask polkit.service" in head.run("cw-headctl", "doctor", check=False).stdout
    heads.shut_down(head)
