"""A real LDAP directory on a booted head: slapd, with nslcd or sssd as its client.

    pytestmark = [pytest.mark.release, *directory.needs("nslcd")]

    ldap = directory.install(head)                      # or: install(head, "sssd")
    ldap.add_group("images", 5000, members=["alice"])
    ldap.add_user("alice", 5001, 5000)
    with ldap.stopped():                                # also: hung
        head.run("getent", "group", "images", check=False)

tests/setup/fixtures.mk fetches the packages. Only `make test-rare` fetches those of sssd.
"""

import shutil
import signal
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

import pytest

from tests.support.heads.head import Head, wait_for
from tests.support.heads.layers import CHECKOUT

DOWNLOADS = CHECKOUT / "build/directory"
SERVER = "slapd.service"

_PASSWORD = "secret"
_PROBE = "directory-probe"
"""A group that only the directory has."""
_INSTALL = rf"""
echo 'nameserver 127.0.0.1' > /etc/resolv.conf
printf '#!/bin/sh\nexit 101\n' > /usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d
debconf-set-selections <<END
slapd slapd/domain string site
slapd slapd/password1 password {_PASSWORD}
slapd slapd/password2 password {_PASSWORD}
nslcd nslcd/ldap-uris string ldap://127.0.0.1/
nslcd nslcd/ldap-base string dc=site
libnss-ldapd libnss-ldapd/nsswitch multiselect passwd, group
END
DEBIAN_FRONTEND=noninteractive apt-get -qq --no-install-recommends --reinstall -o Dpkg::Options::=--force-confmiss \
    install /var/directory-packages/*.deb
rm -r /usr/sbin/policy-rc.d /var/directory-packages
sed -i 's,^SLAPD_SERVICES=.*,SLAPD_SERVICES="ldap://127.0.0.1/",' /etc/default/slapd
"""
_SSSD_CONF = """\
[sssd]
services = nss
domains = site
[nss]
# Otherwise programs read recent answers from a file, also while sssd hangs and before it starts.
memcache_timeout = 0
[domain/site]
id_provider = ldap
auth_provider = none
ldap_uri = ldap://127.0.0.1/
ldap_search_base = dc=site
ldap_id_use_start_tls = false
"""


def needs(client: str = "nslcd") -> list[pytest.MarkDecorator]:
    """Return the marks of a test that calls `install`."""
    return [pytest.mark.fetched(f"directory/{client}")]


def install(head: Head, client: str = "nslcd") -> Directory:
    """Install and start an empty directory, and let the head look up users and groups there. It survives a reboot."""
    shutil.copytree(DOWNLOADS / client, head.path("/var/directory-packages"))
    head.run("sh", "-ec", _INSTALL, timeout=400)
    if client == "sssd":
        head.write("/etc/sssd/sssd.conf", _SSSD_CONF, 0o600)
        head.run("sh", "-c", "rm -f /etc/systemd/system/sssd.service.wants/*")  # sssd itself starts the responder.
    head.systemctl("daemon-reload")
    head.systemctl("start", SERVER)
    directory = Directory(head, client)
    directory.add_group(_PROBE, 1_999_999)
    directory.resume()
    return directory


@dataclass(frozen=True, slots=True)
class Directory:
    """The directory of one head."""

    head: Head
    client: str
    """The name of the daemon that answers the look-ups: nslcd or sssd."""

    def add_user(self, name: str, uid: int, gid: int) -> None:
        """Create a user."""
        fields = f"cn: {name}\nuid: {name}\nuidNumber: {uid}\ngidNumber: {gid}\nhomeDirectory: /\nloginShell: /bin/sh\n"
        self._modify(f"dn: uid={name},dc=site\nobjectClass: account\nobjectClass: posixAccount\n{fields}")

    def add_group(self, name: str, gid: int, members: Sequence[str] = ()) -> None:
        """Create a group."""
        fields = "".join(f"memberUid: {member}\n" for member in members)
        self._modify(f"dn: cn={name},dc=site\nobjectClass: posixGroup\ncn: {name}\ngidNumber: {gid}\n{fields}")

    def delete_group(self, name: str) -> None:
        """Delete a group."""
        self._modify(f"dn: cn={name},dc=site\nchangetype: delete\n")

    def stop(self) -> None:
        """Stop slapd. Look-ups find nothing, the first one after some seconds."""
        self.head.systemctl("stop", SERVER)
        self._restart_client()

    def hang(self) -> None:
        """Pause the client. Look-ups wait until the C library gives up, which takes a minute or more."""
        self.head.signal(signal.SIGSTOP, f"{self.client}.service")

    def hang_server(self) -> None:
        """Pause slapd. Look-ups wait until the client gives up."""
        self.head.signal(signal.SIGSTOP, SERVER)

    def resume(self) -> None:
        """End each kind of failure, and wait until look-ups work."""
        self.head.signal(signal.SIGCONT, SERVER)
        self.head.signal(signal.SIGCONT, f"{self.client}.service")
        self.head.systemctl("start", SERVER)
        self._restart_client()
        wait_for(lambda: self.head.run("getent", "group", _PROBE, check=False).stdout, "the directory to answer", 60)

    @contextmanager
    def stopped(self) -> Iterator[None]:
        """Run a block between `stop` and `resume`."""
        self.stop()
        try:
            yield
        finally:
            self.resume()

    @contextmanager
    def hung(self) -> Iterator[None]:
        """Run a block between `hang` and `resume`."""
        self.hang()
        try:
            yield
        finally:
            self.resume()

    def _modify(self, ldif: str) -> None:
        login = ["-x", "-H", "ldap://127.0.0.1/", "-D", "cn=admin,dc=site", "-w", _PASSWORD]
        self.head.run("ldapmodify", "-a", *login, stdin=ldif)
        if self.client == "sssd":
            self._restart_client()

    def _restart_client(self) -> None:
        """Make the client forget its cache, and that the server was down."""
        self.head.systemctl("stop", self.client)
        self.head.run("sh", "-c", "rm -f /var/lib/sss/db/*.ldb /var/lib/sss/mc/*")
        self.head.systemctl("reset-failed", self.client, check=False)
        self.head.systemctl("start", self.client)
