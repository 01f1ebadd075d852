"""The package for RHEL 9, built and run with the versions of RHEL 9."""

import json
import os
import re
import struct
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from agent import __version__
from tests.support.booted import rhel
from tests.support.booted.installing import NAME, TIMEOUT, active, answering, dpkg, enabled, platform, put
from tests.support.booted.own_files import retire
from tests.support.heads import Head, Heads
from tests.support.heads.cluster import PORT, STATE, Cluster
from tests.support.heads.head import AUTO_CONFIG, CONFIG, SOCKET, UNIT, Done, wait_for
from tests.support.heads.layers import CHECKOUT

pytestmark = [
    pytest.mark.release,
    pytest.mark.root,
    pytest.mark.programs("micromamba", "rpmbuild"),
    pytest.mark.fetched("rhel-9"),
    pytest.mark.timeout(1800),  # The build has a low priority.
]

MODULE = "/usr/share/selinux/packages/clusterware_head_agent.pp"
WITHOUT_SYSTEMD = ("unshare", "--mount", "sh", "-c", 'mount -t tmpfs none /run && exec "$@"', "sh")
SERVICE = "clusterware-dns"
SETTINGS = "[files]\nroot = /srv/store\nmin_age = 1s\n"


@pytest.fixture(scope="module")
def built() -> Path:
    return rhel.build()


@pytest.fixture
def head(bare: Heads) -> Iterator[Head]:
    head = rhel.boot(bare, "rhel")
    yield head
    head.crash()
    bare.shut_down_all([head])


@pytest.mark.patient
def test_make_builds_for_the_release_on_which_it_runs(built: Path) -> None:
    """The next test takes the packages from this build."""
    spec = (CHECKOUT / f"packaging/rpm/{NAME}.spec").read_text()
    asked = set((built / "dnf.log").read_text().split())

    assert {path.name for path in built.glob("*.rpm")} == {
        f"{NAME}-{__version__}-1.src.rpm",
        f"{NAME}-{__version__}-1.el9.{os.uname().machine}.rpm",
        f"{NAME}-cockpit-{__version__}-1.el9.noarch.rpm",
    }
    assert {"--enablerepo=crb", "rpm-build", *re.findall(r"(?m)^BuildRequires: +(\S+)", spec)} <= asked


@pytest.mark.rare
def test_make_install_works_on_rhel(tmp_path):
    rhel.run_make(tmp_path, f"install FOREIGN_OPENSSL=1 DESTDIR={tmp_path}/root")
    program = tmp_path / f"root/usr/libexec/{NAME}/cw-headctl"
    assert program.read_text().splitlines()[0].endswith("/python/bin/python3.15 -I")


@pytest.mark.patient
@pytest.mark.parametrize("target", ["build/python", pytest.param("rpm", marks=pytest.mark.rare)])
def test_a_python_with_its_own_openssl_is_refused_with_both_ways_on(tmp_path, target):
    """The stand-in's system has an older OpenSSL than a Python of conda-forge or uv."""
    carries_openssl = any((CHECKOUT / "build/python/lib").glob("libssl*")) or "_ssl" in sys.builtin_module_names
    if not carries_openssl:
        assert "Copying Python" in rhel.run_make(tmp_path, "build/python")
        return
    with pytest.raises(RuntimeError, match=r"(?s)OpenSSL of its own.*pyenv install.*make rpm FOREIGN_OPENSSL=1"):
        rhel.run_make(tmp_path, target)
    assert not list(tmp_path.glob("checkout/build/packages/*.rpm"))


def build_empty_rpm(directory, name, version="1", tags=""):
    spec = directory / f"{name}.spec"
    header = f"Name: {name}\nVersion: {version}\nRelease: 1\nSummary: -\nLicense: -\nBuildArch: noarch\n"
    spec.write_text(f"{header}{tags}\n%description\n%files\n")
    subprocess.run(["rpmbuild", "--quiet", "-bb", "--define", f"_topdir {directory}", spec], check=True)
    return directory / f"RPMS/noarch/{name}-{version}-1.noarch.rpm"


