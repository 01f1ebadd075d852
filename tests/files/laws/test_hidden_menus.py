"""Law 6 of the README.md beside this file, on generated sites."""

import os
import shutil
import subprocess
from contextlib import contextmanager
from posixpath import basename

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from agent.config.system_files import AGENT_USER
from tests.files.laws.site_head import OWNERS, site_head
from tests.files.laws.sites import HEAD, MENU, Site, Word, paths, sites, words
from tests.files.laws.test_laws import SITES, tries
from tests.support.machine.disk_faults import covered
from tests.support.machine.permissions import bound_by_modes, forbidden
from tests.support.machine.store_files import put

pytestmark = [pytest.mark.timeout(600 + 10 * SITES), pytest.mark.hypothesis]


@contextmanager
def too_large(path):
    content = path.read_bytes()
    path.write_bytes(b"# padding\n" * 500)
    os.truncate(path, 17 * 2**20)
    try:
        yield
    finally:
        path.write_bytes(content)


@contextmanager
def moved(path):
    """Yields the new place."""
    elsewhere = path.rename(path.parents[2] / "elsewhere")
    try:
        yield elsewhere
    finally:
        elsewhere.rename(path)


@contextmanager
def behind_closed_link(path):
    with moved(path) as elsewhere, forbidden(elsewhere):
        path.symlink_to(elsewhere)
        try:
            yield
        finally:
            path.unlink()


@contextmanager
def unmounted(head):
    root = head.menu.parents[1]
    fstab = put(root.parents[1], "etc/fstab", f"nas:/tftp {root} nfs defaults 0 0\n")
    try:
        with moved(head.menu.parent):
            yield
    finally:
        fstab.unlink()


@contextmanager
def missing(head):
    with head.configured(scan_also=(str(head.menu.parent),)), moved(head.menu.parent):
        yield


WAYS = {
    "private menu": lambda head, _: forbidden(head.menu),
    "large menu": lambda head, _: too_large(head.menu),
    "private directory": lambda head, _: forbidden(head.menu.parent),
    "closed link": lambda head, _: behind_closed_link(head.menu.parent),
    "private root": lambda head, _: forbidden(head.menu.parents[1]),
    "unmounted root": lambda head, _: unmounted(head),
    "missing path": lambda head, _: missing(head),
    "private boot file": lambda head, file: forbidden(head.store / file),
    "large boot file": lambda head, file: too_large(head.store / file),
}
PLAIN = Site(("node.ks", "root.img"), (Word(MENU, HEAD, "node.ks"), Word("node.ks", HEAD, "root.img")))


@st.composite
def sites_with_menu(draw):
    """A site whose menu names a boot file, and that file. It names an image of its own."""
    file = draw(paths(["compute.ks"]))
    image = draw(paths(["live.img"]))
    site = draw(sites()).plus([file, image])
    naming = words(site, MENU, file).filter(lambda word: basename(word.path))  # Not its directory.
    return site.plus(words=[draw(naming), draw(words(site, file, image)), draw(words(site, MENU))]), file


@pytest.mark.parametrize("owner", OWNERS)
def test_6_a_cleanup_beside_a_hidden_menu_takes_no_further_file(tmp_path, owner):
    """The agent is no fixture, because the threads of a restarted one must end with the test."""

    @tries(5)
    @given(site_and_file=sites_with_menu(), was_seen=st.booleans(), restarts=st.booleans())
    @example(site_and_file=(PLAIN, "node.ks"), was_seen=True, restarts=True)
    def check(site_and_file, was_seen, restarts):
        site, file = site_and_file
        expected = head.first_search(site)
        assert head.clean_up() == expected
        for way, hide in WAYS.items():
            if not was_seen:
                head.reset()
                head.show(site)
            with hide(head, file):
                if restarts:
                    head.restart()
                assert head.clean_up() <= expected, way

    with bound_by_modes(), site_head(tmp_path, owner) as head:
        (head.menu.parents[3] / "proc").symlink_to("/proc")
        head.add_ballast()
        check()


@pytest.mark.release
@pytest.mark.uid0
@pytest.mark.programs("setfacl")
def test_6_after_the_remedies_for_a_closed_root_a_cleanup_takes_the_same_files(tmp_path):
    """Another user owns the root. The agent is root without the right to ignore modes, which a shell gets back."""

    @tries(10)
    @given(
        site_and_file=sites_with_menu(),
        directories=st.lists(st.sampled_from(["pxelinux", "EFI", "our site", "x86"]), max_size=3),
        name=st.sampled_from(["pxelinux.cfg/0A", "grub.cfg-01-aa", "boot.ipxe", "included", "linked", "chained"]),
    )
    @example(site_and_file=(PLAIN, ""), directories=["our site", "x86"], name="boot.ipxe")
    @example(site_and_file=(PLAIN, ""), directories=["menus", "x86"], name="included")
    @example(site_and_file=(PLAIN, ""), directories=["menus", "x86"], name="linked")
    @example(site_and_file=(PLAIN, ""), directories=["menus"], name="chained")
    def check(site_and_file, directories, name):
        site, _ = site_and_file
        expected = head.first_search(site)
        head.reset()
        head.show(site)
        menu = root.joinpath(*(part.replace(" ", "-") if name == "included" else part for part in directories), name)
        os.renames(head.menu, menu)
        put(root, "pxelinux.cfg/default", f"INCLUDE {menu.relative_to(root)}\n" if name == "included" else "PROMPT 0\n")
        if name == "chained":
            put(root, "boot.ipxe", "#!ipxe\nchain ${directory}/${hostname}\n")
        if name == "linked":
            (root / "pxelinux.cfg/0B").symlink_to(menu)
        key = put(root, "x86/munge.key", "secret\n")
        shell("chown -R 4242:4242 .; chmod -R go= .")
        try:
            for _ in range(5):
                assert head.clean_up() <= expected
                for remedy in head.list_remedies():
                    shell(remedy.replace(AGENT_USER, "root"))
            assert not head.list_remedies()
            assert head.clean_up() == expected
            shell(f'test "$(stat -c %a {key})" = 600')
        finally:
            shell("chown -R 0 .")
            shutil.rmtree(root)

    def shell(script):
        subprocess.run(["bash", "-ec", f'cd "$0"; {script}', root], check=True)

    with bound_by_modes(), site_head(tmp_path) as head:
        root = head.menu.parents[1]
        head.add_ballast()
        check()


@pytest.mark.root
@pytest.mark.release
def test_6_a_menu_on_a_mount_in_the_store_keeps_what_it_keeps_outside(tmp_path):
    @tries(10)
    @given(
        site_and_file=sites_with_menu(),
        root=st.sampled_from(["", "zz-tftp"]),
        point=st.sampled_from(["zz-tftp", "zz-tftp/x86", "zz-tftp/x86/pxelinux.cfg"]),
    )
    def check(site_and_file, root, point):
        site, _ = site_and_file
        expected = head.first_search(site)
        head.reset()
        head.show(site)
        menus.mkdir(parents=True)
        try:
            with (
                covered(head.store / point, "-t", "tmpfs", "tank"),
                head.configured(scan_also=(f"{head.store}/{root}",)),
            ):
                put(menus, "default", head.menu.read_text())
                assert head.clean_up() <= expected
        finally:
            shutil.rmtree(head.store / "zz-tftp")

    with site_head(tmp_path) as head:
        menus = head.store / "zz-tftp/x86/pxelinux.cfg"
        head.add_ballast()
        check()
