"""Real daemons, and the ways in which they fail at a site. The scripts run in a booted head."""

from dataclasses import dataclass, field


@dataclass(frozen=True)
class Daemon:
    """A service of a Debian package."""

    unit: str
    paths: str
    """The files that the faults change. They are restored after each."""
    faults: dict[str, str]
    """Name -> the script that runs before the start."""
    setup: str = ":"
    survived: dict[str, str] = field(default_factory=dict)
    """Faults with which it keeps running."""
    startup: float = 4.0
    """Seconds for which a start is recorded if the daemon keeps running."""


CRASH = "crash"
"""The fault of a daemon that has started well, and gets SIGSEGV."""
HEALTHY = "healthy"
"""A start without a fault."""

FUNCTIONS = """
hold() { systemd-run -q --unit=holder --socket-property=Listen$1=$2 sleep 60; }
fill() {
    cp -a $1 /run/content; mount -t tmpfs -o size=${2:-1M} full $1; cp -a /run/content/. $1; rm -r /run/content
    cat /dev/zero > $1/filler || :
}
"""

_DHCPD = {
    "wrong option": "echo 'option routers 10.77.0.1 default-lease-time 600;' >> /etc/dhcp/dhcpd.conf",
    "no subnet": "echo 'subnet 10.9.0.0 netmask 255.255.0.0 {}' > /etc/dhcp/dhcpd.conf",
    "missing file": """echo 'include "/etc/dhcp/nodes.conf";' >> /etc/dhcp/dhcpd.conf""",
    "wrong range": "sed -i 's/{}/{ range 10.9.0.1 10.9.0.9; }/' /etc/dhcp/dhcpd.conf",
}
_DHCPD_SETUP = """
echo 'subnet 10.77.0.0 netmask 255.255.255.0 {}' > /etc/dhcp/dhcpd.conf
echo INTERFACESv4=eth0 > /etc/default/isc-dhcp-server
touch /var/lib/dhcp/dhcpd.leases
printf '[Service]\nExecStart=/usr/sbin/dhcpd -f --no-pid eth0\nStandardError=null\n' > /etc/systemd/system/dhcpd.service
"""
_MARIADB_OPTION = "printf '[mysqld]\n%s\n' > /etc/mysql/mariadb.conf.d/90-site.cnf"
_SLURM_SETUP = """
printf '%s\n' ClusterName=site SlurmctldHost=head1 SlurmUser=slurm StateSaveLocation=/var/lib/slurm/slurmctld \
    'NodeName=n0 NodeAddr=127.0.0.1' 'PartitionName=all Nodes=n0' > /etc/slurm/slurm.conf
systemctl start munge
"""
_NAMED_SETUP = """
echo 'options { directory "/var/cache/bind"; recursion no; dnssec-validation no; notify no; };' > /etc/bind/named.conf
"""
_GUNICORN_SETUP = """
mkdir -p /srv/portal; echo '{}' > /srv/portal/settings.json
printf '%s\n' 'import json' 'settings = json.load(open("settings.json"))' 'app = print' > /srv/portal/portal.py
printf '%s\n' [Service] Type=notify User=www-data WorkingDirectory=/srv/portal KillMode=mixed \
    'ExecStart=gunicorn -w 2 -b 127.0.0.1:8000 portal:app' > /etc/systemd/system/gunicorn.service
"""
_KEEPALIVED_SETUP = """
printf '%s\n' 'vrrp_instance heads {' 'interface eth0' 'virtual_router_id 51' 'virtual_ipaddress {' 10.77.0.200/24 } } \
    > /etc/keepalived/keepalived.conf
"""

