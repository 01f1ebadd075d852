"""Debian's own daemons on a booted head, installed with their scripts. tests/setup/fixtures.mk fetches them."""

import shutil
from typing import NamedTuple

from tests.support.heads import Head
from tests.support.heads.layers import CHECKOUT

DOWNLOADS = CHECKOUT / "build/daemon-packages"


class Package(NamedTuple):
    service: str
    setup: str = ""
    """Shell commands that let it run in a container without a route out."""


COMMON = {
    "chrony": Package(
        "chrony",
        r"""echo 'local stratum 9' > /etc/chrony/chrony.conf; echo DAEMON_OPTS=-x > /etc/default/chrony
        cd /etc/systemd/system; mkdir chrony.service.d
        printf '[Unit]\nConditionCapability=\n' > chrony.service.d/container.conf""",
    ),
    "isc-dhcp-server": Package(
        "isc-dhcp-server",
        """echo INTERFACESv4=eth0 > /etc/default/isc-dhcp-server
        echo 'subnet 10.77.0.0 netmask 255.255.255.0 {}' > /etc/dhcp/dhcpd.conf""",
    ),
    "postfix": Package("postfix", "postconf -e inet_interfaces=loopback-only default_transport=error"),
    "apache2": Package("apache2"),
}
RARE = {
    "atftpd": Package("atftpd"),
    "cron": Package("cron", "rm -f /etc/cron.d/*; : > /etc/crontab"),
    "kea-dhcp4-server": Package("kea-dhcp4-server"),
    "memcached": Package("memcached"),
    "munge": Package("munge"),
    "nginx": Package("nginx"),
    "openssh-server": Package("ssh"),
    "powerman": Package(
        "powerman",
        r"""printf '%s\n' 'include "/etc/powerman/ipmipower.dev"' 'device "d" "ipmipower" "/bin/cat |&"' \
            'node "n1" "d"' > /etc/powerman/powerman.conf""",
    ),
    "prometheus-node-exporter": Package("prometheus-node-exporter"),
    "rsync": Package("rsync", "echo 'address = 127.0.0.1' > /etc/rsyncd.conf"),
    "rsyslog": Package(  # Each forwarded line would start it again, through its socket.
        "rsyslog",
        r"""sed -i /imklog/d /etc/rsyslog.conf
        printf '[Journal]\nForwardToSyslog=no\n' > /etc/systemd/journald.conf.d/zz.conf
        systemctl restart systemd-journald""",
    ),
    "slurmctld": Package(
        "slurmctld",
        r"""printf '%s\n' ClusterName=c "SlurmctldHost=$(hostname)(127.0.0.1)" SlurmUser=slurm MailProg=/bin/true \
            StateSaveLocation=/var/lib/slurm/slurmctld 'NodeName=n1 NodeAddr=127.0.0.1' 'PartitionName=p Nodes=n1' \
            SlurmctldPidFile=/run/slurmctld.pid > /etc/slurm/slurm.conf; systemctl start munge""",
    ),
    "tftpd-hpa": Package("tftpd-hpa"),
}
_INSTALL = r"""
echo 'nameserver 127.0.0.1' > /etc/resolv.conf
ip route flush exact 0/0
printf '#!/bin/sh\nexit 101\n' > /usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d
DEBIAN_FRONTEND=noninteractive apt-get -qq --no-install-recommends --reinstall -o Dpkg::Options::=--force-confmiss \
    install /var/packages/*.deb
rm -r /usr/sbin/policy-rc.d /var/packages
"""


def install(head: Head, name: str) -> str:
    """Install, configure, enable and start the daemon of a package. Returns its service."""
    package = (COMMON | RARE)[name]
    shutil.copytree(DOWNLOADS / name, head.path("/var/packages"))
    head.run("sh", "-ec", _INSTALL + package.setup, timeout=400)
    head.systemctl("daemon-reload")
    head.systemctl("enable", package.service)
    head.systemctl("start", package.service)
    return package.service
