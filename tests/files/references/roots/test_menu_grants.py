"""The remedy for a closed directory, run by root: it opens the menus and the way to them, and nothing else."""

import os
import random
import re
import subprocess

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.config.system_files import AGENT_USER
from agent.files.references.match.menus import MENU_REGEX, is_menu
from agent.files.references.roots.boot_commands import BOOT_LOADERS, BOOT_TEXT
from agent.files.references.roots.menu_grants import grant_files_in, grant_menus_below, grant_paths
from tests.support.machine.disk_faults import covered
from tests.support.machine.permissions import bound_by_modes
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
RIGHTS = ("---", "--x", "-w-", "-wx", "r--", "r-x", "rw-", "rwx")
AGENT = (4242, 4242)
OWNER, NAMED_USER, OWNING_GROUP, NAMED_GROUP, STRANGER = range(5001, 5006)
ACCOUNTS = [(uid, gid) for uid in (OWNER, NAMED_USER, STRANGER) for gid in (OWNING_GROUP, NAMED_GROUP, STRANGER)]
FORMS = {
    "paths": lambda top: grant_paths(sorted(top.rglob("*"))),
    "files in": lambda top: grant_files_in(top, only_menus=True),
    "menus below": grant_menus_below,
}


def paste(remedy):
    subprocess.run(["bash", "-ec", str(remedy).replace(AGENT_USER, "4242")], check=True)


def grant(top):
    """Return the paths that have got an ACL."""
    paste(grant_menus_below(top))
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


def generate_acl(draw, mask):
    entries = ("u:", f"u:{NAMED_USER}", "g:", f"g:{NAMED_GROUP}", "o:")
    return [f"m::{mask}", *(f"{entry}:{draw.choice(RIGHTS)}" for entry in entries)]


def ask_kernel(top, names, account):
    """Return what a user with one group may do with each path."""
    script = 'for p; do for r in r w x; do test -$r "$p" && printf $r; done; echo; done'
    uid, gid = account
    words = ["sh", "-c", script, "sh", *names]
    output = subprocess.check_output(words, cwd=top, user=uid, group=gid, extra_groups=[], text=True)
    return dict(zip(names, output.splitlines(), strict=True))


@pytest.mark.uid0
@pytest.mark.programs("setfacl")
@pytest.mark.quick_cases(3)
@pytest.mark.parametrize(
    ("form", "masks"),
    [(form, masks) for masks in (("---", "--x"), (*RIGHTS, "---", "---") * 3) for form in FORMS],
)
def test_the_remedy_changes_the_access_of_nobody_else(tmp_path, form, masks):
    """The kernel is the oracle, because it ignores an ACL with an empty mask."""
    draw = random.Random(1)
    top = tmp_path / "tftp"
    names = []
    for number, mask in enumerate(masks):
        menu = put(top, f"{number}.cfg", "text\n")
        directory = put(top, f"it's {number}/a.cfg", "text\n").parent
        defaults = [f"d:{entry}" for entry in generate_acl(draw, draw.choice(RIGHTS))]
        for path, more in ((menu, []), (directory, defaults)):
            os.chown(path, OWNER, OWNING_GROUP)
            subprocess.run(["setfacl", "--set", ",".join(generate_acl(draw, mask) + more), path], check=True)
            names.append(path.name)
    top.chmod(0o755)

    def observe():
        defaults = [os.getxattr(top / name, "system.posix_acl_default") for name in names[1::2]]
        return {account: ask_kernel(top, names, account) for account in ACCOUNTS}, defaults

    before = observe()
    paste(FORMS[form](top))
    assert observe() == before
    granted = ask_kernel(top, names, AGENT)
    assert all(granted[name] in ("r", "rx") for name in names[::2])
    assert form == "files in" or all(granted[name] == "rx" for name in names[1::2])


@pytest.mark.programs("setfacl")
def test_the_remedy_is_short_unless_a_path_may_have_an_acl(tmp_path):
    menu = put(tmp_path, "tftp/default", "text\n")
    menu.chmod(0)
    with bound_by_modes():
        assert grant_paths([menu.parent, menu]).words[0] == "setfacl"
        menu.parent.chmod(0)
        hidden = grant_paths([menu.parent, menu])
    menu.parent.chmod(0o700)
    subprocess.run(["setfacl", "-m", f"g:{NAMED_GROUP}:rw,m::-", menu], check=True)
    assert grant_paths([menu.parent, menu]) == hidden
    paste(hidden)
    assert f"group:{NAMED_GROUP}:---" in subprocess.check_output(["getfacl", "-pn", menu], text=True)
