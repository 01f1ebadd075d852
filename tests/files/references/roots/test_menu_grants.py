"""The remedy for a closed directory, run by root: it opens the menus and the way to them, and nothing else."""

from __future__ import annotations

import os
import re
import subprocess

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.config.system_files import AGENT_USER
from agent.files.references.match.menus import MENU_REGEX, is_menu
from agent.files.references.roots.boot_commands import BOOT_LOADERS, BOOT_TEXT
from agent.files.references.roots.menu_grants import grant_menus_below
from tests.support.machine.disk_faults import covered
from tests.support.machine.store_files import put

MENUS = ("pxelinux/pxelinux.cfg/default", "redhat/EFI/BOOT/GRUB.CFG", "it's {} $(a)/caf\udce9/new\nline.ipxe")
OTHERS = (
    *("munge.key", "redhat/munge.key", "keys/id_rsa", ".git/a.cfg", "overlay/etc/sssd/sssd.conf"),
    *("node/etc/shadow", "node/usr/a.conf", "node/bin/sh", "node/boot/grub.cfg"),
)
BOOT_TEXTS = (
    *("#!ipxe\nexit\n", "\ufeff#!ipxe\r\n", "chain --autofree nodes/${mac}\n", "imgexec gpu\n", "imgargs k a=b\n"),
    *("LABEL gpu\n\tKERNEL vmlinuz\n", "label a\r\n  append root=live:a quiet\r\n", "\ufeffCONFIG gpu\r\n"),
    *("Config menus/gpu menus/", "MENU INCLUDE gpu\n", "INCLUDE menus/gpu GPU nodes\n", "UI vesamenu.c32 gpu\n"),
    *("DEFAULT vmlinuz root=a\n", "menuentry 'GPU' {\n", "IMAGE=a\n linuxefi /vmlinuz\n", "initrd16 a.img\n"),
    *("source $prefix/gpu\n", "a=b\nif [ $a ]; then source (tftp)/a; fi\n", "configfile /a\n", "set image=gpu.img\n"),
    *("chainloader /efi/gpu.efi\n", "loopback loop (http)/gpu.iso\n", 'loopback -D a "$iso"\n', "COM32 linux.c32\n"),
    *("sanboot http://head/gpu.iso\n", "sanboot --no-describe ${base}/gpu.iso\n"),
    *("LABEL gpu\r KERNEL vmlinuz\rLABEL b\r", "# The nodes\rchain gpu\rexit\r"),
    "source /grub/gpu\n" + "# padding\n" * 100_000,
)
OTHER_TEXTS = (
    "-----BEGIN PRIVATE KEY-----\nlinux/a+b=\n-----END PRIVATE KEY-----\n",
    "#!/bin/sh\ncat <<END\nAPPEND password=a\nEND\n",
    *("source /opt/site/env\nexport TOKEN=a\n", "source /opt/site/env\rexport TOKEN=a\r"),
    "hostname switch\nenable secret a\nflow exporter a\n source Loopback0\nboot system flash:/a.bin\n",
    "interface Serial0\n loopback internal\n loopback 0 10.0.0.1/32\nenable secret a\n",
    "config system admin\n set password ENC a/b==\nend\n",
    *('include "/etc/rndc.key";\n', "chain input {\n", "kernel = a/b\n", "kernel.panic=1\n", "root:a:1::::::\n"),
    *("Linux is on all nodes\n", "# APPEND a=b\n", "\0\n#!ipxe\nchain a\n", "\n" * 2**20, "#!ipxe\n" * 2**18),
)
NAMES = ("a", "a.cfg", "A.KS", "a.conf", "a.cfg.old", "grub.cfg-01", "grub", "system", "pxelinux.cfg", "user-data")


def grant(top):
    """Return the paths that have got an ACL."""
    subprocess.run(["bash", "-ec", str(grant_menus_below(top)).replace(AGENT_USER, "4242")], check=True)
    paths = (path for path in top.parent.rglob("*") if not path.is_symlink())
    return {path for path in paths if "system.posix_acl_access" in os.listxattr(path)}


@pytest.mark.programs("setfacl")
def test_keys_chroots_binaries_and_the_targets_of_links_stay_closed(tmp_path):
    top = tmp_path / "tftp {} é"
    for name in (*MENUS, *OTHERS, "../outside/a.cfg"):
        put(top, name, "text\n")
    put(top, "pxelinux/pxelinux.cfg/initrd")
    (top / "links").mkdir()
    (top / "links/grub").symlink_to(tmp_path / "outside")
    (top / "links/a.cfg").symlink_to(top / "munge.key")

    goals = [top / name for name in (*MENUS, "links")]
    assert grant(top) == {path for goal in goals for path in (goal, *goal.parents) if top in path.parents}


@pytest.mark.programs("setfacl")
def test_a_text_of_any_name_is_opened_only_if_it_has_the_command_of_a_boot_loader(tmp_path):
    texts = {put(tmp_path, f"tftp/{n}", text): text for n, text in enumerate((*BOOT_TEXTS, *OTHER_TEXTS))}
    assert {texts[path][:99] for path in grant(tmp_path / "tftp")} == {text[:99] for text in BOOT_TEXTS}


@pytest.mark.parametrize("loader", BOOT_LOADERS, ids=["PXELINUX", "iPXE", "GRUB"])
def test_the_examples_of_each_boot_loader_hold(loader):
    def matches(text):
        grep = ["env", "LC_ALL=C", "grep", "-Pzq", BOOT_TEXT]
        return subprocess.run(grep, input=f"{text}\n", text=True, check=False).returncode == 0

    assert tuple(filter(matches, loader.menus + loader.others)) == loader.menus


@pytest.mark.root
@pytest.mark.programs("setfacl")
def test_even_a_bind_mount_is_not_crossed(tmp_path):
    put(tmp_path, "outside/a.cfg", "text\n")
    point = tmp_path / "tftp/site/boot"
    point.mkdir(parents=True)
    with covered(point, "--bind", str(tmp_path / "outside")):
        assert grant(tmp_path / "tftp") == {point.parent}


@given(st.lists(st.sampled_from(NAMES), min_size=1, max_size=4))
def test_find_has_the_agents_idea_of_a_menu(names):
    path = "/".join(("/srv/tftp", *names))
    assert bool(re.fullmatch(MENU_REGEX, path, re.IGNORECASE)) == is_menu(path)
