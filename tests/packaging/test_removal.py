"""Removing and purging the package."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.booted.installing import NAME, SOCKET_UNIT, active, dpkg, platform
from tests.support.heads import Head, Heads
from tests.support.heads.head import CONFIG, SOCKET, UNIT

pytestmark = pytest.mark.release

ETCD = f"{NAME}-etcd.service"
STATE = "/var/lib/clusterware-head-agent"
_OTHERS = (
    "/etc/.pwd.lock",
    "/etc/group-",
    "/etc/gshadow-",
    "/etc/passwd-",
    "/etc/shadow-",
    "/etc/subgid-",
    "/etc/subuid-",
    "/run/",
    "/usr/share/man/",
    "/var/cache/",
    "/var/lib/dpkg/",
    "/var/lib/systemd/",
    "/var/log/",
    "/var/tmp/systemd-private-",
)
"""Files that Debian's tools and systemd change with any package."""


@pytest.fixture(scope="module")
def bare() -> Iterator[Heads]:
    """Heads on a minimal Debian, because the tests list all files."""
    with Heads(installed=False, system=Path("build/debian-12")) as run:
        yield run


def files(head: Head) -> set[str]:
    """Return the files with their owners and modes, without files that change by themselves."""
    found = head.run("find", "/etc", "/usr", "/var", "/run", "/srv", "-xdev", "-printf", "%p %U %G %M\\n").stdout
    return {line for line in found.splitlines() if NAME in line or not line.startswith(_OTHERS)}


def accounts(head: Head) -> list[str]:
    """Return all users and groups."""
    return head.run("cat", "/etc/passwd", "/etc/group").stdout.splitlines()


def units(head: Head) -> str:
    """Return the agent's units that systemd knows."""
    return head.systemctl("list-units", "--all", "--no-legend", f"{NAME}*") + head.systemctl(
        "list-unit-files", "--no-legend", f"{NAME}*", check=False
    )


def test_a_removal_keeps_the_state_and_a_purge_deletes_it(boot: Callable[[], Head], current: Path) -> None:
    head = boot()
    head.run("groupadd", "site-images")
    head.run("install", "-d", "-m", "2775", "-g", "site-images", "/srv/images")
    head.write("/srv/images/one.iso", b"the site's")
    before, known = files(head), accounts(head)
    changed = "[files]\nroot = /srv/images\n"
    platform(head, changed)
    dpkg(head, current, "--force-confold")
    uid = head.api("POST", "/images", {"name": "kept"}).data

    head.run("dpkg", "--remove", NAME)

    assert active(head) == ["inactive"] * 2
    assert not head.path(SOCKET).exists()
    assert head.path(CONFIG).read_text() == changed
    assert head.path(f"{STATE}/current/records.db").exists()
    assert not list(head.path("/etc/polkit-1/rules.d").glob(f"*{NAME}*"))
    dpkg(head, current)
    assert active(head) == ["active"] * 2
    assert head.api("GET", f"/image/{uid}").status == 200

    output = head.run("dpkg", "--purge", NAME).stderr

    assert files(head) == before
    assert accounts(head) == known
    assert units(head) == ""
    assert f"{NAME}: kept with its contents: /srv/images\n" in output
    assert head.path("/srv/images/one.iso").read_bytes() == b"the site's"


def test_a_purge_keeps_only_the_drop_ins_of_the_site(shared: Head, current: Path) -> None:
    head = shared
    before, known = files(head), accounts(head)
    dpkg(head, current)
    head.write(f"/etc/systemd/system/{UNIT}.d/60-site.conf", "[Service]\nNice=1\n")
    head.run("userdel", "clusterware-agent")

    head.run("dpkg", "--purge", NAME)

    left = {line.split()[0] for line in files(head) - before}
    assert left == {f"/etc/systemd/system/{UNIT}.d", f"/etc/systemd/system/{UNIT}.d/60-site.conf"}
    assert accounts(head) == known
    head.run("rm", "-r", f"/etc/systemd/system/{UNIT}.d")


def test_a_purge_keeps_the_user_if_files_remain(shared: Head, current: Path) -> None:
    head, root = shared, "/srv/my images, 100%\\"
    platform(head, f"[files]\nroot = {root}\n")
    dpkg(head, current, "--force-confold")
    assert head.run("stat", "-c", "%G", root).stdout == "clusterware-agent\n"

    output = head.run("dpkg", "--purge", NAME).stderr

    assert f"{NAME}: kept with its contents: {root}\n" in output
    assert "kept the user and group clusterware-agent, because they own files" in output
    assert head.run("stat", "-c", "%G", root).stdout == "clusterware-agent\n"
    assert not head.path(STATE).exists()
    assert units(head) == ""


def test_a_purge_keeps_files_of_the_site_below_the_state_directory(shared: Head, current: Path) -> None:
    head = shared
    platform(head, f"[files]\nroot = {STATE}/images\n")
    dpkg(head, current, "--force-confold")
    head.write(f"{STATE}/images/one.iso", b"the site's")
    head.run("mkdir", f"{STATE}/mounted")
    head.run("mount", "-t", "tmpfs", "mine", f"{STATE}/mounted")
    head.write("/root/keep", b"root's")
    head.run("touch", f"{STATE}/mounted/theirs")
    head.run("ln", "-s", "/root", f"{STATE}/link")

    output = head.run("dpkg", "--purge", NAME).stderr

    assert head.path(f"{STATE}/images/one.iso").read_bytes() == b"the site's"
    assert head.run("ls", f"{STATE}/mounted").stdout == "theirs\n"
    assert head.path("/root/keep").exists()
    assert sorted(head.run("ls", STATE).stdout.split()) == ["images", "mounted"]
    assert f"kept with its contents: {STATE}/images\n" in output
    assert f"kept with its contents: {STATE}/mounted\n" in output
    assert units(head) == ""
    head.run("sh", "-c", f"umount {STATE}/mounted && rm -r {STATE}")


def test_a_purge_keeps_the_keys_of_a_cluster_member(shared: Head, current: Path) -> None:
    head = shared
    platform(head)
    dpkg(head, current)
    other = {"uid": "0" * 32, "ssh_public": head.path("/etc/ssh/ssh_host_ed25519_key.pub").read_text().strip()}
    assert head.api("POST", "/heads", other).status == 201
    head.systemctl("disable", "--now", SOCKET_UNIT, UNIT)

    output = head.run("dpkg", "--purge", NAME).stderr

    assert f"{NAME}: this head is still a member of its cluster" in output
    assert f"cw-headctl heads evict {head.uid}" in output
    assert f"kept the keys, the records and their backups. To delete them: rm -r {STATE}" in output
    assert head.path(f"{STATE}/ca.key").exists()
    owners = head.run("find", STATE, "!", "-user", "clusterware-agent").stdout
    assert owners == ""