DAEMONS = (
    Daemon(
        "apache2",
        "/etc/apache2 /var/log/apache2",
        {
            "wrong option": "echo 'KeepAlife On' >> /etc/apache2/apache2.conf",
            "busy port": "hold Stream 80",
            "missing file": "echo 'Include nodes.conf' >> /etc/apache2/apache2.conf",
            "missing directory": "rm -r /var/log/apache2",
            "missing certificate": "a2enmod ssl; echo SSLCertificateFile /etc/site.pem >> /etc/apache2/apache2.conf",
            "wrong address": "echo 'Listen 10.9.0.1:80' > /etc/apache2/ports.conf",
            CRASH: ":",
        },
    ),
    Daemon("isc-dhcp-server", "/etc/dhcp", _DHCPD, _DHCPD_SETUP),  # An init script.
    Daemon(
        "dhcpd",  # In the foreground, as on RHEL.
        "/etc/dhcp /var/lib/dhcp",
        {**_DHCPD, "missing leases": "rm /var/lib/dhcp/dhcpd.leases", CRASH: ":"},
        _DHCPD_SETUP,
    ),
    Daemon(
        "dnsmasq",
        "/etc/dnsmasq.conf",
        {
            "wrong option": "echo dhcp-rnage=10.77.0.50,10.77.0.60 > /etc/dnsmasq.conf",
            "busy port": "hold Stream 53",
            "unknown interface": "printf 'interface=eno2\nbind-interfaces\n' > /etc/dnsmasq.conf",
            "missing file": "echo conf-file=/etc/nodes.conf > /etc/dnsmasq.conf",
            "missing directory": "printf 'enable-tftp\ntftp-root=/srv/boot\n' > /etc/dnsmasq.conf",
            CRASH: ":",
        },
    ),
    Daemon(
        "nginx",
        "/etc/nginx /var/log/nginx",
        {
            "wrong option": "echo 'sendfiles on;' > /etc/nginx/conf.d/site.conf",
            "busy port": "hold Stream 80",
            "missing file": "rm /etc/nginx/mime.types",
            "missing directory": "rm -r /var/log/nginx",
            "unknown user": "sed -i s/www-data/web/ /etc/nginx/nginx.conf",
        },
    ),
    Daemon(
        "chrony",
        "/etc/chrony",
        {
            "wrong option": "echo 'alow all' >> /etc/chrony/chrony.conf",
            "missing file": "rm /etc/chrony/chrony.conf",
            "unknown user": "echo 'user clock' >> /etc/chrony/chrony.conf",
            "missing device": "echo 'refclock PHC /dev/ptp7' >> /etc/chrony/chrony.conf",
            CRASH: "echo 'keyfile /etc/chrony/none' >> /etc/chrony/chrony.conf",
        },
        # With -x, it leaves the clock alone.
        "echo 'local stratum 10' > /etc/chrony/chrony.conf; echo DAEMON_OPTS=-x > /etc/default/chrony",
    ),
    Daemon(
        "munge",
        "/etc/munge /etc/default/munge /var/log/munge",
        {
            "wrong option": "echo OPTIONS=--threads=4 > /etc/default/munge",
            "missing file": "rm /etc/munge/munge.key",
            "open permissions": "chmod 644 /etc/munge/munge.key",
            "wrong permissions": "chown -R root: /var/log/munge; chmod 700 /var/log/munge",
            "empty key": ": > /etc/munge/munge.key",
        },
    ),
    Daemon(
        "tftpd-hpa",
        "/etc/default/tftpd-hpa /srv/tftp",
        {
            "busy port": "hold Datagram 69",
            "missing directory": "rm -r /srv/tftp",
            "unknown user": "echo TFTP_USERNAME=boot >> /etc/default/tftpd-hpa",
        },
    ),
    Daemon(
        "mariadb",
        "/etc/mysql /var/lib/mysql",
        {
            "wrong option": f"{_MARIADB_OPTION} max_conections=9",
            "busy port": "hold Stream 3306",
            "wrong permissions": "chown root: /var/lib/mysql/ibdata1",
            "missing directory": f"{_MARIADB_OPTION} tmpdir=/scratch/db",
            "missing tables": "rm -r /var/lib/mysql/mysql",
            "full disk": "fill /var/lib/mysql 130M",
            CRASH: ":",
        },
    ),
    Daemon(
        "haproxy",
        "/etc/haproxy",
        {
            "wrong option": "echo '  balanse roundrobin' >> /etc/haproxy/haproxy.cfg",
            "busy port": "hold Stream 8080",
            "missing file": "rm /etc/haproxy/errors/503.http",
        },
        "printf 'listen web\n  bind :8080\n' >> /etc/haproxy/haproxy.cfg",
    ),
    Daemon(
        "redis-server",
        "/etc/redis /var/lib/redis",
        {
            "wrong option": "echo 'maxmemroy 1g' >> /etc/redis/redis.conf",
            "busy port": "hold Stream 6379",
            "wrong permissions": "chown root: /etc/redis/redis.conf",
            "full disk": "echo 'appendonly yes' >> /etc/redis/redis.conf; fill /var/lib/redis",
        },
        """echo 'logfile ""' >> /etc/redis/redis.conf""",
    ),
    Daemon(
        "slurmctld",
        "/etc/slurm /var/lib/slurm",
        {
            "wrong option": "echo SchedulerTyp=sched/backfill >> /etc/slurm/slurm.conf",
            "busy port": "hold Stream 6817",
            "wrong permissions": "chown -R root: /var/lib/slurm/slurmctld",
            "wrong host": "sed -i 's/Host=head1/Host=head9(127.0.0.9)/' /etc/slurm/slurm.conf",
            "other cluster": "echo -n old > /var/lib/slurm/slurmctld/clustername",
            "missing plugin": "echo SelectType=select/fair >> /etc/slurm/slurm.conf",
            CRASH: ":",
        },
        _SLURM_SETUP,
    ),
    Daemon(
        "ssh",
        "/etc/ssh",
        {
            "wrong option": "echo 'PermitRootLogon no' >> /etc/ssh/sshd_config",
            "busy port": "hold Stream 22",
            "missing file": "rm /etc/ssh/ssh_host_*",
            "open permissions": "chmod 644 /etc/ssh/ssh_host_*",
            "wrong address": "echo 'ListenAddress 10.9.0.1' >> /etc/ssh/sshd_config",
            "wrong cipher": "echo 'Ciphers arcfour' >> /etc/ssh/sshd_config",
            CRASH: ":",
        },
    ),
    Daemon(
        "named",
        "/etc/bind /var/cache/bind",
        {
            "wrong option": "sed -i s/notify/notfy/ /etc/bind/named.conf",
            "missing semicolon": "sed -i 's/notify no;/notify no/' /etc/bind/named.conf",
            "missing file": """echo 'include "/etc/bind/nodes.conf";' >> /etc/bind/named.conf""",
            "wrong permissions": "chmod 600 /etc/bind/named.conf",
            "read-only directory": "chmod 555 /var/cache/bind",
            "unknown list": "sed -i 's/notify no;/allow-query { nodes; };/' /etc/bind/named.conf",
            CRASH: ":",
        },
        _NAMED_SETUP,
    ),
    Daemon(
        "gunicorn",
        "/srv/portal",
        {
            "missing key": """echo 'settings["database_url"]' >> /srv/portal/portal.py""",
            "missing module": "echo 'import site_ldap' >> /srv/portal/portal.py",
            "wrong permissions": "chmod 600 /srv/portal/settings.json",
        },
        _GUNICORN_SETUP,
    ),
    Daemon(
        "squid",
        "/etc/squid",
        {
            "unknown list": "echo 'http_access allow nodes' >> /etc/squid/conf.d/site.conf",
            "busy port": "hold Stream 3128",
            "missing directory": "echo 'cache_dir ufs /srv/cache 100 2 2' >> /etc/squid/conf.d/site.conf",
        },
        "printf 'shutdown_lifetime 0 seconds\npinger_enable off\n' > /etc/squid/conf.d/site.conf",
    ),
    Daemon(
        "mosquitto",  # It logs to its own file.
        "/etc/mosquitto",
        {"busy port": "hold Stream 127.0.0.1:1883"},
        "echo 'listener 1883 127.0.0.1' > /etc/mosquitto/conf.d/site.conf",
    ),
    Daemon(
        "keepalived",  # It logs its errors with the priority info.
        "/etc/keepalived",
        {},
        _KEEPALIVED_SETUP,
        {"wrong option": "sed -i s/virtual_ipaddress/virtual_ipadress/ /etc/keepalived/keepalived.conf"},
    ),
    Daemon(
        "slapd",  # It logs its errors with the priority debug.
        "/etc/ldap /var/lib/ldap",
        {"wrong permissions": "chown root: /var/lib/ldap/data.mdb", "busy port": "hold Stream 389"},
    ),
    Daemon("tomcat10", "/etc/tomcat10", {}, survived={"busy port": "hold Stream 8080"}, startup=30.0),
)