def test_a_kickstart_installs_the_policy_and_semodule_before_the_agent(built, tmp_path):
    (package,) = built.glob(f"{NAME}-{__version__}-1.el9.*.rpm")
    others = [
        build_empty_rpm(tmp_path, "selinux-policy"),
        build_empty_rpm(tmp_path, "selinux-policy-targeted", tags="Provides: selinux-policy-base"),
        build_empty_rpm(tmp_path, "policycoreutils"),
    ]
    options = ("--root", tmp_path / "root", "--install", "--verbose", "--justdb", "--nodeps", "--noscripts")

    done = subprocess.run(["rpm", *options, package, *others], capture_output=True, text=True, check=True)

    order = re.findall(r"(?m)^([a-z-]+)-\d", done.stdout)
    assert {"selinux-policy-targeted", "policycoreutils"} <= set(order[: order.index(NAME)])


def test_the_rpm_from_its_installation_to_its_removal(
    built: Path, bare: Heads, head: Head, boot: Callable[[], Head], current: Path
) -> None:
    (package,) = built.glob(f"{NAME}-{__version__}-1.el9.*.rpm")
    file = put(head, package)
    check_a_new_head_only_gets_the_next_command(head, file)
    platform(head)
    check_an_image_follows_presets(head, file)

    head.write("/usr/sbin/semodule", '#!/bin/sh\necho "$@" >> /root/semodule.log\n', 0o755)
    assert "scriptlet failed" not in rpm(head, "--install", file).stderr
    assert module_version(head.path(MODULE).read_bytes()) == 19
    head.write(f"/etc/systemd/system/{SERVICE}.service", "[Service]\nExecStart=/bin/sleep infinity\n")
    head.systemctl("start", SERVICE)
    head.write(CONFIG, SETTINGS)
    head.run("cw-headctl", "setup", "--yes")
    configured = head.path(CONFIG).read_text()
    assert configured == SETTINGS
    assert "client_port = 22391" in head.path(AUTO_CONFIG).read_text()
    assert answering(head) == __version__
    check_the_libraries_are_those_of_rhel(head)
    assert f"package {__version__}-1.el9 carries Python" in head.run("cw-headctl", "doctor", check=False).stdout

    debian = boot()
    platform(debian, SETTINGS)
    dpkg(debian, current, "--force-confold")
    cluster = Cluster(bare, [debian])
    cluster.join(head)
    cluster.settled()

    before = head.show(UNIT, "MainPID")
    assert "scriptlet failed" not in rpm(head, "--reinstall", file).stderr
    assert head.show(UNIT, "MainPID") not in (before, "0")
    assert (active(head), enabled(head)) == (["active"] * 2, ["enabled"] * 2)
    assert head.path(CONFIG).read_text() == configured
    cluster.settled()
    check_the_ten_endpoints(cluster, debian, head)

    cluster.rejoin(head)
    assert "cw-headctl heads evict --down --force" in rpm(head, "--erase", NAME).stderr
    assert not head.path(SOCKET).exists()
    assert "client_port = 22391" in head.path(AUTO_CONFIG).read_text()
    assert head.path(f"{CONFIG}.rpmsave").read_text() == configured
    assert head.systemctl("list-units", "--all", "--no-legend", f"{NAME}*") == ""
    assert find_system_files(head) == ""
    assert head.run("find", "/usr/lib", "/usr/libexec", "-maxdepth", "1", "-name", NAME).stdout == ""
    assert head.path(f"{STATE}/ca.pem").exists()
    calls = head.path("/root/semodule.log").read_text().splitlines()
    assert calls == [f"-X 200 -i {MODULE}", f"-X 200 -i {MODULE}", "-X 200 -r clusterware_head_agent"]

    check_an_upgrade_removes_the_former_module(head, file)
    check_a_refused_selinux_module_is_reported(head, file)


def check_a_new_head_only_gets_the_next_command(head, file):
    errors = rpm(head, "--install", file).stderr

    said = [line for line in errors.splitlines() if line.startswith(NAME)]
    assert said == [f"{NAME}: to configure and start it: cw-headctl setup"]
    rpm(head, "--erase", NAME)


def check_an_image_follows_presets(head: Head, file: str) -> None:
    preset = head.write("/etc/systemd/system-preset/10-site.preset", f"enable {NAME}.*\n")

    done = head.run(*WITHOUT_SYSTEMD, "rpm", "--nodeps", "--install", file, timeout=TIMEOUT)

    assert "scriptlet failed" not in done.stderr
    assert (active(head), enabled(head)) == (["inactive"] * 2, ["enabled"] * 2)
    head.run(*WITHOUT_SYSTEMD, "rpm", "--nodeps", "--erase", NAME, timeout=TIMEOUT)
    assert find_system_files(head) == ""  # Also the links of enabled units.
    preset.write_text("disable *\n")  # RHEL's default.


