"""A real iPXE boots from the second head what was uploaded to the first: with BIOS, and with UEFI after a rollback."""

import hashlib
import os
import re
import signal

import pytest

from tests.support.booted.qemu_node import (
    HEAD_ADDRESS,
    KERNEL,
    boot_node,
    make_initramfs,
    refuse_one_download,
    serve_nodes,
)
from tests.support.heads.cluster import Cluster, failing
from tests.support.heads.head import wait_for

pytestmark = [
    pytest.mark.release,
    pytest.mark.rare,
    pytest.mark.timeout(900),
    pytest.mark.programs("qemu-system-x86_64", "dnsmasq"),
]

ODD_WORDS = r"""a;b c&&d e#f "g h" i\j 'k' -- --name -n $l é"""
CMDLINE = f"console=ttyS0 quiet panic=-1 image=${{image-url}} {ODD_WORDS}"


def boot_findings(head):
    return [one for one in head.api("GET", "/head/doctor").data["findings"] if one["check"] == "boot directory"]


def remove(head, *paths):
    """The agent is paused. If it repaired a directory meanwhile, `rm` would find that not empty."""
    head.signal(signal.SIGSTOP)
    try:
        head.run("rm", "-r", *paths)
    finally:
        head.signal(signal.SIGCONT)


def test_a_node_boots_the_upload_and_then_the_new_image_without_the_first_head(heads, tmp_path):
    first, second = machines = heads.boot_all("boot1", "boot2")
    try:
        first.run("mkdir", "-m", "700", "/srv/boot")
        second.run("chmod", "o=", second.store)
        Cluster(heads, config="[boot]\ndirectory = /srv/boot\n").start(machines)
        network, images = heads.host(second.name), [os.urandom(2**19).hex().encode() for _ in range(2)]
        serve_nodes(second, network)
        files = {"kernel": KERNEL.read_bytes(), "initramfs": make_initramfs(tmp_path), "0": images[0], "1": images[1]}
        for name, content in files.items():
            first.write(f"/root/{name}", content, 0o600)
        first.run("cw-headctl", "images", "add", "compute", "/root/0")
        parts = ("--image", "compute", "--kernel", "/root/kernel", "--initramfs", "/root/initramfs")
        added = first.run("cw-headctl", "bootconfigs", "add", "compute", *parts, "--cmdline", CMDLINE, "--wait")
        assert "2 heads now serve compute." in added.stdout

        refuse_one_download(second)
        node = boot_node(network)
        assert not second.path("/run/outage").exists()
        assert node["image"] == hashlib.sha256(images[0]).hexdigest()
        url = re.search(rf"http://{HEAD_ADDRESS}/boot/\S+/image", node["cmdline"])[0]
        assert node["cmdline"] == f"initrd=initramfs {CMDLINE}".replace("${image-url}", url)

        first.run("cw-headctl", "images", "set", "compute", "--content", "/root/1", "--wait")
        first.run("cw-headctl", "images", "add", "other", "/root/0")
        swapped = ("--image", "other", "--kernel", "/root/initramfs", "--initramfs", "/root/kernel", "--wait")
        assert "Nodes may not boot" in failing(first, "cw-headctl", "bootconfigs", "set", "compute", *swapped).stderr
        second.run("sh", "-c", f"rm $(grep -lF HdrS {second.store}/compute.kernel.*)")  # Only the first head has it.
        second.run("cw-headctl", "bootconfigs", "rollback", "compute", "--wait")
        heads.power_off(first)
        remove(second, "/srv/boot/compute", "/srv/boot/.sets")  # The repair needs no quorum.
        assert "1 of 2" in second.run("cw-headctl", "bootconfigs").stdout
        assert boot_node(network, uefi=True)["image"] == hashlib.sha256(images[1]).hexdigest()

        remove(second, "/srv/boot")
        (finding,) = boot_findings(second)
        assert (finding["level"], finding["cause"]) == ("failed", "boot-unwritable")
        second.run("sh", "-c", finding["todo"].split("`")[-2])
        wait_for(lambda: [one["level"] for one in boot_findings(second)] == ["ok"], "the repair", 60)
        second.run("cmp", "/srv/boot/compute/image", "-", stdin=images[1].decode())
    finally:
        heads.shut_down_all(machines)
