"""A service crashes while the look-ups of users hang. polkit then hangs too, although systemd answers."""

import pytest

from tests.support.heads import directory
from tests.support.heads.head import wait_for

pytestmark = [pytest.mark.release, pytest.mark.rare, pytest.mark.timeout(600)]

SERVICE = "clusterware-dhcpd"
CLIENTS = [pytest.param(client, marks=directory.needs(client)) for client in ("nslcd", "sssd")]


@pytest.mark.parametrize("client", CLIENTS)
def test_the_service_returns_with_the_directory(fresh, client):
    head = fresh()
    ldap = directory.install(head, client)
    unit = "[Service]\nExecStart=sleep infinity\n[Install]\nWantedBy=multi-user.target\n"
    head.write(f"/etc/systemd/system/{SERVICE}.service", unit)
    head.systemctl("enable", "--now", SERVICE)
    head.start_agent("[services]\npatterns = clusterware*\nheal_backoff = 2s\nheal_per_hour = 1\n")
    head.systemctl("restart", "polkit")  # It reads nsswitch.conf.

    ldap.hang()
    head.systemctl("kill", "--signal=KILL", SERVICE)
    wait_for(lambda: head.journal().count("Unit could not be started again") >= 2, "two attempts", 150, 1)
    status = head.run("cw-headctl", "status", check=False).stdout
    print(status, head.journal())
    assert "polkit does not" in " ".join(status.split())
    assert "Healing paused" not in head.journal()

    head.systemctl("restart", client)  # As the manual says.
    wait_for(lambda: head.show(SERVICE, "ActiveState") == "active", "the service to run", 90, 1)
