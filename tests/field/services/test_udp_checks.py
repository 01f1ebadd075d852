"""dnsmasq and chronyd run, but serve no node. The agent checks them from within its sandbox."""

import json
import shlex

import pytest

from tests.services.health.udp_servers import CHRONYD, chronyd, dnsmasq
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release

CHECKS = {
    "dns": (dnsmasq(), "dns://localhost/head2.cluster"),
    "tftp": (dnsmasq("--port=0", "--enable-tftp", "--tftp-root=/srv/tftp"), "tftp://localhost/pxelinux.0"),
    "ntp": (chronyd("/run", program="/srv/chronyd"), "ntp://localhost"),
}


def write_unit(head, kind, argv):
    head.write(f"/etc/systemd/system/clusterware-{kind}.service", f"[Service]\nExecStart={shlex.join(argv)}\n")
    head.systemctl("daemon-reload")
    head.systemctl("restart", f"clusterware-{kind}")


def problems(head):
    findings = json.loads(head.run("cw-headctl", "status", "--json", check=False).stdout)["findings"]
    return " ".join(one["detail"] for one in findings if one["check"] == "health checks" and one["level"] != "ok")


@pytest.mark.fetched("chronyd")
def test_services_on_udp_are_unhealthy_until_they_serve(heads):
    head = heads.boot("udp")
    head.write("/srv/chronyd", CHRONYD.read_bytes(), 0o755)
    head.write("/srv/tftp/other", "")
    config = ""
    for kind, (argv, url) in CHECKS.items():
        write_unit(head, kind, argv)
        config += f"[check clusterware-{kind}]\n{kind} = {url}\ninterval = 1s\nfailures = 1\nstart_period = 0s\n"
    head.start_agent(config)

    expected = ["NXDOMAIN for head2.cluster", "pxelinux.0 not found", "not synchronised"]
    expected += [url for _, url in CHECKS.values()]
    wait_for(lambda: all(map(problems(head).__contains__, expected)), "the checks to fail", 60)

    head.write("/srv/tftp/pxelinux.0", bytes(100_000))
    write_unit(head, "dns", [*CHECKS["dns"][0], "--host-record=head2.cluster,10.0.0.2"])
    write_unit(head, "ntp", [*CHECKS["ntp"][0], "local stratum 8"])
    status = ("cw-headctl", "services", "status", *(f"clusterware-{kind}" for kind in CHECKS))
    wait_for(lambda: head.run(*status, check=False).returncode == 0, "the services to be ready", 60)
    assert problems(head) == ""
    heads.shut_down(head)
