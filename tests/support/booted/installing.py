"""Installs the package on a head, and reads the state of the installation."""

from pathlib import Path

from tests.support.heads import Head
from tests.support.heads.head import CONFIG, SOCKET, UNIT, Done

NAME = "clusterware-head-agent"
SOCKET_UNIT = f"{NAME}.socket"
QUIET = ("env", "DEBIAN_FRONTEND=noninteractive")
"""Debian's tools without questions."""
TIMEOUT = 180.0
"""Seconds for an installation on a busy machine."""
KEEP = ("-o", "Dpkg::Options::=--force-confold")
"""Options of apt to keep changed configuration files."""


def put(head: Head, package: Path) -> str:
    """Copy a package to a head. Returns its path there."""
    place = f"/tmp/{package.name}"
    if not head.path(place).exists():
        head.write(place, package.read_bytes())
    return place


def dpkg(head: Head, package: Path, *options: str) -> Done:
    """Install a package with dpkg."""
    return head.run(*QUIET, "dpkg", *options, "--install", put(head, package), timeout=TIMEOUT)


def apt(head: Head, package: Path, *options: str) -> Done:
    """Install a package with apt, which also checks the dependencies."""
    argv = ("apt-get", "install", "--yes", "--no-install-recommends", "--allow-downgrades", *options)
    return head.run(*QUIET, *argv, put(head, package), timeout=TIMEOUT)


def platform(head: Head, config: str = "") -> None:
    """Write the platform's base.ini, and the agent's configuration if there is a `config`."""
    head.write("/opt/scyld/clusterware/conf/base.ini", f"head.uid = {head.uid}\n", 0o600)
    if config:
        head.write(CONFIG, config)


def use_fips_host_key(head: Head) -> None:
    """Leave the head without an ed25519 key, as RHEL does in FIPS mode."""
    head.run("sh", "-c", "rm /etc/ssh/ssh_host_*; ssh-keygen -q -t ecdsa -N '' -f /etc/ssh/ssh_host_ecdsa_key")


def state(head: Head) -> tuple[str, str]:
    """Return dpkg's state of the package ("ii" is installed and configured), and the version."""
    output = head.run("dpkg-query", "--show", "--showformat=${db:Status-Abbrev}\t${Version}", NAME).stdout
    abbreviation, _, version = output.partition("\t")
    return abbreviation.strip(), version.removesuffix("-1")


def active(head: Head) -> list[str]:
    """Return the active states of the service and the socket."""
    return head.systemctl("is-active", UNIT, SOCKET_UNIT, check=False).split()


def enabled(head: Head) -> list[str]:
    """Return whether the service and the socket are enabled."""
    return head.systemctl("is-enabled", UNIT, SOCKET_UNIT, check=False).split()


def answering(head: Head) -> str:
    """Return the version of the running agent."""
    assert head.path(SOCKET).exists()
    version: str = head.api("GET", "/head/peerurl").data["version"]
    return version
