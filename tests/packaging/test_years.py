"""Changes on a head with an installed agent: other packages, new keys, moved and lost files."""

import os
from pathlib import Path

import pytest

from agent import __version__
from tests.packaging.test_removal import STATE
from tests.support.booted.installing import (
    NAME,
    QUIET,
    SOCKET_UNIT,
    TIMEOUT,
    active,
    answering,
    dpkg,
    platform,
    put,
    state,
)
from tests.support.heads import Head, Heads
from tests.support.heads.head import CONFIG, UNIT

pytestmark = pytest.mark.release

KEY = "/etc/ssh/ssh_host_ed25519_key"
CHROOT = """
set -e
mount -t tmpfs image /mnt
mkdir /mnt/upper /mnt/work /mnt/image
mount -t overlay overlay -o lowerdir=/,upperdir=/mnt/upper,workdir=/mnt/work /mnt/image
for shared in dev proc run tmp; do mount --rbind /$shared /mnt/image/$shared; done
exec chroot /mnt/image "$@"
"""
"""Runs a command in a chroot with a copy of the files. It shares /run, /proc and /dev, as image builds do."""


@pytest.fixture(scope="module")
def head(bare: Heads, current: Path) -> Head:
    """A head with a working agent. Each test must keep it working."""
    head = bare.boot("years")
    platform(head)
    dpkg(head, current)
    return head


@pytest.mark.rare
def test_a_package_in_a_chroot_does_not_affect_the_host(head: Head, current: Path) -> None:
    pid, package = head.show(UNIT, "MainPID"), put(head, current)
    script = f"dpkg --remove {NAME} && dpkg --install {package} && dpkg --purge {NAME}"

    head.run("unshare", "--mount", "sh", "-c", CHROOT, "sh", *QUIET, "sh", "-c", script, timeout=TIMEOUT)

    assert (head.show(UNIT, "MainPID"), active(head)) == (pid, ["active"] * 2)
    assert answering(head) == __version__
    assert head.run("ls", "/run/clusterware-head-agent").stdout


@pytest.mark.rare
def test_modules_of_pip_do_not_affect_the_agent(head: Head) -> None:
    (place,) = head.run("sh", "-c", "ls -d /usr/local/lib/python3*/dist-packages").stdout.split()[-1:]
    for name in ("gi", "pydbus", "systemd", "aiohttp"):
        head.write(f"{place}/{name}/__init__.py", "raise ImportError('another version')\n")
        head.write(f"/opt/checkout/{name}/__init__.py", "raise ImportError('another version')\n")
    head.write(f"{place}/checkout.pth", "/opt/checkout\n")
    try:
        head.systemctl("restart", UNIT)

        assert answering(head) == __version__
        assert head.run("cw-headctl", "services").stdout
    finally:
        head.run("sh", "-c", f"cd {place} && rm -r gi pydbus systemd aiohttp checkout.pth")


def test_the_old_ssh_host_key_can_still_sign_tokens(head: Head) -> None:
    token = head.run("cw-headctl", "token", "--lifespan", "1h", "--permissions", "HeadsRead").stdout.strip()
    call = ("curl", "-sko", "/dev/null", "-w", "%{http_code}", "-H", f"Authorization: Bearer {token}")
    url = f"https://{head.address}:52390/heads"
    assert head.run(*call, url).stdout == "200"
    head.run("sh", "-c", f"rm {KEY} {KEY}.pub && ssh-keygen -A")

    output = head.run("cw-headctl", "status", check=False).stdout

    assert f"warning  SSH key, {KEY}: the file has changed since the agent started." in " ".join(output.split("\n"))
    kept = f"/etc/{NAME}/token.key"
    head.run("install", "-m", "600", f"/run/credentials/{UNIT}/ssh_host_key", kept)
    head.write(CONFIG, f"[auth]\nssh_key = {kept}\n")
    head.run("cw-headctl", "config", "apply")
    head.systemctl("restart", UNIT)
    assert head.run(*call, url).stdout == "200"
    assert "SSH key" not in head.run("cw-headctl", "status", check=False).stdout


@pytest.mark.rare
def test_a_strict_umask_of_root_does_no_harm(head: Head) -> None:
    made = ("/srv/new", f"/etc/systemd/system/{UNIT}.d")
    head.write(CONFIG, "[files]\nroot = /srv/new/images\n")
    head.run("rm", "-r", made[1])

    head.run("sh", "-c", "umask 077 && cw-headctl config apply")

    assert head.run("stat", "-c", "%a", *made).stdout.split() == ["755", "755"]


