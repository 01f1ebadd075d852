"""A node in QEMU, without KVM, that boots from a booted head with the shipped files for nginx and dnsmasq."""

import lzma
import shutil
import subprocess
from pathlib import Path

from tests.support.heads import Head, Host
from tests.support.heads.layers import CHECKOUT

KERNEL = CHECKOUT / "build/kernel/vmlinuz"
EXAMPLES = "/usr/share/clusterware-head-agent/examples"
HEAD_ADDRESS = "10.54.0.1"
"""In the network of the shipped file for dnsmasq."""

_MODULES = "virtio_ring virtio virtio_pci_modern_dev virtio_pci_legacy_dev virtio_pci failover net_failover virtio_net"
_INIT = f"""#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t proc proc /proc
mount -t devtmpfs dev /dev
exec > /dev/ttyS0
for name in {_MODULES}; do [ ! -f /$name.ko ] || insmod /$name.ko; done
ip link set eth0 up
ip address add 10.54.0.99/24 dev eth0
ip address add 10.0.2.15/24 dev eth0
image=${{image:-$(sed -n 's/.*root=live:\\([^ ]*\\).*/\\1/p' /proc/cmdline)}}
echo "NODE cmdline $(cat /proc/cmdline)"
echo "NODE image $(wget -qO- "$image" | sha256sum | cut -c 1-64)"
poweroff -f
"""
_NGINX = f"""user www-data; events {{}} http {{ server {{
    include {EXAMPLES}/nginx-boot.conf;
    set $state up;
    if (-f /run/outage) {{ set $state down$uri; }}
    if ($state ~ ^down.*/initramfs$) {{ return 503; }}
}} }}"""


def refuse_one_download(head: Head) -> None:
    """Let the nginx of `serve_nodes` refuse the initramfs, until a node has asked for it."""
    head.write("/run/outage", "")
    script = "until grep -q ' 503 ' /var/log/nginx/access.log; do sleep 1; done; rm /run/outage"
    head.run("systemd-run", "timeout", "300", "sh", "-c", script)


def make_initramfs(place: Path) -> bytes:
    """Return an initramfs that prints its command line and the checksum of the URL in `image=` or `root=live:`.

    It has an address in the network of dnsmasq, and in QEMU's own. `place` is an empty directory.
    """
    for name in ("bin", "dev", "proc"):
        (place / name).mkdir()
    shutil.copy(CHECKOUT / "build/nfs/bin/busybox", place / "bin")
    for name in _MODULES.split():
        for module in (KERNEL.parent / "modules").glob(f"{name}.ko*"):
            content = module.read_bytes()
            (place / f"{name}.ko").write_bytes(lzma.decompress(content) if module.suffix == ".xz" else content)
    (place / "init").write_text(_INIT)
    (place / "init").chmod(0o755)
    return subprocess.check_output("find . | cpio --quiet -o -H newc", shell=True, cwd=place)


def add_port(network: Host) -> None:
    """Give a head a port for one node. `network` is the head's own namespace."""
    port = f"tuntap add node mode tap\naddress add {HEAD_ADDRESS}/24 dev node\nlink set node up\n"
    network.run("ip", "-batch", "-", stdin=port)


def serve_nodes(head: Head, network: Host) -> None:
    """Give a head a port for one node, and start nginx and dnsmasq in it."""
    add_port(network)
    head.write("/usr/local/sbin/nginx", (CHECKOUT / "build/nginx").read_bytes(), 0o755)
    head.write("/etc/test-nginx.conf", _NGINX)
    head.run("cp", f"{EXAMPLES}/nginx-nodes.conf", "/etc/clusterware-nodes.conf")
    (ipxe,) = (CHECKOUT / "build/repository").glob("ipxe_*.deb")
    head.write("/root/ipxe.deb", ipxe.read_bytes())
    head.run("dpkg-deb", "--extract", "/root/ipxe.deb", "/")
    head.run("mkdir", "-p", "/var/lib/nginx", "/var/log/nginx", "/var/lib/misc")
    start = ("systemd-run", "--service-type=forking")
    head.run(*start, "/usr/local/sbin/nginx", "-c", "/etc/test-nginx.conf")
    head.run(*start, "dnsmasq", f"--conf-file={EXAMPLES}/dnsmasq-boot.conf", "--no-ping")


def boot_node(network: Host, *options: str, uefi: bool = False) -> dict[str, str]:
    """Boot the node until it switches itself off. Returns its `cmdline`, and the checksum of its `image`.

    With UEFI the card has no iPXE of its own, so the firmware loads the one that dnsmasq names.
    """
    machine = "qemu-system-x86_64 -accel tcg -m 256 -nographic -vga none -no-reboot -boot n"
    card = "-netdev tap,id=n,ifname=node,script=no,downscript=no -device virtio-net-pci,netdev=n"
    firmware = ",bootindex=1,romfile= -bios /usr/share/ovmf/OVMF.fd -device virtio-rng-pci" if uefi else ""
    argv = network.argv("timeout", "240", *f"{machine} {card}{firmware}".split(), *options)
    done = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, errors="replace", check=False)
    lines = [line.partition("NODE ")[2].partition(" ") for line in done.stdout.splitlines() if "NODE " in line]
    assert len(lines) == 2, done.stdout + done.stderr
    return {name: value for name, _, value in lines}