def check_the_libraries_are_those_of_rhel(head: Head) -> None:
    wait_for(lambda: head.api("GET", "/head/services").status == 200, "the agent to read its units")
    maps = head.run("cat", f"/proc/{head.show(UNIT, 'MainPID')}/maps").stdout
    for library in ("libglib-2.0.so.0.6800", "libgirepository-1.0.so", "GLib-2.0.typelib", "libsqlite3.so.0.8.6"):
        paths = {word for word in maps.split() if library in word}
        assert paths, library
        assert all(path.startswith(rhel.MOUNTED) for path in paths), paths


def check_the_ten_endpoints(cluster: Cluster, caller: Head, head: Head) -> None:
    """The last request takes the head out of the cluster."""
    caller.write("/root/heads.pem", caller.run("cw-headctl", "ca").stdout)
    token = ("--header", f"Authorization: Bearer {cluster.token(caller)}")
    certificate = ("--cert", f"{STATE}/head.pem")

    def call(method: str, path: str, *options: str) -> Any:
        curl = ("curl", "-sS", "--fail-with-body", "--cacert", "/root/heads.pem", "--request", method)
        answer = json.loads(caller.run(*curl, *options, f"https://{head.address}:{PORT}{path}").stdout)
        assert answer["success"], answer
        return answer["data"]

    assert call("GET", "/head/peerurl")["cluster"] == caller.api("GET", "/head/peerurl").data["cluster"]
    assert call("GET", "/heads/down", *token) == []
    call("DELETE", "/heads/down", *token)
    assert "actions" in call("GET", "/database/clean", *token)
    assert "performed" in call("POST", "/database/clean", *token)

    assert {service["name"]: service["status"] for service in call("GET", "/head/services")}[SERVICE] == "up"
    before = head.show(SERVICE, "MainPID")
    call("POST", "/head/services", *certificate, "--data", json.dumps({"status": "restart", "services": [SERVICE]}))
    assert head.show(SERVICE, "MainPID") not in (before, "0")

    head.write("/root/image", "content")  # The agent removes nothing from a store in which no file is needed.
    head.run("cw-headctl", "images", "add", "needed", "/root/image")
    stray = head.write("/srv/store/stray.iso", b"\0stray")
    retire(head, stray.name)
    unused = wait_for(lambda: call("GET", "/head/files/unused"), "the file to be unused", 60, 0.5)
    assert [file["filename"] for file in unused] == ["stray.iso"]
    call("DELETE", "/head/files/unused", *certificate)
    assert not stray.exists()

    call("POST", "/database/leave", *certificate)
    wait_for(lambda: Cluster(cluster.run, [head]).well(head), "the head to run alone", 60, 0.5)


def check_an_upgrade_removes_the_former_module(head, file):
    with tempfile.TemporaryDirectory() as directory:
        rpm(head, "--install", put(head, build_empty_rpm(Path(directory), NAME, version="0.9.0")))
    log = head.write("/root/semodule.log", "")

    rpm(head, "--upgrade", file)

    assert log.read_text().splitlines() == [f"-X 200 -i {MODULE}", "-X 400 -r clusterware_head_agent"]
    rpm(head, "--erase", NAME)


def check_a_refused_selinux_module_is_reported(head: Head, file: str) -> None:
    head.run("rm", "/usr/sbin/semodule")
    head.write("/etc/selinux/config", "SELINUX=enforcing\n")

    errors = rpm(head, "--install", file, check=False).stderr

    assert f"then run: semodule -X 200 -i {MODULE}" in errors
    assert "scriptlet failed" in errors
    assert head.path(f"/etc/polkit-1/rules.d/60-{NAME}.rules").exists()  # The later steps have run.


def rpm(head: Head, *arguments: str, check: bool = True) -> Done:
    """Run rpm, which does not know the packages of Debian."""
    return head.run("rpm", "--nodeps", *arguments, check=check, timeout=TIMEOUT)


def find_system_files(head: Head) -> str:
    return head.run("find", "/etc/systemd", "/etc/polkit-1", "-name", f"*{NAME}*").stdout


def module_version(package: bytes) -> int:
    """Return the version of the format of the module in a policy package. It follows the module's signature."""
    version: int = struct.unpack_from("<I", package.partition(b"SE Linux Module")[2], 4)[0]
    return version