@pytest.mark.rare
def test_files_of_another_user_are_reported_with_the_command(head: Head) -> None:
    records = head.path(f"{STATE}/current/records.db")
    os.chown(records, 0, 0)
    head.systemctl("restart", UNIT)

    output = head.run("cw-headctl", "doctor", check=False).stdout

    assert f"the agent cannot use {STATE}/" in output
    head.run("sh", "-c", output.partition(" belongs to another user. Run: ")[2].splitlines()[0])
    head.systemctl("restart", UNIT)
    assert head.api("GET", "/images").status == 200


@pytest.mark.rare
def test_without_its_configuration_file_the_agent_runs_on_defaults(head: Head) -> None:
    head.path(CONFIG).unlink()

    for command in ("restart", "reload"):
        head.systemctl(command, UNIT)
        assert answering(head) == __version__

    assert head.run("cw-headctl", "config", "apply").returncode == 0
    assert head.run(NAME, "--check-config").returncode == 0
    assert f"ok       configuration, {CONFIG}" in head.run("cw-headctl", "doctor", "-v", check=False).stdout


@pytest.mark.rare
def test_a_linked_state_directory_is_reported_with_the_command(head: Head) -> None:
    uid = head.api("POST", "/images", {"name": "kept"}).data
    head.systemctl("stop", SOCKET_UNIT, UNIT)
    head.run("sh", "-c", f"mkdir /srv/disk && mv {STATE} /srv/disk/agent && ln -s /srv/disk/agent {STATE}")

    output = head.run("cw-headctl", "config", "apply", check=False).stdout

    assert f"the agent cannot start: {STATE} is a symbolic link" in output
    assert f"{STATE} is a symbolic link" in head.run("cw-headctl", "doctor", check=False).stdout
    head.run("sh", "-c", output.partition(". Run: ")[2].partition("\n")[0])
    head.systemctl("start", SOCKET_UNIT, UNIT)
    assert head.api("GET", f"/image/{uid}").status == 200


@pytest.mark.rare
def test_an_upgrade_keeps_masked_units(head: Head, current: Path) -> None:
    head.systemctl("mask", "--now", SOCKET_UNIT, UNIT)

    dpkg(head, current)

    assert (state(head)[0], active(head)) == ("ii", ["inactive"] * 2)
    head.systemctl("unmask", UNIT, SOCKET_UNIT)
    head.systemctl("start", SOCKET_UNIT, UNIT)
    assert answering(head) == __version__


@pytest.mark.rare
def test_an_upgrade_keeps_units_disabled_that_setup_had_enabled(bare: Heads, current: Path) -> None:
    head = bare.boot("disabled")
    dpkg(head, current)
    head.run("cw-headctl", "setup")
    head.systemctl("disable", "--now", SOCKET_UNIT, UNIT)

    dpkg(head, current)

    assert head.systemctl("is-enabled", SOCKET_UNIT, UNIT, check=False).split() == ["disabled"] * 2
    bare.shut_down(head)


@pytest.mark.rare
def test_the_user_of_the_agent_can_get_another_number(head: Head) -> None:
    uid = head.api("POST", "/images", {"name": "another"}).data
    head.systemctl("stop", SOCKET_UNIT, UNIT)
    head.run("usermod", "--uid", "61234", "clusterware-agent")
    head.run("sh", "-c", f"chown -R 4321:4321 {STATE}/")

    head.systemctl("start", SOCKET_UNIT, UNIT)

    assert head.api("GET", f"/image/{uid}").status == 200


def test_a_purge_after_a_removal_keeps_keys_and_records(head: Head, current: Path) -> None:
    """The last test: it removes the package."""
    uid = head.api("POST", "/images", {"name": "purged"}).data
    key = head.write(f"/etc/{NAME}/site.key", "secret", 0o600)
    head.run("dpkg", "--remove", NAME)

    output = head.run("dpkg", "--purge", NAME).stderr  # as `apt purge '~c'` does

    assert f"kept the keys, the records and their backups. To delete them: rm -r {STATE}" in output
    assert key.exists()
    dpkg(head, current)
    assert head.api("GET", f"/image/{uid}").status == 200

    head.run(*QUIET, "apt-get", "purge", "--yes", NAME, timeout=TIMEOUT)

    # Another test makes the directory a mount point. It stays then, empty.
    assert not head.run("ls", "-A", STATE, check=False).stdout
