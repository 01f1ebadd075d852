"""Three machines with Debian and without the agent, and the files that an administrator brings."""

import random
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.journey.shell import OPERATOR, WORK
from tests.support.booted import packages
from tests.support.booted.qemu_node import KERNEL, make_initramfs
from tests.support.heads import Head, Heads
from tests.support.heads.layers import CHECKOUT

_REPOSITORY = CHECKOUT / "build/repository"
_INSTALLED_BY_THE_PAGES = ("nginx", "nginx-common", "dnsmasq", "ipxe", "etcd-server")
_SITE_SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n"


def boot_machines(run: Heads, place: Path) -> list[Head]:
    """Boot head1 to head3. `place` is an empty directory."""
    heads = run.boot_all("head1", "head2", "head3")
    package = packages.current()
    subprocess.run([CHECKOUT / "packaging/deb/build-cockpit", CHECKOUT, place], check=True, capture_output=True)
    (place / "initramfs").mkdir()
    initramfs = make_initramfs(place / "initramfs")
    files = {one.name: one.read_bytes() for one in (package, *place.glob("*.deb"))}
    files[f"build/packages/{package.name}"] = files[package.name]
    # In place of the Debian that the tutorial installs into `node`.
    files |= {"node/boot/vmlinuz-6": KERNEL.read_bytes(), "node/boot/initrd.img-6": initramfs}
    files |= {"vmlinuz": KERNEL.read_bytes(), "initrd.img": initramfs}
    for name in ("compute.squashfs", "compute-2.squashfs", "gpu.squashfs", "gpu-2.squashfs", "rocky.iso"):
        files[name] = random.Random(name).randbytes(2**21)
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda head: _prepare(head, files), heads))
    return heads


def _prepare(head: Head, files: dict[str, bytes]) -> None:
    head.crash()
    head.mount_tmpfs("/srv", "1G")  # The agent does not trust leases on overlayfs.
    head.path("/etc/systemd/journald.conf.d/heads.conf").unlink()  # The journal outlives a reboot, as on Debian.
    head.power_on()
    for name, content in files.items():
        head.write(f"{WORK}/{name}", content)
    for path in _REPOSITORY.iterdir():
        head.write(f"/var/cache/repository/{path.name}", path.read_bytes())
    head.write("/etc/apt/sources.list", "deb [trusted=yes] file:/var/cache/repository ./\n")
    head.write("/usr/local/bin/promtool", (CHECKOUT / "build/promtool").read_bytes(), 0o755)
    for name in ("httpd", "chronyd"):
        head.write(f"/etc/systemd/system/{name}.service", _SITE_SERVICE)
    script = f"""
        rm -f /etc/apt/sources.list.d/*
        dpkg --purge --force-depends {" ".join(_INSTALLED_BY_THE_PAGES)}
        apt-get update
        useradd --create-home {OPERATOR}
        systemctl enable --now httpd chronyd
    """
    head.run("sh", "-ec", script, timeout=300)
